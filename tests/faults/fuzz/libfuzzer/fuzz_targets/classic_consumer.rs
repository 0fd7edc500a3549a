//! libFuzzer target for [`highwater_fuzz::groups::classic_consumer`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| highwater_fuzz::groups::classic_consumer(data));
