//! Tests a node with thousands of topics: creates them, restarts the node, and deletes them.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use futures_util::{TryStreamExt as _, stream};
use highwater_client::{Client, ConsumerConfig, ProducerConfig, ProducerRecord, StartPosition};
use highwater_harness::Wait;
use highwater_types::PartitionIndex;

use super::{check, check_exit};
use crate::TestError;
use crate::command::run;
use crate::node::Node;
use crate::topics;

/// Maximum number of concurrent calls.
const CONCURRENCY: usize = 16;
/// Number of records per topic.
const RECORDS: u64 = 3;

/// Measurements from a run. The test prints them without checking them, because they depend on the machine.
#[derive(Debug, Default, Clone, Copy)]
pub struct Cost {
    /// Time to create all topics.
    pub created_in: Duration,
    /// Time to write records to all topics.
    pub written_in: Duration,
    /// Startup time after a kill, until the node responds.
    pub recovered_in: Duration,
    /// Startup time after a graceful stop, until the node responds.
    pub started_in: Duration,
    /// Time to stop the node.
    pub stopped_in: Duration,
    /// Resident memory of the idle node after a restart.
    pub idle_rss_kib: u64,
    /// CPU usage of the idle node after a restart, in thousandths of a core.
    pub idle_cpu_permille: u64,
    /// Time to delete all topics and their data.
    pub deleted_in: Duration,
    /// Size of the data directory with all topics.
    pub disk_kib: u64,
}

fn name(number: u32) -> String {
    format!("topic-{number:05}")
}

async fn for_all<F, Fut>(count: u32, call: F) -> Result<Duration, TestError>
where
    F: Fn(u32) -> Fut,
    Fut: Future<Output = Result<(), TestError>>,
{
    let started = Instant::now();
    stream::iter((0..count).map(Ok)).try_for_each_concurrent(CONCURRENCY, call).await?;
    Ok(started.elapsed())
}

/// Returns the number of topic directories, excluding the directory of the cluster metadata.
fn topic_directories(node: &Node) -> Result<usize, TestError> {
    let entries = fs::read_dir(node.data().join("topics")).map_err(TestError::io("listing the topics"))?;
    Ok(entries.flatten().filter(|entry| entry.file_name() != "metadata").count())
}

/// Creates `count` topics, then restarts the node after a kill and after a graceful stop. Measures the idle
/// node for the duration of `idle`, then deletes the topics. Records must survive the restarts, and deleted
/// topics must leave no data behind.
///
/// # Errors
/// Returns an error if a promise is broken.
pub async fn created_restarted_and_deleted(
    directory: &Path,
    count: u32,
    idle: Duration,
) -> Result<Cost, TestError> {
    let mut cost = Cost::default();
    let mut node = Node::new(directory.join("node"))?;
    let client = node.start().await?;
    let configs = [("file.delete.delay.ms", "0")];
    cost.created_in = for_all(count, |number| create(&client, number, &configs)).await?;
    cost.written_in = write_all(&client, count).await?;
    cost.disk_kib = disk_kib(node.data())?;

    node.kill()?;
    node.inspect()?;
    let started = Instant::now();
    let client = node.start().await?;
    cost.recovered_in = started.elapsed();
    for_all(count, |number| read_back(&client, number)).await?;

    let stopping = Instant::now();
    check_exit(node.stop().await?, 0, &node.log_tail())?;
    cost.stopped_in = stopping.elapsed();
    node.inspect()?;
    let started = Instant::now();
    let client = node.start().await?;
    cost.started_in = started.elapsed();
    let before = cpu_ticks(node.process_id()?)?;
    tokio::time::sleep(idle).await;
    let ticks = cpu_ticks(node.process_id()?)? - before;
    cost.idle_cpu_permille = ticks * 10 * 1000 / u64::try_from(idle.as_millis()).unwrap_or(u64::MAX).max(1);
    cost.idle_rss_kib = rss_kib(node.process_id()?)?;
    for_all(count, |number| read_back(&client, number)).await?;

    let deleting = Instant::now();
    for_all(count, |number| delete(&client, number)).await?;
    check(client.admin().list_topics("", false).await?.is_empty(), || "a deleted topic is listed".to_owned())?;
    let wait = Wait::new("the data of deleted topics is gone");
    while topic_directories(&node)? > 0 {
        wait.pause().await?;
    }
    cost.deleted_in = deleting.elapsed();
    check_exit(node.stop().await?, 0, &node.log_tail())?;
    node.inspect()?;
    let client = node.start().await?;
    check(client.admin().list_topics("", false).await?.is_empty(), || "a deleted topic came back".to_owned())?;
    check_exit(node.stop().await?, 0, &node.log_tail())?;
    Ok(cost)
}

