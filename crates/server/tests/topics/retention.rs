//! Tests the deletion of topics, and of records by size, by age and on request. Each deletion frees disk space
//! and affects no other data.

use std::sync::Arc;
use std::time::Duration;

use highwater_harness::{soon, until};
use highwater_proto::v1;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_server::{NodeConfig, NodeData, NodeEnvironment};
use highwater_storage::disk::{Disk as _, RealDisk, SimDisk};
use highwater_storage::{Durability, LogId, NewEntry, NewPayload, RaftLogOptions, SegmentOptions};
use highwater_types::{
    Clock as _, PartitionId, PartitionIndex, RaftGroupId, RaftIndex, SystemClock, SystemRandom, Term, TopicId,
};
use tokio::time::sleep;

use crate::disks::replaced_disks::{lead_on, lose_disk, replace};
use crate::support::broker_on_store::{open, small_journal};
use crate::support::simulated::{NOW, seeded};
use crate::support::simulated_cluster::SimulatedCluster;
use crate::support::{
    TestNode, append, append_at, batch, bounds, busy_upkeep, data, describe, fetch, log_files,
    until_healthy_at, values,
};

const SMALL_SEGMENTS: (&str, &str) = ("segment.bytes", "8192");

/// Returns the total size of the log files in a directory.
fn log_bytes(directory: &std::path::Path) -> u64 {
    log_files(directory).iter().map(|file| file.metadata().map_or(0, |metadata| metadata.len())).sum()
}

async fn fetch_code(node: &TestNode, topic: &str, offset: i64) -> Result<i64, String> {
    let answer = node.log().await.fetch(fetch(topic, 0, offset)).await.expect("in band").into_inner();
    data(answer.results.into_iter().next().expect("one")).map(|data| data.next_offset)
}

#[tokio::test]
async fn retention_by_size_deletes_the_oldest_segments_and_their_files() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = TestNode::start_in(directory, busy_upkeep).await;
    let topic = node.create("orders", 1, &[SMALL_SEGMENTS, ("retention.bytes", "20000")]).await;
    let mut log = node.log().await;
    for number in 0..40_u8 {
        assert_eq!(append(&mut log, "orders", 0, &[number; 2000]).await, i64::from(number));
    }
    let files = node.partition_directory(&topic, 0);
    until("the write buffer is empty", || {
        let newest = log_files(&files).pop().and_then(|file| std::fs::read(file).ok()).unwrap_or_default();
        newest.windows(100).any(|bytes| bytes == [39; 100])
    })
    .await;
    // Retention deletes a segment only if the remaining segments still contain at least `retention.bytes`.
    until("what is too much is freed", || {
        let segments = log_files(&files);
        let newer = segments.iter().skip(1).map(|file| file.metadata().map_or(0, |metadata| metadata.len()));
        newer.sum::<u64>() < 20_000
    })
    .await;
    let (log_start, high_watermark) = bounds(&mut log, "orders", 0).await.expect("known");
    assert!(log_start > 0 && high_watermark == 40, "{log_start}..{high_watermark}");
    assert_eq!(fetch_code(&node, "orders", 0).await, Err("OFFSET_OUT_OF_RANGE".to_owned()));
    let kept = values(&mut log, "orders", 0, log_start).await;
    let expected: Vec<_> = (log_start..40).map(|n| vec![u8::try_from(n).expect("small"); 2000]).collect();
    assert!(kept == expected, "what is left is whole");
    let node = node.restart().await;
    assert_eq!(bounds(&mut node.log().await, "orders", 0).await, Ok((log_start, 40)));
}

#[tokio::test]
async fn retention_by_age_deletes_old_segments_and_offsets_continue() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = TestNode::start_in(directory, busy_upkeep).await;
    let settings = [SMALL_SEGMENTS, ("retention.ms", "300"), ("segment.ms", "1")];
    let topic = node.create("orders", 1, &settings).await;
    let mut log = node.log().await;
    let minute_ago = SystemClock.now().before(Duration::from_secs(60));
    assert_eq!(append_at(&mut log, "orders", 0, &[7; 2000], minute_ago).await, 0);
    let files = node.partition_directory(&topic, 0);
    soon("the record is gone", async {
        while bounds(&mut log, "orders", 0).await != Ok((1, 1)) {
            tokio::task::yield_now().await;
        }
    })
    .await;
    until("its file is freed", || log_bytes(&files) == 0).await;
    assert_eq!(append(&mut log, "orders", 0, b"next").await, 1);
}

