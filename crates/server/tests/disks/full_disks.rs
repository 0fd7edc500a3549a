//! Tests that deleting records frees the disk of every replica, however many of them are full (R29).

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_harness::{Wait, eventually};
use highwater_proto::v1;
use highwater_records::BatchBuilder;
use highwater_server::NodeConfig;
use highwater_storage::journal::JournalOptions;
use highwater_storage::layout::INODE_RESERVE;
use highwater_types::limits::DISK_RESERVE_BYTES;
use tokio::time::sleep;

use crate::support::simulated::Simulated;
use crate::support::simulated_cluster::SimulatedCluster;
use crate::support::work_queues::{Queues, Taker};
use crate::support::{bounds, code, once_led, produce, until_healthy_at};

const MIB: u64 = 1 << 20;
const RECORD_BYTES: usize = 500_000;
/// More than a full node needs to count as having space again.
const STORED_RECORDS: usize = 64;
/// The newest segment, and what a retention by size keeps besides.
const LEFT_BYTES_MAX: u64 = 8 * MIB;
const FREED_WITHIN: Duration = Duration::from_secs(60);
/// The name of a topic and of a queue.
const EVENTS: &str = "events";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// The cluster's own records reach the disk's reserve.
    Records,
    /// Another program takes the last byte.
    OtherProgram,
    /// Another program takes the last inode.
    Inodes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Remedy {
    Retention,
    DeleteRecords,
    DeleteTopic,
    PurgeQueue,
}

/// A cluster whose node 1 leads the only partition of [`EVENTS`].
struct Stage {
    cluster: SimulatedCluster,
    nodes: BTreeMap<u8, Simulated>,
    remedy: Remedy,
}

fn small_journal(config: NodeConfig) -> NodeConfig {
    let journal = JournalOptions { file_bytes: 4 * MIB, checkpoint_bytes: 8 * MIB, ..config.journal };
    NodeConfig { journal, ..config }
}

impl Stage {
    async fn with_records(remedy: Remedy) -> Self {
        let (cluster, nodes) = SimulatedCluster::start_with(small_journal).await;
        let stage = Self { cluster, nodes: (1..).zip(nodes).collect(), remedy };
        if remedy == Remedy::PurgeQueue {
            let queue = v1::CreateQueueRequest { name: EVENTS.to_owned(), ..Default::default() };
            Queues::new(stage.node().channel()).create_queue(queue).await.expect("created");
        } else {
            stage.node().create(EVENTS, 1).await;
            stage.set(EVENTS, "segment.bytes", &(2 * MIB).to_string()).await;
        }
        stage.lead_on_first_node(EVENTS).await;
        for _ in 0..STORED_RECORDS {
            stage.write().await.expect("there is room");
        }
        stage
    }

    fn node(&self) -> &Simulated {
        &self.nodes[&1]
    }

    async fn lead_on_first_node(&self, topic: &str) {
        let transfer =
            v1::TransferLeaderRequest { topic: topic.to_owned(), to_node_id: 1, ..Default::default() };
        once_led(async || self.node().admin().transfer_leader(transfer.clone()).await).await;
        until_healthy_at(self.node().admin(), 3).await;
    }

    async fn set(&self, topic: &str, name: &str, value: &str) {
        let set = [(name.to_owned(), value.to_owned())].into();
        let request = v1::AlterTopicConfigsRequest { topic: topic.to_owned(), set, ..Default::default() };
        let alter = async || self.node().admin().alter_topic_configs(request.clone()).await.is_ok();
        eventually("the topic is altered", alter).await;
    }

    /// Returns the error code if the record is not acknowledged.
    async fn write(&self) -> Result<(), String> {
        self.write_to(EVENTS, 0).await
    }

    async fn write_to(&self, topic: &str, partition: u32) -> Result<(), String> {
        let mut builder = BatchBuilder::new();
        builder.append(None, Some(&vec![7; RECORD_BYTES]), &[], self.cluster.now()).expect("fits");
        let request = produce(topic, partition, builder.build().expect("not empty").into_bytes());
        let written = self.node().log().produce(v1::ProduceRequest { timeout_ms: 5000, ..request }).await;
        written.map(drop).map_err(|status| code(&status))
    }