/// Runs a node whose limit on open files is lower than its number of topics. The node must still write and read
/// all topics, take checkpoints and restart.
///
/// # Errors
/// Returns an error if a promise is broken.
pub async fn with_few_open_files(directory: &Path, count: u32, files: u32) -> Result<(), TestError> {
    let mut node = Node::new(directory.join("node"))?;
    node.set_wrapper(["sh", "-c", &format!("ulimit -n {files} && exec \"$0\" \"$@\"")]);
    let client = node.start().await?;
    for_all(count, |number| create(&client, number, &[])).await?;
    write_all(&client, count).await?;
    let another = Client::connect([node.address()])?;
    for_all(count, |number| read_back(&another, number)).await?;
    check_exit(node.stop().await?, 0, &node.log_tail())?;
    node.inspect()?;
    let client = node.start().await?;
    for_all(count, |number| read_back(&client, number)).await?;
    check_exit(node.stop().await?, 0, &node.log_tail())
}

async fn create(client: &Client, number: u32, configs: &[(&str, &str)]) -> Result<(), TestError> {
    topics::create(client, &name(number), 1, configs).await
}

async fn delete(client: &Client, number: u32) -> Result<(), TestError> {
    topics::delete(client, &name(number)).await
}

async fn write_all(client: &Client, count: u32) -> Result<Duration, TestError> {
    let started = Instant::now();
    let producer = client.producer(ProducerConfig::default())?;
    for record in 0..RECORDS {
        for number in 0..count {
            producer.send(&name(number), ProducerRecord::value(format!("{number} {record}"))).await?;
        }
    }
    producer.flush().await?;
    Ok(started.elapsed())
}

async fn read_back(client: &Client, number: u32) -> Result<(), TestError> {
    let config = ConsumerConfig::starting_at(StartPosition::Earliest);
    let mut consumer = client.consumer(&name(number), &[PartitionIndex(0)], config).await?;
    let mut next = 0;
    while next < RECORDS {
        let batch = tokio::time::timeout(highwater_harness::PATIENCE, consumer.next_batch()).await;
        let batch =
            batch.map_err(|_| TestError::Broken(format!("{} has only {next} records", name(number))))??;
        for record in batch.into_iter().flat_map(|batch| batch.records) {
            let value = format!("{number} {next}");
            let is_as_sent = record.value.as_deref() == Some(value.as_bytes());
            check(is_as_sent, || format!("{} at {next} is {:?}", name(number), record.value))?;
            next += 1;
        }
    }
    Ok(())
}

fn disk_kib(data: &Path) -> Result<u64, TestError> {
    let printed = run(Command::new("du").args(["-s", "-k"]).arg(data))?;
    Ok(printed.split_whitespace().next().and_then(|word| word.parse().ok()).unwrap_or(0))
}

/// Returns the CPU time of a process in ticks of 10 ms.
fn cpu_ticks(process: u32) -> Result<u64, TestError> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).map_err(TestError::io("reading /proc"))?;
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    let field =
        |index| after_name.split_whitespace().nth(index).and_then(|word: &str| word.parse::<u64>().ok());
    Ok(field(11).unwrap_or(0) + field(12).unwrap_or(0))
}

fn rss_kib(process: u32) -> Result<u64, TestError> {
    let status =
        fs::read_to_string(format!("/proc/{process}/status")).map_err(TestError::io("reading /proc"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap_or_default();
    Ok(line.split_whitespace().next().and_then(|word| word.parse().ok()).unwrap_or(0))
}
