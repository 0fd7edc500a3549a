//! libFuzzer target for [`highwater_fuzz::amqp::amqp_connection`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| highwater_fuzz::amqp::amqp_connection(data));