    fn shrink(&self, ids: &[u8], cause: Cause) {
        for disk in ids.iter().map(|id| self.cluster.disk(*id)) {
            match cause {
                Cause::Records => disk.set_capacity(Some(disk.owned_bytes() + DISK_RESERVE_BYTES + MIB)),
                Cause::OtherProgram => disk.set_capacity(Some(disk.owned_bytes())),
                Cause::Inodes => disk.set_inodes_max(Some(disk.files().len() as u64)),
            }
        }
    }

    /// Leaves room for checkpoints, but for no record.
    fn take_what_is_freed(&self, ids: &[u8]) {
        for disk in ids.iter().map(|id| self.cluster.disk(*id)) {
            disk.set_capacity(Some(disk.owned_bytes() + 8 * MIB));
        }
    }

    /// Writes until the cluster stores nothing more, and returns the error. Behind a majority with room, the others fall
    /// behind by less than the retention keeps.
    async fn fill(&self) -> Option<String> {
        for _ in 0..10 {
            if let Err(code) = self.write().await {
                return Some(code);
            }
        }
        None
    }

    async fn restart(&mut self, id: u8) {
        self.nodes.remove(&id).expect("it runs").kill(self.cluster.disk(id)).await;
        self.nodes.insert(id, self.cluster.start_node(id).await);
    }

    async fn apply_remedy(&self) {
        let topic = EVENTS.to_owned();
        match self.remedy {
            Remedy::Retention => self.set(EVENTS, "retention.bytes", &(4 * MIB).to_string()).await,
            Remedy::DeleteRecords => {
                let partitions = vec![v1::DeleteRecordsPartition { partition: 0, before_offset: 62 }];
                let request = v1::DeleteRecordsRequest { topic, partitions, ..Default::default() };
                let deleted = self.node().admin().delete_records(request).await.expect("answered");
                let result = deleted.into_inner().results.remove(0).result;
                assert_eq!(result, Some(v1::delete_records_result::Result::LogStartOffset(62)));
            }
            Remedy::DeleteTopic => {
                let request = v1::DeleteTopicRequest { topic, ..Default::default() };
                once_led(async || self.node().admin().delete_topic(request.clone()).await).await;
            }
            Remedy::PurgeQueue => {
                // A node looks ever more rarely at a queue that does not change.
                sleep(Duration::from_secs(400)).await;
                let request = v1::PurgeQueueRequest { name: topic, ..Default::default() };
                let purge = async || Queues::new(self.node().channel()).purge_queue(request.clone()).await;
                once_led(purge).await;
                // A message whose write has timed out arrives once the followers have room for it.
                sleep(FREED_WITHIN / 3).await;
                once_led(purge).await;
            }
        }
    }

    async fn until_freed(&self, case: &str) {
        let wait = Wait::within(FREED_WITHIN, "all disks are freed").every(Duration::from_millis(500));
        let sizes = || self.nodes.keys().map(|id| self.cluster.segment_bytes(*id)).collect::<Vec<_>>();
        while sizes().iter().any(|size| *size > LEFT_BYTES_MAX) {
            wait.pause().await.unwrap_or_else(|error| panic!("{case}: {error}: they have {:?}", sizes()));
        }
    }

    async fn until_writes_resume(&self, cause: Cause) {
        for disk in self.cluster.disks.iter().filter(|_| cause != Cause::Records) {
            disk.set_capacity(None);
            disk.set_inodes_max(None);
        }
        if self.remedy == Remedy::DeleteTopic {
            self.node().create(EVENTS, 1).await;
        }
        eventually("a record is stored", async || self.write().await.is_ok()).await;
    }
}

