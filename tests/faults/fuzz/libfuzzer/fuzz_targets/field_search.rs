//! libFuzzer target for [`highwater_fuzz::http::field_search`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| highwater_fuzz::http::field_search(data));
