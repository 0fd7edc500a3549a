//! libFuzzer target for [`highwater_fuzz::positions::reader_position`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| highwater_fuzz::positions::reader_position(data));
