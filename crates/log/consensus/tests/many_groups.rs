//! Tests elections in many groups at once, on nodes with a limited capacity.

use std::ops::Range;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_consensus::{Durability, InitialState};
use highwater_types::NodeId;
use tokio::time::{Instant, sleep};

use crate::support::cluster::Cluster;
use crate::support::{Counter, NODES, group_options, partition};

const GROUPS: Range<u32> = 1..1001;
/// Time that a node needs for a request. If all groups campaign at once, many of their requests then time out.
const SERVICE_TIME: Duration = Duration::from_micros(250);

async fn start_groups(cluster: &Cluster, initial: &InitialState) {
    let starts = GROUPS.flat_map(|number| NODES.map(|node| (node, number))).map(async |(node, number)| {
        let (options, machine) = (group_options(Durability::Fsync), Box::new(Counter::default()));
        cluster.host(node).start_group(partition(number), options, initial.clone(), machine).await.unwrap();
    });
    join_all(starts).await;
}

/// Waits until each group is served by one of these nodes.
async fn until_all_served(cluster: &Cluster, nodes: &[NodeId], within: Duration) {
    let deadline = Instant::now() + within;
    loop {
        let serves =
            |node: &NodeId, number| cluster.host(*node).group(partition(number)).unwrap().status().is_serving;
        let leaderless = GROUPS.filter(|number| !nodes.iter().any(|node| serves(node, *number))).count();
        if leaderless == 0 {
            return;
        }
        assert!(Instant::now() < deadline, "{leaderless} groups have no leader after {within:?}");
        sleep(Duration::from_millis(100)).await;
    }
}

async fn start_cluster(seed: u64) -> Cluster {
    let cluster = Cluster::new(seed);
    cluster.start_all(&NODES).await;
    start_groups(&cluster, &InitialState::New(NODES.map(|node| cluster.member(node)).into())).await;
    until_all_served(&cluster, &NODES, Duration::from_secs(5)).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_thousand_groups_elect_leaders_after_a_restart_without_overloading_the_nodes() {
    let cluster = start_cluster(1).await;
    NODES.into_iter().for_each(|node| cluster.kill(node));
    cluster.limit_capacity(SERVICE_TIME);
    cluster.start_all(&NODES).await;
    start_groups(&cluster, &InitialState::Existing).await;
    until_all_served(&cluster, &NODES, Duration::from_secs(3)).await;
}

#[tokio::test(start_paused = true)]
async fn the_groups_of_a_dead_node_get_new_leaders_within_two_seconds() {
    let cluster = start_cluster(2).await;
    cluster.kill(NODES[0]);
    until_all_served(&cluster, &NODES[1..], Duration::from_secs(2)).await;
}

#[tokio::test(start_paused = true)]
async fn heartbeats_to_a_node_that_returns_do_not_keep_it_overloaded() {
    let cluster = start_cluster(3).await;
    cluster.isolate(NODES[0]);
    until_all_served(&cluster, &NODES[1..], Duration::from_secs(2)).await;
    cluster.heal();
    until_all_parked(&cluster).await;
    // Now the node leads nothing, so its second absence causes only heartbeats.
    cluster.isolate(NODES[0]);
    sleep(Duration::from_secs(1)).await;
    cluster.heal();
    cluster.limit_capacity(2 * SERVICE_TIME);
    until_all_parked(&cluster).await;
}

async fn until_all_parked(cluster: &Cluster) {
    let deadline = Instant::now() + Duration::from_secs(10);
    loop {
        let before = cluster.requests();
        sleep(Duration::from_secs(1)).await;
        let sent = cluster.requests() - before;
        if sent == 0 {
            return;
        }
        assert!(Instant::now() < deadline, "the nodes still send {sent} requests per second");
    }
}
