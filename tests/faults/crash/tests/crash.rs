//! Short versions of the kill and power cut tests, which run on every change. For the long versions, use
//! `cargo run -p highwater-crash`.
#![allow(clippy::print_stdout)]

use highwater_crash::crashes::{killed_under_load, power_cut_under_load};
use highwater_crash::faults::requirements;
use highwater_harness::{Folder, is_quick, require, seed};

use crate::support::promise_kept;

#[tokio::test(flavor = "multi_thread")]
async fn kills_under_load_lose_no_acked_record() {
    let kills = if is_quick() { 10 } else { 50 };
    let directory = Folder::new();
    let summary = promise_kept(killed_under_load(directory.path(), kills, seed()).await);
    println!("{summary:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn power_cuts_under_load_lose_no_acked_record_of_a_durable_topic() {
    let cuts = if is_quick() { 3 } else { 10 };
    let directory = Folder::new();
    let disk = require!(requirements::loop_disk_for_cuts(directory.path(), cuts));
    let summary =
        promise_kept(power_cut_under_load(&disk, &directory.path().join("node.log"), cuts, seed()).await);
    println!("{summary:?}");
}
