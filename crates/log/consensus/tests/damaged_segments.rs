//! Tests replicas with corrupt segments. Such a replica keeps voting and following, never returns a corrupt
//! batch, and restores its segments byte for byte with batches from other replicas.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use highwater_consensus::{Proposal, RepairError, ScrubObserver};
use highwater_harness::{eventually, until};
use highwater_storage::disk::{Disk as _, SimDisk};
use highwater_types::{NodeId, Offset, SystemClock, TimestampMs};

use crate::support::cluster::Cluster;
use crate::support::{NODES, expected, other_than};

/// Number of batches, enough to fill one sealed segment and part of the next.
const BATCHES: u64 = 1500;

/// Starts three replicas with the same records and takes a checkpoint on each. Returns the cluster and its
/// leader.
async fn filled(seed: u64) -> (Cluster, NodeId) {
    let cluster = Cluster::new(seed);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    for value in 0..BATCHES {
        cluster.produce(leader, value).await.unwrap();
    }
    for node in NODES {
        until("the batches are committed", || {
            cluster.group(node).log().watermarks().high_watermark() == Offset(BATCHES as i64)
        })
        .await;
        assert!(cluster.group(node).log().segments().unwrap().segments().len() > 1, "one is sealed");
        cluster.host(node).checkpoint().await.unwrap();
    }
    (cluster, leader)
}

fn log_files(disk: &SimDisk) -> Vec<String> {
    disk.files().into_iter().filter(|name| name.ends_with(".log")).collect()
}

fn damaged(cluster: &Cluster, node: NodeId) -> usize {
    cluster.group(node).log().segments().unwrap().damaged().len()
}

/// Verifies all segments of a node's log, like the node's own scrub. Returns the number of corrupt segments.
fn scrub(cluster: &Cluster, node: NodeId) -> usize {
    let segments = cluster.group(node).log().segments().unwrap().clone();
    let mut from = Offset(0);
    while let Some(mut scrub) = segments.scrub(from) {
        while !scrub.step(10_000).unwrap().is_done {}
        from = scrub.next();
    }
    damaged(cluster, node)
}

async fn repair(cluster: &Cluster, node: NodeId) -> Result<usize, RepairError> {
    let mut repaired = 0;
    while cluster.host(node).repair_segment(&cluster.group(node)).await?.is_some() {
        repaired += 1;
    }
    Ok(repaired)
}

