//! Tests that a commit takes one round trip, even while earlier entries are on their way.

use std::ops::Range;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_harness::until_within;
use highwater_types::NodeId;
use tokio::time::{Instant, sleep};

use crate::support::cluster::Cluster;
use crate::support::{NODES, SERVING, expected};

const ROUND_TRIP: Duration = Duration::from_millis(20);

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

async fn distant(round_trip: Duration) -> (Cluster, NodeId) {
    let cluster = Cluster::new(1);
    cluster.set_round_trip(round_trip);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    cluster.produce(leader, 0).await.unwrap();
    (cluster, leader)
}

/// Begins a write every 2 ms. Returns the times to their acknowledgements, shortest first.
async fn write(cluster: &Cluster, leader: NodeId, values: Range<u64>) -> Vec<Duration> {
    let writes = values.zip(0..).map(async |(value, number)| {
        sleep(ms(2 * number)).await;
        let began = Instant::now();
        cluster.produce(leader, value).await.unwrap();
        began.elapsed()
    });
    let mut latencies = join_all(writes).await;
    latencies.sort();
    latencies
}

async fn until_all_have(cluster: &Cluster, values: Range<u64>) {
    let has_all = || NODES.into_iter().all(|node| cluster.values(node) == expected(values.clone()));
    until_within(SERVING, "every replica has the values", has_all).await;
}

#[tokio::test(start_paused = true)]
async fn each_write_of_a_series_takes_one_round_trip() {
    let (cluster, leader) = distant(ROUND_TRIP).await;
    let latencies = write(&cluster, leader, 1..501).await;
    assert!(latencies[499] <= ROUND_TRIP + ms(2), "{latencies:?}");
    until_all_have(&cluster, 0..501).await;
}

#[tokio::test(start_paused = true)]
async fn a_distant_region_gets_each_commit_index_without_losing_the_pipeline() {
    let (cluster, leader) = distant(ms(100)).await;
    cluster.group(leader).expect_follower_readers();
    let latencies = write(&cluster, leader, 1..1001).await;
    assert!(latencies[990] <= ms(125), "{latencies:?}");
    until_all_have(&cluster, 0..1001).await;
}

#[tokio::test(start_paused = true)]
async fn requests_do_not_pile_up_at_a_slow_follower() {
    let (cluster, leader) = distant(ROUND_TRIP).await;
    cluster.limit_capacity(ms(8));
    let latencies = write(&cluster, leader, 1..501).await;
    // One request at a time would give 1.5 times 28 ms, and a full pipeline over 96 ms.
    assert!(latencies[250] <= ms(36), "{latencies:?}");
    until_all_have(&cluster, 0..501).await;
}

#[tokio::test(start_paused = true)]
async fn a_request_that_overtakes_another_is_not_taken_for_a_lost_log() {
    let (cluster, leader) = distant(ROUND_TRIP).await;
    let disturb = async {
        for delay in [7, 0, 15, 0, 3, 0].into_iter().cycle().take(30) {
            NODES.into_iter().for_each(|node| cluster.slow(leader, node, ms(delay)));
            sleep(ms(31)).await;
        }
    };
    tokio::join!(write(&cluster, leader, 1..501), disturb);
    until_all_have(&cluster, 0..501).await;
}

#[tokio::test(start_paused = true)]
async fn voters_on_other_continents_elect_write_and_fail_over() {
    let (cluster, leader) = distant(ms(300)).await;
    write(&cluster, leader, 1..1001).await;
    cluster.kill(leader);
    let successor = cluster.leader_among(|node| node != leader).await;
    write(&cluster, successor, 1001..1101).await;
    assert_eq!(cluster.values(successor).len(), 1101);
}
