//! Tests that the journal's default sizes leave room for records on the smallest supported disk.

use std::time::Duration;

use highwater_proto::v1;
use highwater_storage::disk::SimDisk;
use tokio::time::sleep;

use crate::support::simulated::Simulated;
use crate::support::{batch, produce, until_healthy_at};

/// What ext4 leaves of 400 MB.
const CAPACITY_BYTES: u64 = 370 << 20;
/// Small enough to pass through the journal.
const RECORD_BYTES: usize = 50_000;

/// Returns how many records were acknowledged.
async fn fill(node: &Simulated) -> usize {
    let mut acknowledged = 0;
    let mut refusals = 0;
    while refusals < 5 {
        if node.log().produce(produce("events", 0, batch(1, RECORD_BYTES).into_bytes())).await.is_ok() {
            acknowledged += 1;
        } else {
            refusals += 1;
            sleep(Duration::from_secs(2)).await;
        }
    }
    acknowledged
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_of_400_mb_takes_records_again_after_they_were_deleted() {
    let disk = SimDisk::new(1);
    disk.set_capacity(Some(CAPACITY_BYTES));
    let node = Simulated::with_running_clock_on(&disk, |config| config).await;
    node.create("events", 1).await;
    for round in 0..2 {
        let bytes = fill(&node).await * RECORD_BYTES;
        assert!(bytes > 30 << 20, "round {round} has stored only {bytes} bytes");
        let partitions = vec![v1::DeleteRecordsPartition { partition: 0, before_offset: -1 }];
        let delete = v1::DeleteRecordsRequest { topic: "events".to_owned(), partitions, ..Default::default() };
        node.admin().delete_records(delete).await.expect("deleted");
        until_healthy_at(node.admin(), 1).await;
    }
}
