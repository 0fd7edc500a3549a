//! libFuzzer target for [`highwater_fuzz::access::scram_login`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| highwater_fuzz::access::scram_login(data));
