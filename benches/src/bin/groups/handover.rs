//! Measures how long partitions go unread after their owner leaves a group of 50 members, or is killed in a
//! group of two. Also measures whether the other members' partitions are read without interruption when a
//! member leaves.

use std::sync::Arc;
use std::time::Duration;

use highwater_benches::{
    BenchError, LoadShape, LocalCluster, MachineTime, NodeOptions, Quantiles, SteadyLoad, create_topic,
};
use highwater_client::Client;
use highwater_harness::until;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::member::{Seen, join, read};

const TOPIC: &str = "hand-over";
const GROUP: &str = "fifty";
const NODES: usize = 3;
const MEMBERS: usize = 50;
const PARTITIONS: u32 = 50;
/// Total produce rate: one record per partition every 50 ms. Every result therefore includes up to 50 ms of
/// waiting for the next record. A higher rate would saturate the machine and distort the results.
const RECORDS_PER_SECOND: f64 = 1_000.0;
/// Number of times that a member leaves and is replaced.
const LEAVES: usize = 10;
/// Time between changes to the group.
const CALM: Duration = Duration::from_secs(3);
/// Session timeout that the nodes apply to group members. Printed with the results.
const SESSION: Duration = Duration::from_secs(15);

/// Runs both measurements and prints the results.
#[expect(clippy::print_stdout, reason = "prints its results to standard output")]
pub(crate) async fn measure(options: &NodeOptions) -> Result<(), BenchError> {
    let cluster = LocalCluster::start(options, NODES)?;
    let client = Client::connect(cluster.servers())?;
    create_topic(&client, TOPIC, PARTITIONS, NODES).await?;
    let seen = Arc::new(Seen::default());
    let mut members = Vec::new();
    for member in 0..MEMBERS {
        members.push(Some(start(&client, member, &seen)?));
    }
    let shape = LoadShape {
        topic: TOPIC.to_owned(),
        partitions: PARTITIONS,
        value_bytes: 100,
        records_per_second: RECORDS_PER_SECOND,
    };
    let load = SteadyLoad::start(&client, shape)?;
    settle(&seen).await;
    sleep(CALM).await;

    let machine = MachineTime::now()?;
    let (mut given, mut waits, mut others_gaps, mut calm_gaps, mut disturbed) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new(), 0);
    for (leaver, leave) in members.iter_mut().enumerate().take(LEAVES) {
        let theirs = seen.owned_by(leaver);
        let (before, began) = (seen.taken(), Instant::now());
        if let Some(leave) = leave.take() {
            // Ignore errors, because sending fails only if the member's task has already finished.
            let _ = leave.send(());
        }
        sleep(CALM).await;
        settle(&seen).await;
        // `taken` includes the partitions that the leaving member released. Subtract them to count only the
        // partitions taken from the remaining members.
        disturbed += seen.taken() - before - theirs.len() as u64;
        for partition in 0..PARTITIONS {
            if theirs.contains(&partition) {
                given.extend(seen.owned_since(partition).map(|since| since - began));
                waits.extend(first_of_another(&seen, partition, leaver, began));
            } else {
                others_gaps.push(longest_gap(&seen, partition, began, began + CALM));
                calm_gaps.push(longest_gap(&seen, partition, began - CALM, began));
            }
        }
        *leave = Some(start(&client, MEMBERS + leaver, &seen)?);
        sleep(CALM).await;
        settle(&seen).await;
    }
    println!(
        "one of {MEMBERS} leaves, {LEAVES} times, {PARTITIONS} partitions, {RECORDS_PER_SECOND} records/s, machine {:.0}% busy",
        machine.busy_since()? * 100.0
    );
    println!("  others own its partitions after      {}", Quantiles::of(given));
    println!("  others read its partitions after     {}", Quantiles::of(waits));
    println!("  longest gap of other partitions      {}", Quantiles::of(others_gaps));
    println!("  the same without a change            {}", Quantiles::of(calm_gaps));
    println!("  partitions that others had to give up  {disturbed}");
    drop(load.stop().await?);
    kill(&cluster, &client).await
}

/// Kills one of two members by shutting down its runtime, so that it has no chance to leave the group.
#[expect(clippy::print_stdout, reason = "prints its results to standard output")]
async fn kill(cluster: &LocalCluster, client: &Client) -> Result<(), BenchError> {
    let (topic, group) = ("killed", "killed");
    create_topic(client, topic, 10, NODES).await?;
    let seen = Arc::new(Seen::default());
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .map_err(BenchError::io("starting a runtime"))?;
    let (servers, theirs) = (cluster.servers(), Arc::clone(&seen));
    let (_never, leave) = oneshot::channel();
    runtime.spawn(async move {
        let client = Client::connect(servers)?;
        let consumer = join(&client, (group, topic), 0, &theirs)?;
        read(consumer, 0, theirs, leave).await
    });
    let shape =
        LoadShape { topic: topic.to_owned(), partitions: 10, value_bytes: 100, records_per_second: 1000.0 };
    let load = SteadyLoad::start(client, shape)?;
    let consumer = join(client, (group, topic), 1, &seen)?;
    let (_stays, leave) = oneshot::channel();
    tokio::spawn(read(consumer, 1, Arc::clone(&seen), leave));
    let shares = || seen.owned_by(0).len() == 5 && seen.owned_by(1).len() == 5;
    until("both members share", shares).await;
    sleep(CALM).await;
    let orphans = seen.owned_by(0);
    let began = Instant::now();
    runtime.shutdown_background();
    until("the other member reads all partitions", || {
        orphans.iter().all(|partition| first_of_another(&seen, *partition, 0, began).is_some())
    })
    .await;
    let waits = orphans.iter().filter_map(|partition| first_of_another(&seen, *partition, 0, began)).collect();
    println!(
        "a member is killed, session timeout {SESSION:?}: the other one reads its partitions after {}",
        Quantiles::of(waits)
    );
    drop(load.stop().await?);
    Ok(())
}

fn start(client: &Client, member: usize, seen: &Arc<Seen>) -> Result<oneshot::Sender<()>, BenchError> {
    let consumer = join(client, (GROUP, TOPIC), member, seen)?;
    let (sender, leave) = oneshot::channel();
    tokio::spawn(read(consumer, member, Arc::clone(seen), leave));
    Ok(sender)
}

/// Waits until every partition has an owner.
async fn settle(seen: &Seen) {
    until("every partition is owned", || seen.owned() == PARTITIONS as usize).await;
}

/// Returns the time from `since` until a member other than `member` received a batch from the partition.
fn first_of_another(seen: &Seen, partition: u32, member: usize, since: Instant) -> Option<Duration> {
    let arrivals = seen.arrivals(partition);
    let first = arrivals.iter().find(|(at, who)| *at >= since && *who != member);
    first.map(|(at, _)| *at - since)
}

fn longest_gap(seen: &Seen, partition: u32, from: Instant, to: Instant) -> Duration {
    let arrivals = seen.arrivals(partition);
    let within = arrivals.windows(2).filter(|pair| pair[1].0 >= from && pair[0].0 <= to);
    within.map(|pair| pair[1].0 - pair[0].0).max().unwrap_or_default()
}
