//! Tests leadership transfers under load, and with slow, late or lost messages between three replicas.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use highwater_harness::until;
use highwater_types::NodeId;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use crate::support::cluster::Cluster;
use crate::support::{NODES, SERVING, expected};

/// Pause between the proposals of a series. Simulated time advances only while all tasks sleep.
const PACE: Duration = Duration::from_millis(2);

/// Starts three nodes. Returns the leader and the two followers.
async fn three(cluster: &Cluster) -> (NodeId, NodeId, NodeId) {
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    let mut others = NODES.into_iter().filter(|node| *node != leader);
    (leader, others.next().unwrap(), others.next().unwrap())
}

/// Makes `node` propose a value, which must be accepted within [`SERVING`].
async fn takes(cluster: &Cluster, node: NodeId, value: u64) {
    let taken = timeout(SERVING, cluster.produce(node, value)).await;
    taken.expect("answered").unwrap_or_else(|error| panic!("node {node}, value {value}: {error}"));
}

#[tokio::test(start_paused = true)]
async fn a_successor_that_always_lacks_entries_in_flight_takes_over_under_constant_load() {
    let cluster = Arc::new(Cluster::new(31));
    let (leader, successor, _) = three(&cluster).await;
    // Slow down the successor. The other two nodes form a majority without it, so the leader always has entries
    // that the successor has not acknowledged.
    cluster.slow(leader, successor, Duration::from_millis(10));
    let (is_over, next) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let producers: Vec<_> = (0..8)
        .map(|_| {
            let (cluster, is_over, next) = (cluster.clone(), is_over.clone(), next.clone());
            tokio::spawn(async move {
                let (mut acked, mut leader) = (Vec::new(), leader);
                while !is_over.load(Ordering::Relaxed) {
                    sleep(PACE).await;
                    let value = next.fetch_add(1, Ordering::Relaxed);
                    match timeout(SERVING, cluster.produce(leader, value)).await.expect("answered") {
                        Ok(_) => acked.push(value),
                        Err(_) => leader = cluster.leader().await,
                    }
                }
                acked
            })
        })
        .collect();
    until("the leader takes values", || next.load(Ordering::Relaxed) > 100).await;
    cluster.group(leader).transfer_leader(successor).await.unwrap();
    assert_eq!(cluster.leader().await, successor);
    let so_far = next.load(Ordering::Relaxed);
    until("the successor takes values", || next.load(Ordering::Relaxed) > so_far + 100).await;
    is_over.store(true, Ordering::Relaxed);
    let mut acked = Vec::new();
    for producer in producers {
        acked.extend(producer.await.unwrap());
    }
    for node in NODES {
        until("the replica has every acknowledged value", || {
            let values = cluster.values(node);
            let once: BTreeSet<&String> = values.iter().collect();
            assert_eq!(once.len(), values.len(), "on node {node} a value is there twice");
            acked.iter().all(|value| once.contains(&format!("value {value:08}")))
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_former_leader_does_not_stand_against_its_slow_successor() {
    let cluster = Cluster::new(34);
    cluster.start_all(&NODES).await;
    // Each node transfers its leadership once, including the one that is first in the election order.
    for _ in NODES {
        let old = cluster.leader().await;
        let successor = NODES[usize::try_from(old.0).unwrap() % NODES.len()];
        let say_late = |by| NODES.iter().for_each(|other| cluster.slow(successor, *other, by));
        say_late(Duration::from_millis(100));
        let term = cluster.group(old).status().term;
        cluster.group(old).transfer_leader(successor).await.unwrap();
        assert_eq!(cluster.leader().await, successor);
        let next = cluster.group(successor).status().term;
        assert_eq!(next.0, term.0 + 1, "nobody stood against node {successor}");
        say_late(Duration::ZERO);
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_request_to_take_over_makes_no_second_leader() {
    let cluster = Cluster::new(32);
    let (old, successor, _) = three(&cluster).await;
    takes(&cluster, old, 0).await;
    cluster.hold_transfer_requests();
    let handed_over = cluster.group(old).transfer_leader(successor).await;
    assert!(handed_over.is_err(), "the successor heard nothing");
    let leader = cluster.leader_among(|node| node != successor).await;
    takes(&cluster, leader, 1).await;
    // The leader and the successor cannot reach each other. Only the third replica can reach both.
    cluster.cut(leader, successor);
    cluster.cut(successor, leader);
    cluster.deliver_transfer_requests().await;
    for value in 2..100 {
        sleep(PACE).await;
        takes(&cluster, leader, value).await;
        assert!(cluster.group(leader).status().is_serving);
        assert!(!cluster.group(successor).status().is_serving);
    }
    cluster.heal();
    for node in NODES {
        until("the replica has the values", || cluster.values(node) == expected(0..100)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replaced_leader_does_not_serve_on_a_late_acknowledgement() {
    let cluster = Cluster::new(33);
    let (old, successor, third) = three(&cluster).await;
    takes(&cluster, old, 0).await;
    cluster.hold_answers(third, old);
    takes(&cluster, old, 1).await;
    // The successor can hear the leader, but not vice versa.
    cluster.cut(successor, old);
    let before = cluster.group(old);
    let handed_over = before.transfer_leader(successor).await;
    assert!(handed_over.is_err(), "the successor's answer is lost");
    cluster.leader_among(|node| node == successor).await;
    assert!(!before.status().is_serving);
    // The third replica sent this response before it voted for the successor.
    cluster.let_one_answer_go(third, old).await;
    for _ in 0..1000 {
        yield_now().await;
        assert!(!before.status().is_serving, "the third follows another leader");
    }
    cluster.heal();
    takes(&cluster, cluster.leader().await, 2).await;
    for node in NODES {
        until("the replica has the values", || cluster.values(node) == expected(0..3)).await;
    }
}
