//! libFuzzer target for [`highwater_fuzz::kafka::kafka_request`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| highwater_fuzz::kafka::kafka_request(data));
