//! Topic used by a run: either an existing one, or a temporary one that is deleted afterwards.

use clap::{Args, ValueEnum};
use highwater_client::{Client, v1};
use highwater_types::{PartitionIndex, Random as _, SystemRandom};

use crate::error::CliError;
use crate::output::say;

#[derive(Debug, Args)]
pub(super) struct TopicArgs {
    /// Use this existing topic. The topic and the new records in it are kept [default: create a topic and
    /// delete it afterwards]
    #[arg(long, value_name = "NAME", conflicts_with_all = ["partitions", "replication_factor", "durability"])]
    topic: Option<String>,
    /// Number of partitions in the temporary topic [default: the cluster's default]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    partitions: Option<u32>,
    /// Number of replicas of each partition [default: the cluster's default]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    replication_factor: Option<u32>,
    /// When records are acknowledged: once a majority of replicas has them on disk (fsync) or in memory
    #[arg(long, value_enum, default_value_t = Durability::Fsync)]
    durability: Durability,
}

/// Values of the topic setting `durability`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Durability {
    Fsync,
    Memory,
}

#[derive(Debug, Clone)]
pub(super) struct BenchTopic {
    pub(super) name: String,
    pub(super) partitions: u32,
    pub(super) replication_factor: u32,
    /// Whether the topic is deleted after the run.
    pub(super) is_temporary: bool,
}

impl BenchTopic {
    /// Creates the temporary topic, or looks up the existing one.
    pub(super) async fn prepare(args: &TopicArgs, client: &Client) -> Result<Self, CliError> {
        if let Some(name) = &args.topic {
            let described = client.admin().describe_topic(name, false).await?;
            return Ok(Self {
                name: name.clone(),
                partitions: u32::try_from(described.partitions.len()).unwrap_or(u32::MAX),
                replication_factor: described.replication_factor,
                is_temporary: false,
            });
        }
        let name = format!("highwater-bench-{:08x}", SystemRandom.next_u64() >> 32);
        let durability = args.durability.to_possible_value().map(|value| value.get_name().to_owned());
        let request = v1::CreateTopicRequest {
            name: name.clone(),
            partitions: args.partitions.unwrap_or(0),
            replication_factor: args.replication_factor.unwrap_or(0),
            configs: durability.map(|durability| ("durability".to_owned(), durability)).into_iter().collect(),
            validate_only: false,
        };
        let created = client.admin().create_topic(request).await?;
        let v1::CreateTopicResponse { partitions, replication_factor, .. } = created;
        Ok(Self { name, partitions, replication_factor, is_temporary: true })
    }

    pub(super) fn partitions(&self) -> Vec<PartitionIndex> {
        (0..self.partitions).map(PartitionIndex).collect()
    }

    pub(super) async fn clean_up(&self, client: &Client) {
        if !self.is_temporary {
            return;
        }
        let request = v1::DeleteTopicRequest { topic: self.name.clone(), topic_id: String::new() };
        if let Err(error) = client.admin().delete_topic(request).await {
            // The results are valid even if the topic cannot be deleted.
            say(&format!(
                "topic {0} was not deleted ({error}); delete it with `highwater topic delete {0}`",
                self.name
            ));
        }
    }
}
