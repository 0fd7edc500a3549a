//! Measures the latency of offset commits that are sent to one coordinator at a constant rate, while
//! producers keep the machine at 50% CPU load.

use std::sync::Arc;
use std::time::Duration;

use highwater_benches::{
    BenchError, LoadShape, LocalCluster, MachineTime, NodeOptions, Quantiles, SteadyLoad, create_topic,
};
use highwater_client::{Client, OffsetCommit, OffsetCommitter, TopicPartition};
use highwater_harness::until;
use highwater_types::{Offset, PartitionIndex};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::member::{MEMBERS_PER_CLIENT, Seen, join, read};

const LOAD: &str = "load";
const TOPIC: &str = "commits";
const GROUP: &str = "commits";
const NODES: usize = 3;
const LOAD_PARTITIONS: u32 = 3;
/// Initial produce rate, which is then adjusted to reach the target CPU load.
const LOAD_RECORDS_PER_SECOND: f64 = 5_000.0;
const MEASURED_FOR: Duration = Duration::from_secs(20);
/// Number of members. Each has one partition and an equal share of the commits.
const MEMBERS: u32 = 200;

/// Measures the latency of commits. `per_second` is the total number of commits per second, across all
/// members.
#[expect(clippy::print_stdout, reason = "prints its results to standard output")]
pub(crate) async fn measure(options: &NodeOptions, per_second: u32) -> Result<(), BenchError> {
    let cluster = LocalCluster::start(options, NODES)?;
    let client = Client::connect(cluster.servers())?;
    create_topic(&client, LOAD, LOAD_PARTITIONS, NODES).await?;
    create_topic(&client, TOPIC, MEMBERS, NODES).await?;

    let seen = Arc::new(Seen::default());
    let (mut committers, mut stay) = (Vec::new(), Vec::new());
    let mut theirs = Client::connect(cluster.servers())?;
    for member in 0..MEMBERS as usize {
        if member > 0 && member.is_multiple_of(MEMBERS_PER_CLIENT) {
            theirs = Client::connect(cluster.servers())?;
        }
        let consumer = join(&theirs, (GROUP, TOPIC), member, &seen)?;
        committers.push(consumer.committer());
        let (stays, leave) = oneshot::channel();
        stay.push(stays);
        tokio::spawn(read(consumer, member, Arc::clone(&seen), leave));
    }
    until("each member owns a partition", || {
        (0..MEMBERS as usize).all(|member| seen.owned_by(member).len() == 1)
    })
    .await;

    let shape = LoadShape {
        topic: LOAD.to_owned(),
        partitions: LOAD_PARTITIONS,
        value_bytes: 1024,
        records_per_second: LOAD_RECORDS_PER_SECOND,
    };
    let shape = SteadyLoad::with_cpu_load(&client, shape, 0.5).await?;
    let load_rate = shape.records_per_second;
    let load = SteadyLoad::start(&client, shape)?;
    let (began, machine) = (Instant::now(), MachineTime::now()?);
    let (apart, mut first) = (Duration::from_secs(1) / per_second.max(1), began);
    let mut tasks = JoinSet::new();
    for (member, committer) in committers.into_iter().enumerate() {
        let own = seen.owned_by(member)[0];
        let partition = TopicPartition::new(TOPIC, PartitionIndex(own));
        tasks.spawn(commit(committer, partition, first, apart * MEMBERS));
        first += apart;
    }
    let mut all = Vec::new();
    while let Some(times) = tasks.join_next().await {
        all.extend(times.map_err(|_| BenchError::Gone)??);
    }
    let (rate, busy) = (all.len() as f64 / began.elapsed().as_secs_f64(), machine.busy_since()?);
    let probes = load.stop().await?;
    println!(
        "commits at {per_second} a second beside {load_rate:.0} records/s of 1 KiB, which take half of the machine"
    );
    println!("  committed a second                   {rate:.0}");
    println!("  from its time to its answer          {}", Quantiles::of(all));
    println!("  producers meanwhile                  {}", probes.latencies(began, Instant::now()));
    println!("  the machine meanwhile                {:.0}% busy", busy * 100.0);
    Ok(())
}

/// Commits offsets at intervals of `every`, starting at `first`, and returns the latencies. Latency is measured
/// from the scheduled time, so it includes delays caused by earlier slow commits.
async fn commit(
    committer: OffsetCommitter,
    partition: TopicPartition,
    first: Instant,
    every: Duration,
) -> Result<Vec<Duration>, BenchError> {
    let mut ticks = interval_at(first, every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let mut times = Vec::new();
    while first.elapsed() < MEASURED_FOR {
        let due = ticks.tick().await;
        let offset = Offset(i64::try_from(times.len()).unwrap_or(i64::MAX));
        committer.commit(&[OffsetCommit::new(partition.clone(), offset)]).await?;
        times.push(due.elapsed());
    }
    Ok(times)
}
