//! Measures a group with one member per partition, a thousand by default. First, measures how long it takes
//! until all members have joined. Then kills the group's coordinator, and measures the time until an offset
//! commit succeeds and the number of partitions that members lose.

use std::sync::Arc;
use std::time::Duration;

use highwater_benches::{BenchError, LocalCluster, NodeOptions, create_topic};
use highwater_client::{Client, GroupState, OffsetCommit, TopicPartition};
use highwater_harness::Wait;
use highwater_types::{Offset, PartitionIndex};
use tokio::time::{Instant, sleep};

use crate::member::{MEMBERS_PER_CLIENT, Seen, join};

const TOPIC: &str = "crowd";
const GROUP: &str = "crowd";
const NODES: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long the members are observed after the coordinator is killed.
const WATCH_TIME: Duration = Duration::from_secs(20);

/// Runs the measurement and prints the results. `crowd` is both the number of members and the number of
/// partitions.
#[expect(clippy::print_stdout, reason = "prints its results to standard output")]
pub(crate) async fn measure(options: &NodeOptions, crowd: u32) -> Result<(), BenchError> {
    let mut cluster = LocalCluster::start(options, NODES)?;
    let client = Client::connect(cluster.servers())?;
    create_topic(&client, TOPIC, crowd, NODES).await?;
    // The first commit creates the internal topic for groups. Make one now, so that topic creation is not
    // measured.
    client.admin().commit_offsets("first", &[at(0)]).await?;
    let seen = Arc::new(Seen::default());
    let began = Instant::now();
    let mut members = Vec::new();
    for number in 0..crowd {
        if (number as usize).is_multiple_of(MEMBERS_PER_CLIENT) {
            members.push((Client::connect(cluster.servers())?, Vec::new()));
        }
        if let Some((client, members)) = members.last_mut() {
            members.push(join(client, (GROUP, TOPIC), number as usize, &seen)?);
        }
    }
    let stable = until_stable(&client, crowd).await?;
    println!("{crowd} members join a group of {crowd} partitions: stable after {:.1?}", stable - began);
    while seen.owned() < crowd as usize {
        sleep(Duration::from_millis(10)).await;
    }
    println!("  every member has its partition                         {:.1?}", began.elapsed());

    let described = client.admin().describe_group(GROUP, false).await?;
    let coordinator = usize::try_from(described.coordinator.0).unwrap_or(1);
    let (committer, own) = members
        .iter()
        .flat_map(|(_, members)| members)
        .find_map(|member| Some((member.committer(), member.assignment().into_iter().next()?)))
        .ok_or(BenchError::Gone)?;
    let taken = seen.taken();
    cluster.kill(coordinator)?;
    let killed = Instant::now();
    let mut attempts = 0;
    loop {
        attempts += 1;
        let commit = OffsetCommit::new(own.clone(), Offset::ZERO);
        match committer.commit(&[commit]).await {
            Ok(()) => break,
            Err(error) if error.is_retriable() && killed.elapsed() < TIMEOUT => {}
            Err(error) => return Err(error.into()),
        }
    }
    println!(
        "  first commit after the coordinator was killed ({attempts} attempts)   {:.1?}",
        killed.elapsed()
    );
    sleep(WATCH_TIME).await;
    println!(
        "  partitions that members lost within {WATCH_TIME:?} of that   {
}",
        seen.taken() - taken
    );
    Ok(())
}

fn at(partition: u32) -> OffsetCommit {
    OffsetCommit::new(TopicPartition::new(TOPIC, PartitionIndex(partition)), Offset::ZERO)
}

async fn until_stable(client: &Client, crowd: u32) -> Result<Instant, BenchError> {
    let wait = Wait::within(TIMEOUT, &format!("a group of {crowd} is stable"));
    loop {
        let listed = client.admin().list_groups(GROUP).await?;
        let is_stable = |group: &highwater_client::GroupSummary| {
            group.members == crowd && group.state == GroupState::Stable
        };
        if listed.groups.iter().any(is_stable) {
            return Ok(Instant::now());
        }
        wait.pause()
            .await
            .map_err(|source| BenchError::NotDone { source, waits_for: format!("{:?}", listed.groups) })?;
    }
}
