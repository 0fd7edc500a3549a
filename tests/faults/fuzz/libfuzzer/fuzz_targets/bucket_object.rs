//! libFuzzer target for [`highwater_fuzz::archive::bucket_object`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| highwater_fuzz::archive::bucket_object(data));
