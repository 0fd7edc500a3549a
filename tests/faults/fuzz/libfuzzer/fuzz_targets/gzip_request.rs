//! libFuzzer target for [`highwater_fuzz::grpc::gzip_request`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| highwater_fuzz::grpc::gzip_request(data));
