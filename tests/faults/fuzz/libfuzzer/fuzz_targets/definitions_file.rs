//! libFuzzer target for [`highwater_fuzz::definitions::definitions_file`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| highwater_fuzz::definitions::definitions_file(data));