#[tokio::test(start_paused = true)]
async fn backdated_records_live_for_the_retention_from_their_arrival_also_on_a_new_replica() {
    const MINUTE: Duration = Duration::from_secs(60);
    let (cluster, mut nodes) = SimulatedCluster::start().await;
    let configs = [("retention.ms".to_owned(), "240000".to_owned())].into();
    let create =
        v1::CreateTopicRequest { name: "orders".to_owned(), partitions: 1, configs, ..Default::default() };
    nodes[0].admin().create_topic(create).await.expect("created");
    let last_month = NOW.before(30 * 24 * 60 * MINUTE);
    append_at(&mut nodes[0].log(), "orders", 0, b"first", last_month).await;
    sleep(2 * MINUTE).await;
    append_at(&mut nodes[0].log(), "orders", 0, b"second", last_month).await;

    lose_disk(&cluster, 3, nodes.remove(2)).await;
    nodes.push(replace(&cluster, 3, &nodes[0]).await);
    until_healthy_at(nodes[0].admin(), 3).await;
    nodes[0].client(seeded(1)).admin().alter_cluster_settings(without_balancer()).await.expect("set");
    lead_on(&nodes[0], "orders", 0, 3).await;
    let expiry = NOW.0 + 240_000;
    let until =
        |time_ms: i64| sleep(Duration::from_millis((time_ms - cluster.now().0).try_into().expect("ahead")));
    until(expiry - 5000).await;
    assert_eq!(bounds(&mut nodes[0].log(), "orders", 0).await, Ok((0, 2)));
    until(expiry + 45_000).await;
    assert_eq!(bounds(&mut nodes[0].log(), "orders", 0).await, Ok((1, 2)));
}

fn without_balancer() -> v1::AlterClusterSettingsRequest {
    let set = [("balance.enable".to_owned(), "false".to_owned())].into();
    v1::AlterClusterSettingsRequest { set, ..Default::default() }
}

#[tokio::test]
async fn deleted_records_never_come_back() {
    let node = TestNode::start().await;
    node.create("orders", 1, &[]).await;
    let mut log = node.log().await;
    for number in 0..10 {
        append(&mut log, "orders", 0, &[number; 10]).await;
    }
    let mut admin = node.admin().await;
    let mut delete = async |before_offset| {
        let request = v1::DeleteRecordsRequest {
            topic: "orders".to_owned(),
            partitions: vec![v1::DeleteRecordsPartition { partition: 0, before_offset }],
            ..Default::default()
        };
        let answer = admin.delete_records(request).await.expect("in band").into_inner();
        match answer.results.into_iter().next().and_then(|result| result.result).expect("one") {
            v1::delete_records_result::Result::LogStartOffset(offset) => Ok(offset),
            v1::delete_records_result::Result::Error(error) => Err(error.code),
        }
    };
    assert_eq!(delete(4).await, Ok(4), "the middle");
    assert_eq!(delete(2).await, Ok(4), "gone already");
    assert_eq!(delete(11).await, Err("OFFSET_OUT_OF_RANGE".to_owned()), "beyond the end");
    assert_eq!(fetch_code(&node, "orders", 3).await, Err("OFFSET_OUT_OF_RANGE".to_owned()));
    assert_eq!(values(&mut log, "orders", 0, 4).await.len(), 6);
    assert_eq!(delete(-1).await, Ok(10), "all of it");
    assert_eq!(fetch_code(&node, "orders", 10).await, Ok(10));
    let node = node.restart().await;
    let mut log = node.log().await;
    assert_eq!(bounds(&mut log, "orders", 0).await, Ok((10, 10)));
    assert_eq!(append(&mut log, "orders", 0, b"next").await, 10);
}

#[tokio::test]
async fn a_deleted_topics_data_goes_after_its_grace_period_and_not_before() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = TestNode::start_in(directory, busy_upkeep).await;
    let slow = node.create("slow", 2, &[("file.delete.delay.ms", "3600000")]).await;
    let quick = node.create("quick", 2, &[("file.delete.delay.ms", "0")]).await;
    let mut log = node.log().await;
    for (topic, partition) in [("slow", 0), ("slow", 1), ("quick", 0), ("quick", 1)] {
        append(&mut log, topic, partition, b"data").await;
    }
    let mut admin = node.admin().await;
    for topic in ["slow", "quick"] {
        let request = v1::DeleteTopicRequest { topic: topic.to_owned(), ..Default::default() };
        admin.delete_topic(request).await.expect("deleted");
    }
    let topics = node.directory.path().join("data/topics");
    until("the data without grace is removed", || !topics.join(&quick).exists()).await;
    assert_eq!(log_files(&topics.join(&slow).join("0")).len(), 1, "its grace lasts");
    let again = node.create("slow", 1, &[]).await;
    assert_ne!(again, slow, "a topic created again is another topic");
    assert_eq!(describe(&node, "slow").await.partitions.len(), 1);
    let node = TestNode::start_in(node.stop().await, busy_upkeep).await;
    let mut log = node.log().await;
    assert_eq!(bounds(&mut log, "slow", 0).await, Ok((0, 0)), "it never meets the data of the first");
    assert_eq!(append(&mut log, "slow", 0, b"data").await, 0);
    let topics = node.directory.path().join("data/topics");
    assert_eq!(log_files(&topics.join(&slow).join("1")).len(), 1, "its grace lasts over a restart");
    assert!(!topics.join(&quick).exists());
}

