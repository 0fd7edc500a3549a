//! Fuzz target for the receipts with which workers name their leases.

use highwater_queues::is_receipt;

/// Parses the input as a receipt.
pub fn lease_receipt(input: &[u8]) {
    is_receipt(&String::from_utf8_lossy(input));
}

/// Returns receipts with the smallest and the largest offset.
pub fn receipt_seeds() -> Vec<Vec<u8>> {
    let seeds = [0, i64::MAX].map(|offset| format!("r1.{:032x}.{:032x}.{offset}", 1, u128::MAX));
    seeds.into_iter().inspect(|seed| assert!(is_receipt(seed), "{seed}")).map(Vec::from).collect()
}