#[tokio::test(start_paused = true)]
async fn a_damaged_byte_is_repaired_from_the_other_replicas_while_the_group_continues() {
    let (cluster, leader) = filled(51).await;
    for node in [other_than(leader), leader] {
        let disk = cluster.disk(node);
        let file = log_files(&disk).remove(0);
        let whole = disk.read_cached(&file).unwrap();
        for (position, bit) in [(20_000, 3), (12, 7), (whole.len() as u64 - 1, 0)] {
            disk.flip_bit(&file, position, bit).unwrap();
            assert_eq!(scrub(&cluster, node), 1);
            assert_eq!(cluster.group(node).status().quarantined, None, "it votes and follows");
            assert_eq!(repair(&cluster, node).await.unwrap(), 1);
            assert_eq!(disk.read_cached(&file).unwrap(), whole, "byte by byte");
            assert_eq!(scrub(&cluster, node), 0);
        }
    }
    cluster.produce(cluster.leader().await, BATCHES).await.unwrap();
    for node in NODES {
        until("the replica has the values", || cluster.values(node) == expected(0..BATCHES + 1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_segment_that_is_missing_or_cut_at_a_start_is_repaired_durably() {
    let (cluster, leader) = filled(52).await;
    let node = other_than(leader);
    for cut in [None, Some(0), Some(1000)] {
        cluster.kill(node);
        let disk = cluster.disk(node);
        let files = log_files(&disk);
        let whole = disk.read_cached(&files[0]).unwrap();
        match cut {
            None => disk.remove_file(files[0].as_ref()).unwrap(),
            Some(length) => disk.truncate(&files[0], length).unwrap(),
        }
        cluster.start(node).await;
        assert_eq!(damaged(&cluster, node), 1);
        assert_eq!(cluster.group(node).status().quarantined, None, "its vote and its journal are whole");
        // Repairs can fail until the other members have responded to a ping.
        eventually("the segment is repaired", async || repair(&cluster, node).await.is_ok()).await;
        assert_eq!(disk.read_cached(&files[0]).unwrap(), whole);
        cluster.kill(node);
        assert_eq!(cluster.disk(node).read_cached(&files[0]).unwrap(), whole, "durable");
        cluster.start(node).await;
        assert_eq!(damaged(&cluster, node), 0);
        until("the replica has the values", || cluster.values(node) == expected(0..BATCHES)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn replicas_with_damage_in_different_places_repair_each_other() {
    let (cluster, _) = filled(53).await;
    let mut files = Vec::new();
    for (node, position) in NODES.into_iter().zip([100, 20_000, 40_000]) {
        let disk = cluster.disk(node);
        let file = log_files(&disk).remove(0);
        files.push(disk.read_cached(&file).unwrap());
        disk.flip_bit(&file, position, 5).unwrap();
        assert_eq!(scrub(&cluster, node), 1);
    }
    for (node, whole) in NODES.into_iter().zip(files) {
        assert_eq!(repair(&cluster, node).await.unwrap(), 1);
        let disk = cluster.disk(node);
        assert_eq!(disk.read_cached(log_files(&disk).remove(0)).unwrap(), whole);
    }
}

#[tokio::test(start_paused = true)]
async fn batches_that_are_damaged_on_all_replicas_are_given_to_nobody() {
    let (cluster, leader) = filled(54).await;
    for node in NODES {
        let disk = cluster.disk(node);
        disk.flip_bit(log_files(&disk).remove(0), 20_000, 5).unwrap();
        assert_eq!(scrub(&cluster, node), 1);
    }
    for node in NODES {
        let refused = repair(&cluster, node).await.unwrap_err();
        assert!(matches!(refused, RepairError::NoSource { .. }), "{refused}");
        let segments = cluster.group(node).log().segments().unwrap().clone();
        let read = segments.read(Offset(0), Offset(BATCHES as i64), usize::MAX).unwrap();
        assert!(read.next_offset < Offset(BATCHES as i64), "it ends before the damage");
        assert!(segments.read(read.next_offset, Offset(BATCHES as i64), 1).unwrap_err().is_damage());
    }
    assert_eq!(cluster.produce(leader, BATCHES).await.unwrap(), Offset(BATCHES as i64), "writes go on");
}

/// Returns a cluster, its leader, and a follower that needs a damaged batch of that leader.
async fn waiting_for_repair(seed: u64) -> (Cluster, NodeId, NodeId) {
    let cluster = Cluster::new(seed);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    let late = other_than(leader);
    cluster.kill(late);
    for value in 0..BATCHES {
        cluster.produce(leader, value).await.unwrap();
    }
    let disk = cluster.disk(leader);
    let file = log_files(&disk).remove(0);
    disk.flip_bit(&file, 20_000, 5).unwrap();
    cluster.start(late).await;
    until("the damage is found", || damaged(&cluster, leader) == 1).await;
    (cluster, leader, late)
}

#[tokio::test(start_paused = true)]
async fn a_follower_waits_for_the_repair_of_damaged_batches_on_its_leader() {
    let (cluster, leader, late) = waiting_for_repair(55).await;
    assert!(cluster.group(leader).status().is_leader, "a damaged batch ends no leader");
    assert_eq!(repair(&cluster, leader).await.unwrap(), 1);
    until("the replica has the values", || cluster.values(late) == expected(0..BATCHES)).await;
}

#[tokio::test(start_paused = true)]
async fn a_former_leader_purges_its_log_although_a_read_has_waited_for_a_repair() {
    let (cluster, former, late) = waiting_for_repair(58).await;
    let successor = NODES.into_iter().find(|node| ![former, late].contains(node)).unwrap();
    cluster.group(former).transfer_leader(successor).await.unwrap();
    let leader = cluster.leader_among(|node| node != former).await;
    let log_start = Bytes::copy_from_slice(&(BATCHES - 50).to_le_bytes());
    let moved = cluster.group(leader).propose(Proposal::Control(log_start)).await.unwrap();
    let log = cluster.group(former).log().clone();
    until("the new log start is applied", || log.applied_id() >= Some(moved.id)).await;
    cluster.host(former).checkpoint().await.unwrap();
    until("the log is purged", || log.bounds().0.is_some()).await;
}

#[tokio::test(start_paused = true)]
async fn a_former_leader_finishes_the_purge_that_it_had_postponed_for_a_follower() {
    let (cluster, former, late) = waiting_for_repair(59).await;
    let log_start = Bytes::copy_from_slice(&(BATCHES - 50).to_le_bytes());
    cluster.group(former).propose(Proposal::Control(log_start)).await.unwrap();
    cluster.host(former).checkpoint().await.unwrap();
    let successor = NODES.into_iter().find(|node| ![former, late].contains(node)).unwrap();
    cluster.group(former).transfer_leader(successor).await.unwrap();
    let leader = cluster.leader_among(|node| node != former).await;
    let log = cluster.group(former).log().clone();
    assert_eq!(log.bounds().0, None, "the purge was postponed");

    cluster.host(former).checkpoint().await.unwrap();
    until("the log is purged", || log.bounds().0.is_some()).await;

    cluster.group(leader).transfer_leader(former).await.unwrap();
    cluster.leader_among(|node| node == former).await;
    cluster.produce(former, BATCHES).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_only_replica_with_a_damaged_segment_goes_on_and_says_what_to_do() {
    let cluster = Cluster::new(56);
    let only = NODES[0];
    cluster.start_all(&[only]).await;
    cluster.leader().await;
    for value in 0..BATCHES {
        cluster.produce(only, value).await.unwrap();
    }
    cluster.host(only).checkpoint().await.unwrap();
    let disk = cluster.disk(only);
    disk.flip_bit(log_files(&disk).remove(0), 20_000, 5).unwrap();
    assert_eq!(scrub(&cluster, only), 1);
    let refused = repair(&cluster, only).await.unwrap_err();
    assert!(refused.to_string().contains("restore the topic from a backup"), "{refused}");
    cluster.kill(only);
    disk.remove_file(log_files(&disk).remove(0).as_ref()).unwrap();
    cluster.start(only).await;
    cluster.leader().await;
    cluster.produce(only, BATCHES).await.unwrap();
    let refused = repair(&cluster, only).await.unwrap_err();
    assert!(refused.to_string().contains("no other replica"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn a_damaged_segment_that_retention_deletes_needs_no_repair() {
    let (cluster, leader) = filled(57).await;
    let node = other_than(leader);
    let disk = cluster.disk(node);
    disk.flip_bit(log_files(&disk).remove(0), 20_000, 5).unwrap();
    assert_eq!(scrub(&cluster, node), 1);
    let segments = cluster.group(node).log().segments().unwrap().clone();
    segments.detach_before(segments.segments()[1].base).unwrap();
    assert_eq!(repair(&cluster, node).await.unwrap(), 0);
    assert_eq!(damaged(&cluster, node), 0);
}

#[derive(Default)]
struct Scrubbed {
    bytes: AtomicU64,
    passes: AtomicU64,
}

impl ScrubObserver for Scrubbed {
    fn add_scrubbed(&self, bytes: u64, _: bool) {
        self.bytes.fetch_add(bytes, Relaxed);
    }

    fn add_scrub_round(&self) {
        self.passes.fetch_add(1, Relaxed);
    }

    fn note_scrub_pass(&self, _: TimestampMs) {}
}

#[tokio::test(start_paused = true)]
async fn a_scrub_that_is_restarted_again_and_again_ends_its_pass_beside_a_faster_writer() {
    let (cluster, leader) = filled(57).await;
    let write = async || {
        for value in 0..2 * BATCHES {
            cluster.produce(leader, value).await.unwrap();
        }
    };
    write().await;
    write().await;
    let (stored, scrubbed) = (cluster.group(leader).log().size_bytes(), Arc::new(Scrubbed::default()));
    let mut starts = 0;
    while scrubbed.passes.load(Relaxed) == 0 {
        starts += 1;
        assert!(scrubbed.bytes.load(Relaxed) < 2 * stored, "no pass has ended after {starts} starts");
        let scrub = highwater_consensus::scrub(
            cluster.host(leader),
            scrubbed.clone(),
            Arc::new(SystemClock),
            stored / 20,
        );
        tokio::time::timeout(Duration::from_secs(5), scrub).await.unwrap_err();
        write().await;
    }
    assert!(starts > 2 && scrubbed.bytes.load(Relaxed) >= stored, "{starts} starts");
}
