//! Tests that no log space stays reserved after individual records have been appended. Uses a real Raft group
//! and real segments.

use std::sync::Arc;

use bytes::Bytes;
use highwater_consensus::{Durability, HostParts, InitialState, Member, NoPeers, RaftHost, RaftLogOptions};
use highwater_harness::PATIENCE;
use highwater_partition::{NewRecord, Partition, PartitionApplier};
use highwater_storage::disk::SimDisk;
use highwater_storage::journal::JournalOptions;
use highwater_storage::{SegmentOptions, Store, StoreOptions};
use highwater_types::{
    Incarnation, NodeId, PartitionId, PartitionIndex, ProcessEpoch, RaftGroupId, SystemClock, SystemRandom,
    TopicConfig, TopicId,
};
use tokio::sync::watch;
use tokio::time::Instant;

/// The only member of the Raft group.
const ALONE: Member = Member { node: NodeId(1), incarnation: Incarnation(1) };

const ID: PartitionId = PartitionId { topic: TopicId(uuid::Uuid::from_u128(9)), index: PartitionIndex(0) };

#[tokio::test]
async fn records_free_the_part_of_their_reservation_that_the_batch_does_not_need() {
    let options = StoreOptions {
        journal: JournalOptions {
            file_bytes: 1 << 20,
            first_file_bytes: 1 << 20,
            checkpoint_bytes: 4 << 20,
            bytes_max: 64 << 20,
            reserve_bytes: 64 << 10,
        },
        mapped_segments_max: 64,
        unreadable: Vec::new(),
        power_lost: false,
        on_failure: Arc::new(|error| panic!("the journal failed: {error}")),
    };
    let store = Store::open(Arc::new(SimDisk::new(1)), &options, &SystemRandom).unwrap();
    let host = RaftHost::new(HostParts {
        member: ALONE,
        epoch: ProcessEpoch(1),
        store,
        clock: Arc::new(SystemClock),
        random: Arc::new(SystemRandom),
        transport: Arc::new(NoPeers),
    });
    let (applier, applied) = PartitionApplier::new();
    let group_options =
        RaftLogOptions { durability: Durability::Fsync, segments: Some(SegmentOptions::default()) };
    let group = host
        .start_group(
            RaftGroupId::Partition(ID),
            group_options,
            InitialState::New([ALONE].into()),
            Box::new(applier),
        )
        .await
        .unwrap();
    group.wait_serving(PATIENCE).await.unwrap();
    let config = watch::Sender::new(Arc::new(TopicConfig::default()));
    let clock = Arc::new(SystemClock);
    let partition = Partition::new(ID, group.clone(), applied, config.subscribe(), clock, Arc::default());

    let record = NewRecord { value: Some(Bytes::from_static(b"value")), ..NewRecord::default() };
    for count in [1, 2, 3, 100, 1000] {
        let deadline = Instant::now() + PATIENCE;
        partition.append_records(vec![record.clone(); count], deadline).await.unwrap();
        // The response is sent after the batch is applied, so no reservation remains.
        assert_eq!(group.log().segments().unwrap().reserved_bytes(), 0, "after {count} records");
    }
}
