//! libFuzzer target for [`highwater_fuzz::grpc::writer_token`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| highwater_fuzz::grpc::writer_token(data));
