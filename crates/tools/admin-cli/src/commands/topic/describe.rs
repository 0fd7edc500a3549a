//! `highwater topic describe`: shows a topic's partitions and configs, with the source of each config value.

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{Screen, bytes, escaped, print_json, print_text, say, warn_of_held_back};
use highwater_client::{Client, ClientError, PartitionIndex, v1};
use serde::Serialize;
use serde_json::{Value, json};

use crate::views::{PartitionView, config_table, configs_json, partition_table};

pub(super) async fn run(name: &str, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let topic = client.admin().describe_topic(name, true).await?;
    let partitions: Vec<PartitionView> = topic.partitions.iter().cloned().map(PartitionView::from).collect();
    let compaction = Compaction::of(&topic, client).await.transpose().unwrap_or_else(|error| {
        say(&format!("warning: the state of compaction is unknown: {error}"));
        None
    });
    warn_of_held_back(topic.partitions.iter().filter_map(|partition| Some(partition.offsets?.held_back)).sum());
    match format {
        OutputFormat::Json => print_json(&topic_json(&topic, &partitions, compaction.as_ref())),
        OutputFormat::Table => print_text(
            &(topic_text(&topic, &partitions, &Screen::stdout())
                + &compaction.as_ref().map(Compaction::render).unwrap_or_default()),
        ),
    }
}

fn topic_json(
    topic: &v1::TopicDescription,
    partitions: &[PartitionView],
    compaction: Option<&Compaction>,
) -> Value {
    json!({
        "name": topic.name,
        "topic_id": topic.topic_id,
        "replication_factor": topic.replication_factor,
        "internal": topic.internal,
        "partitions": partitions,
        "configs": configs_json(&topic.configs),
        "compaction": compaction,
    })
}

fn topic_text(topic: &v1::TopicDescription, partitions: &[PartitionView], screen: &Screen) -> String {
    format!(
        "topic              {}\nid                 {}\nreplication factor {}\n\n{}\n{}",
        topic.name,
        topic.topic_id,
        topic.replication_factor,
        partition_table(partitions).render_on(screen),
        config_table("CONFIG", &topic.configs).render_on(screen),
    )
}

/// What the next passes over all partitions have to do.
#[derive(Serialize)]
struct Compaction {
    dirty_bytes: u64,
    reclaimable_bytes: Option<u64>,
    failures: Vec<String>,
}

impl Compaction {
    /// Returns `None` unless the topic is compacted.
    async fn of(topic: &v1::TopicDescription, client: &Client) -> Option<Result<Self, ClientError>> {
        if !super::is_compacted(topic) {
            return None;
        }
        let mut sum = Self { dirty_bytes: 0, reclaimable_bytes: Some(0), failures: Vec::new() };
        for index in topic.partitions.iter().map(|partition| PartitionIndex(partition.partition)) {
            let one = match client.admin().describe_compaction(&topic.name, index).await {
                Ok(one) => one,
                Err(error) => return Some(Err(error)),
            };
            sum.dirty_bytes += one.dirty_bytes;
            sum.reclaimable_bytes =
                sum.reclaimable_bytes.zip(one.reclaimable_bytes).map(|(sum, more)| sum + more);
            let failed = one.replicas.iter().filter(|replica| !replica.failure.is_empty());
            sum.failures.extend(
                failed.map(|replica| {
                    format!("partition {index} on node {}: {}", replica.node_id, replica.failure)
                }),
            );
        }
        Some(Ok(sum))
    }

    fn render(&self) -> String {
        let freed = self
            .reclaimable_bytes
            .map_or("up to as much".to_owned(), |freed| format!("about {}", bytes(freed)));
        let failures: String =
            self.failures.iter().map(|failure| format!("failed: {}\n", escaped(failure))).collect();
        match self.dirty_bytes {
            0 => format!("\nall records are compacted\n{failures}"),
            dirty => format!(
                "\n{} not compacted yet; `highwater topic compact` would free {freed}\n{failures}",
                bytes(dirty)
            ),
        }
    }
}