async fn frees_each_number_of_full_disks(remedy: Remedy) {
    for cause in [Cause::Records, Cause::OtherProgram] {
        for full in [&[3][..], &[2, 3], &[1, 2, 3]] {
            let stage = Stage::with_records(remedy).await;
            stage.shrink(full, cause);
            stage.fill().await;
            stage.apply_remedy().await;
            stage.until_freed(&format!("{cause:?} on {full:?}")).await;
            stage.until_writes_resume(cause).await;
            until_healthy_at(stage.node().admin(), 3).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_shorter_retention_frees_full_disks() {
    frees_each_number_of_full_disks(Remedy::Retention).await;
}

#[tokio::test(start_paused = true)]
async fn deleting_records_frees_full_disks() {
    frees_each_number_of_full_disks(Remedy::DeleteRecords).await;
}

#[tokio::test(start_paused = true)]
async fn deleting_a_topic_frees_full_disks() {
    frees_each_number_of_full_disks(Remedy::DeleteTopic).await;
}

#[tokio::test(start_paused = true)]
async fn an_emptied_queue_frees_full_disks() {
    frees_each_number_of_full_disks(Remedy::PurgeQueue).await;
}

#[tokio::test(start_paused = true)]
async fn a_message_that_stays_unfinished_does_not_keep_a_drained_queue_on_full_disks() {
    for full in [&[2, 3][..], &[1, 2, 3]] {
        let stage = Stage::with_records(Remedy::PurgeQueue).await;
        stage.shrink(full, Cause::Records);
        assert!(stage.fill().await.is_some(), "the disks are full");
        let (_, end) = bounds(&mut stage.node().log(), EVENTS, 0).await.expect("it is led");
        let mut queues = Queues::new(stage.node().channel());
        let mut worker = Taker::start(&mut queues, EVENTS, 2).await;
        let _unfinished = worker.next().await;
        for _ in 1..end {
            let message = worker.next().await;
            worker.finish(&message).await;
        }
        stage.until_freed(&format!("{full:?}")).await;
        worker.close().await;
        let again = Taker::start(&mut queues, EVENTS, 1).await.next().await;
        assert_eq!(again.returns, 1, "the message has moved, and is not lost");
    }
}

/// Stores `records` in each partition of a topic with the default `segment.bytes`, on disks of 400 MiB. A retention by
/// size must then free at least half of them.
async fn assert_retention_by_size_frees_half(partitions: u32, records: usize) {
    let (cluster, nodes) = SimulatedCluster::start_with(small_journal).await;
    let mut stage = Stage { cluster, nodes: (1..).zip(nodes).collect(), remedy: Remedy::Retention };
    for id in 1..=3 {
        stage.cluster.disk(id).set_capacity(Some(400 * MIB));
        stage.restart(id).await;
    }
    until_healthy_at(stage.node().admin(), 3).await;
    stage.node().create(EVENTS, partitions).await;
    for partition in (0..partitions).flat_map(|partition| std::iter::repeat_n(partition, records)) {
        eventually("a record is stored", async || stage.write_to(EVENTS, partition).await.is_ok()).await;
    }
    let stored = stage.cluster.segment_bytes(1);
    stage.set(EVENTS, "retention.bytes", "100000").await;
    let wait = Wait::within(FREED_WITHIN, "the older half is deleted");
    while (1..=3).any(|id| stage.cluster.segment_bytes(id) > stored / 2) {
        wait.pause().await.expect("in time");
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_disk_has_segments_that_a_retention_by_size_can_delete() {
    assert_retention_by_size_frees_half(1, STORED_RECORDS).await;
}

#[tokio::test(start_paused = true)]
async fn a_disk_with_many_partitions_has_segments_that_a_retention_by_size_can_delete() {
    assert_retention_by_size_frees_half(24, 12).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_without_inodes_gives_way_says_why_starts_again_and_deletes_records() {
    let mut stage = Stage::with_records(Remedy::Retention).await;
    stage.cluster.disk(1).set_inodes_max(Some(100_000));
    let keeps_inodes = || stage.cluster.disk(1).files().iter().any(|file| file.starts_with(INODE_RESERVE));
    eventually("the node keeps some inodes", async || keeps_inodes()).await;
    stage.shrink(&[1], Cause::Inodes);
    for _ in 0..8 {
        eventually("another node stores the record", async || stage.write().await.is_ok()).await;
    }
    let faults = stage.node().node.broker().admin().node_report().await.faults;
    assert!(matches!(&faults[..], [fault] if fault.message.contains("inodes")), "{faults:?}");

    stage.restart(1).await;
    stage.apply_remedy().await;
    stage.until_freed("no inodes").await;
    stage.until_writes_resume(Cause::Inodes).await;
    until_healthy_at(stage.node().admin(), 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_room_says_that_its_followers_are_full_and_leaves_no_write_in_doubt() {
    let mut stage = Stage::with_records(Remedy::Retention).await;
    stage.shrink(&[2, 3], Cause::Records);
    assert_eq!(stage.fill().await.as_deref(), Some("NO_SPACE"));
    let before = bounds(&mut stage.node().log(), EVENTS, 0).await;
    for id in 1..=3 {
        stage.restart(id).await;
    }
    assert_eq!(bounds(&mut stage.node().log(), EVENTS, 0).await, before, "it is readable, and has not grown");
}

#[tokio::test(start_paused = true)]
async fn a_full_follower_is_freed_while_the_other_is_down_and_the_leader_is_new() {
    let mut stage = Stage::with_records(Remedy::Retention).await;
    stage.shrink(&[3], Cause::Records);
    assert_eq!(stage.fill().await, None);
    stage.nodes.remove(&2).expect("it runs").kill(stage.cluster.disk(2)).await;
    stage.restart(1).await;
    stage.restart(3).await;
    stage.apply_remedy().await;
    stage.until_freed("node 2 is down").await;
    stage.until_writes_resume(Cause::Records).await;
}

#[tokio::test(start_paused = true)]
async fn a_deletion_that_only_followers_have_carried_out_outlasts_their_leader_and_their_restart() {
    let mut stage = Stage::with_records(Remedy::DeleteRecords).await;
    stage.shrink(&[2, 3], Cause::OtherProgram);
    assert_eq!(stage.fill().await.as_deref(), Some("TIMEOUT"));
    tokio::select! {
        () = stage.apply_remedy() => panic!("the followers had room for the entries before the deletion"),
        () = eventually("a follower has deleted records", async || {
            stage.take_what_is_freed(&[2, 3]);
            stage.cluster.segment_bytes(2) < LEFT_BYTES_MAX
        }) => {}
    }
    stage.nodes.remove(&1).expect("it runs").kill(stage.cluster.disk(1)).await;
    stage.cluster.disks.iter().for_each(|disk| disk.set_capacity(None));
    stage.restart(2).await;
    stage.restart(3).await;
    eventually("one of the two serves", async || {
        let bounds = bounds(&mut stage.nodes[&2].log(), EVENTS, 0).await;
        bounds.inspect(|(start, _)| assert_eq!(*start, 62)).is_ok()
    })
    .await;

    stage.nodes.insert(1, stage.cluster.start_node(1).await);
    stage.lead_on_first_node(EVENTS).await;
    assert_eq!(bounds(&mut stage.node().log(), EVENTS, 0).await.map(|(start, _)| start), Ok(62));
}

#[tokio::test(start_paused = true)]
async fn partitions_that_cannot_commit_do_not_delay_the_retention_of_another() {
    let stage = Stage::with_records(Remedy::Retention).await;
    let stuck = ["a", "b", "c", "d", "e", "f"];
    for topic in stuck {
        stage.node().create(topic, 1).await;
        stage.lead_on_first_node(topic).await;
        stage.write_to(topic, 0).await.expect("there is room");
    }
    stage.shrink(&[2, 3], Cause::OtherProgram);
    futures_util::future::join_all(stuck.map(|topic| stage.write_to(topic, 0))).await;
    for topic in stuck {
        stage.set(topic, "retention.ms", "1").await;
    }
    let wait = Wait::within(Duration::from_secs(15), "the log start moves");
    sleep(Duration::from_secs(1)).await;
    stage.apply_remedy().await;
    while bounds(&mut stage.node().log(), EVENTS, 0).await.expect("it is led").0 == 0 {
        stage.take_what_is_freed(&[2, 3]);
        wait.pause().await.expect("in time");
    }
}
