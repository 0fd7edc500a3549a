//! libFuzzer target for [`highwater_fuzz::schemas::schema_encode`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| highwater_fuzz::schemas::schema_encode(data));
