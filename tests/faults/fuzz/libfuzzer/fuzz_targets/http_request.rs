//! libFuzzer target for [`highwater_fuzz::http::http_request`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| highwater_fuzz::http::http_request(data));