#[tokio::test]
async fn data_that_the_metadata_do_not_mention_is_left_alone() {
    let node = TestNode::start().await;
    let known = node.create("orders", 1, &[]).await.parse().expect("an id");
    let directory = node.stop().await;
    let last = LogId { term: Term(1), index: RaftIndex(0) };
    let mut strays = Vec::new();
    {
        let store = open(RealDisk::new(directory.path().join("data")), small_journal());
        // A partition of an unknown topic, and an unknown partition of a known topic.
        for (topic, index) in [(TopicId::draw(&SystemRandom), 0), (TopicId(known), 7)] {
            let stray = RaftGroupId::Partition(PartitionId { topic, index: PartitionIndex(index) });
            let options =
                RaftLogOptions { durability: Durability::Fsync, segments: Some(SegmentOptions::default()) };
            let log = store.create_group(stray, options).expect("created");
            let (sender, stored) = tokio::sync::oneshot::channel();
            let entry = NewEntry { id: last, payload: NewPayload::Proposed(batch(1, 100)) };
            log.append([entry], move |result| drop(sender.send(result))).expect("it follows");
            stored.await.expect("told").expect("stored");
            strays.push(stray);
        }
        store.close().await.expect("closed");
    }
    let node = TestNode::start_in(directory, busy_upkeep).await;
    // By the time this topic's files are gone, the maintenance task has also checked the other directories.
    let deleted = node.create("quick", 1, &[("file.delete.delay.ms", "0")]).await;
    append(&mut node.log().await, "quick", 0, b"data").await;
    let request = v1::DeleteTopicRequest { topic: "quick".to_owned(), ..Default::default() };
    node.admin().await.delete_topic(request).await.expect("deleted");
    let files = node.directory.path().join("data/topics").join(&deleted);
    until("the deleted topic's data is removed", || !files.exists()).await;
    let directory = node.stop().await;
    let store = open(RealDisk::new(directory.path().join("data")), small_journal());
    for stray in strays {
        let log = store.group(stray).unwrap_or_else(|| panic!("{stray} is gone"));
        assert_eq!(log.bounds().1, Some(last), "{stray}");
    }
}

#[tokio::test(start_paused = true)]
async fn followers_free_the_disk_space_of_deleted_records_without_further_writes() {
    let (cluster, nodes) = SimulatedCluster::start().await;
    let (mut admin, mut log) = (nodes[0].admin(), LogServiceClient::new(nodes[0].channel()));
    let configs = [(SMALL_SEGMENTS.0.to_owned(), SMALL_SEGMENTS.1.to_owned())].into();
    let create = v1::CreateTopicRequest {
        name: "orders".to_owned(),
        partitions: 1,
        replication_factor: 3,
        configs,
        ..Default::default()
    };
    let topic = admin.create_topic(create).await.expect("created").into_inner().topic_id;
    for number in 0..20 {
        assert_eq!(append_at(&mut log, "orders", 0, &[number; 2000], NOW).await, i64::from(number));
    }
    let segments = |disk: &SimDisk| {
        let files = disk.list(format!("topics/{topic}/0").as_ref()).unwrap_or_default();
        files.iter().filter(|name| name.ends_with(".log")).count()
    };
    until("every replica has several segments", || cluster.disks.iter().all(|disk| segments(disk) > 3)).await;
    let request = v1::DeleteRecordsRequest {
        topic: "orders".to_owned(),
        partitions: vec![v1::DeleteRecordsPartition { partition: 0, before_offset: 19 }],
        ..Default::default()
    };
    // Deleting again changes nothing, and is necessary if the leader has just changed.
    soon("the records are deleted", async {
        while bounds(&mut log, "orders", 0).await != Ok((19, 20)) {
            admin.delete_records(request.clone()).await.expect("in band");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    until("every replica has only the last segment", || cluster.disks.iter().all(|disk| segments(disk) == 1))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_waits_for_a_missing_bucket_until_the_disk_is_full() {
    let (disk, folder) = (SimDisk::new(1), tempfile::tempdir().expect("a temporary directory"));
    let data = NodeData::Disk(Arc::new(disk.for_process()));
    let storage_url = Some(format!("file://{}/missing", folder.path().display()).parse().expect("an address"));
    let node = TestNode::start_on(
        |config| NodeConfig { storage_url, ..busy_upkeep(config) },
        async |parts| NodeEnvironment { data, ..parts },
    )
    .await;
    let until_empty = async |topic| {
        let mut log = node.log().await;
        while bounds(&mut log, topic, 0).await != Ok((1, 1)) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let mut log = node.log().await;
    for (topic, is_tiered, retention) in
        [("kept", "true", "-1"), ("expired", "true", "1"), ("local", "false", "1")]
    {
        node.create(
            topic,
            1,
            &[("remote.storage.enable", is_tiered), ("local.retention.ms", "1"), ("retention.ms", retention)],
        )
        .await;
        append(&mut log, topic, 0, b"old").await;
    }
    soon("retention has run", until_empty("local")).await;
    assert_eq!(bounds(&mut log, "expired", 0).await, Ok((0, 1)));

    disk.set_capacity(Some(disk.owned_bytes() + (1 << 20)));
    soon("the expired record makes room", until_empty("expired")).await;
    assert_eq!(values(&mut log, "kept", 0, 0).await, [b"old".to_vec()]);
}
