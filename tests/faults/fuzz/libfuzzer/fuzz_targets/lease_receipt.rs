//! libFuzzer target for [`highwater_fuzz::receipts::lease_receipt`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| highwater_fuzz::receipts::lease_receipt(data));
