//! libFuzzer target for [`highwater_fuzz::schemas::schema_text`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| highwater_fuzz::schemas::schema_text(data));
