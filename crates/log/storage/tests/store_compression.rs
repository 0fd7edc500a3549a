//! Tests the compression of the journal. `store_power_cuts.rs` crashes it at random points.

use highwater_storage::disk::SimDisk;
use highwater_storage::{Durability, NewPayload};

use crate::support::{
    Chain, Seeded, append, batch, compressible_batch, group_options, look, new_entry, open, partition,
};

#[tokio::test]
async fn batches_are_compressed_only_once_allowed_and_survive_power_cuts() {
    let (disk, random) = (SimDisk::new(1), Seeded::new(1));
    let store = open(disk.for_process(), &random).unwrap();
    let log = store.create_group(partition(1), group_options(Durability::Fsync, 1 << 20)).unwrap();
    log.install(Box::new(Chain::default())).unwrap();
    let saved_after = async |index, batch| {
        append(&log, vec![new_entry(1, index, NewPayload::Proposed(batch))]).await.unwrap();
        store.metrics().saved_bytes
    };
    assert_eq!(saved_after(0, compressible_batch(&random, 8000)).await, 0, "it is not allowed yet");
    store.allow_journal_compression();
    assert_eq!(saved_after(1, batch(&random, 8000)).await, 0, "random bytes stay as they are");
    // These fill several files.
    for index in 2..30 {
        assert!(saved_after(index, compressible_batch(&random, 8000)).await > (index - 1) * 5500);
    }

    let acknowledged = look(&log).entries;
    // The second start reads the copies that the first one has made.
    for _ in 0..2 {
        disk.crash();
        let store = open(disk.for_process(), &random).unwrap();
        assert_eq!(look(&store.group(partition(1)).unwrap()).entries, acknowledged);
    }
}
