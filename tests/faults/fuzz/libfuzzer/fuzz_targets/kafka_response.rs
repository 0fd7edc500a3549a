//! libFuzzer target for [`highwater_fuzz::kafka::kafka_response`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| highwater_fuzz::kafka::kafka_response(data));
