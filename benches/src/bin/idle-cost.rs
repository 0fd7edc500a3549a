//! Measures the memory and CPU cost of idle partitions, first right after their creation and again after some
//! writes.
#![expect(clippy::print_stdout, reason = "prints its results to standard output")]

use std::time::Duration;

use bytes::Bytes;
use clap::Parser;
use highwater_benches::{BenchError, LocalCluster, NodeOptions, Usage};
use highwater_client::{Client, ProducerConfig, ProducerRecord, v1};
use highwater_harness::Wait;
use highwater_types::PartitionIndex;
use tokio::time::sleep;

const NODES: usize = 3;
/// Maximum number of partitions per topic. A call that creates a larger topic could time out.
const TOPIC_PARTITIONS_MAX: u32 = 1000;
/// Time limit for the elections in one topic. It only turns a hang into an error.
const ELECTIONS_TIMEOUT: Duration = Duration::from_secs(300);
/// Describing a large topic is work for the nodes, which are busy with elections.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Measures what idle partitions cost.
#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    node: NodeOptions,
    /// The number of partitions, each with three replicas
    #[arg(long, default_value_t = 1000)]
    partitions: u32,
    /// Number of small batches sent to each partition before the second measurement. If 0, the second
    /// measurement is skipped
    #[arg(long, default_value_t = 5000)]
    batches: u32,
    /// How long the nodes are idle before a measurement, in seconds
    #[arg(long, default_value_t = 15)]
    rest: u64,
    /// How long the CPU time is measured, in seconds
    #[arg(long, default_value_t = 20)]
    seconds: u64,
}

#[tokio::main]
async fn main() -> Result<(), BenchError> {
    let arguments = Arguments::parse();
    let cluster = LocalCluster::start(&arguments.node, NODES)?;
    let client = Client::connect(cluster.servers())?;
    let base = usages(&cluster)?;
    println!("                node   own KiB   KiB/partition   CPU %");
    measure(&arguments, &cluster, &base, "no partitions").await?;
    for (name, partitions) in topics(arguments.partitions) {
        let request = v1::CreateTopicRequest {
            name: name.clone(),
            partitions,
            replication_factor: NODES as u32,
            // `durability=memory` speeds up the writes. It does not affect the cost of idle partitions.
            configs: [("durability".to_owned(), "memory".to_owned())].into(),
            ..v1::CreateTopicRequest::default()
        };
        client.admin().create_topic(request).await?;
        wait_for_leaders(&client, &name).await?;
    }
    measure(&arguments, &cluster, &base, "new").await?;
    if arguments.batches > 0 {
        fill_partitions(&arguments, &client).await?;
        measure(&arguments, &cluster, &base, "used").await?;
    }
    Ok(())
}

/// Returns the name and partition count of each topic.
fn topics(partitions: u32) -> Vec<(String, u32)> {
    let rest = |number: u32| partitions.saturating_sub(number * TOPIC_PARTITIONS_MAX);
    let topics = (0..partitions.div_ceil(TOPIC_PARTITIONS_MAX)).map(|number| (number, rest(number)));
    topics.map(|(number, rest)| (format!("idle-{number}"), rest.min(TOPIC_PARTITIONS_MAX))).collect()
}

async fn wait_for_leaders(client: &Client, topic: &str) -> Result<(), BenchError> {
    let wait = Wait::within(ELECTIONS_TIMEOUT, &format!("each partition of {topic} has a leader"))
        .every(POLL_INTERVAL);
    loop {
        let topic = client.admin().describe_topic(topic, false).await?;
        let leaderless = topic.partitions.iter().filter(|partition| partition.leader_node_id.is_none()).count();
        if leaderless == 0 {
            return Ok(());
        }
        let waits_for = format!("{leaderless} have none");
        wait.pause().await.map_err(|source| BenchError::NotDone { source, waits_for })?;
    }
}

/// Writes `arguments.batches` single-record batches to each partition. Sends one batch per partition at a time
/// and waits for the acknowledgements. If all batches were queued at once, some would exceed the delivery
/// timeout.
async fn fill_partitions(arguments: &Arguments, client: &Client) -> Result<(), BenchError> {
    let config = ProducerConfig { batch_bytes: 1, linger: Duration::ZERO, ..ProducerConfig::default() };
    let producer = client.producer(config)?;
    let value = Bytes::from_static(b"x");
    let topics = topics(arguments.partitions);
    for _ in 0..arguments.batches {
        for (topic, partitions) in &topics {
            for partition in (0..*partitions).map(PartitionIndex) {
                let record =
                    ProducerRecord { partition: Some(partition), ..ProducerRecord::value(value.clone()) };
                drop(producer.send(topic, record).await?);
            }
        }
        producer.flush().await?;
    }
    producer.close().await?;
    Ok(())
}

fn usages(cluster: &LocalCluster) -> Result<Vec<Usage>, BenchError> {
    cluster.ids().map(|node| cluster.usage(node)?.ok_or(BenchError::Gone)).collect()
}

/// Measures the nodes and prints one line for each.
async fn measure(
    arguments: &Arguments,
    cluster: &LocalCluster,
    base: &[Usage],
    when: &str,
) -> Result<(), BenchError> {
    sleep(Duration::from_secs(arguments.rest)).await;
    let before = usages(cluster)?;
    sleep(Duration::from_secs(arguments.seconds)).await;
    for (((node, base), before), after) in cluster.ids().zip(base).zip(before).zip(usages(cluster)?) {
        let cpu = after.cpu.saturating_sub(before.cpu).as_secs_f64() / arguments.seconds.max(1) as f64;
        let more = after.anonymous_bytes.saturating_sub(base.anonymous_bytes);
        println!(
            "{when:<14}  {node:>4}  {:>8}  {:>14.1}  {:>6.1}",
            after.anonymous_bytes >> 10,
            more as f64 / 1024.0 / f64::from(arguments.partitions.max(1)),
            cpu * 100.0
        );
    }
    Ok(())
}
