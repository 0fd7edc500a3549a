//! `highwater topic`: creates, lists, describes, changes and deletes topics.

mod add_partitions;
mod alter;

mod compact;
mod create;
mod delete;
mod delete_records;
mod describe;
mod erase;
mod list;
mod remaining_copies;
mod undelete;

use clap::Subcommand;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{counted, say};
use highwater_client::{Client, v1};
use highwater_types::topic_config::KEYED;

use super::backup::restore;

#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create a topic
    Create(create::CreateArgs),
    /// List topics
    List(list::ListArgs),
    /// Show a topic's partitions, offsets and configs
    #[command(after_help = examples!("highwater topic describe orders"))]
    Describe {
        /// Name of the topic
        name: String,
    },
    /// Change a topic's configs
    Alter(alter::AlterArgs),
    /// Increase the number of partitions. Afterwards, new records may go to a different partition than earlier
    /// records with the same key
    #[command(after_help = examples!("highwater topic add-partitions orders --total 12"))]
    AddPartitions {
        /// Name of the topic
        name: String,
        /// New total number of partitions
        #[arg(long, alias = "partitions", value_name = "N")]
        total: u32,
    },
    /// Compact a topic now, and erase superseded and deleted values from all files
    Compact(compact::CompactArgs),
    /// Erase keys from all files of a keyed or compacted topic, and name the copies that remain
    Erase(erase::EraseArgs),
    /// Permanently delete the oldest records
    DeleteRecords(delete_records::DeleteRecordsArgs),
    /// Delete topics and all their records. On a terminal, shows what they contain and asks
    #[command(after_help = examples!(
        "highwater topic delete orders",
        "highwater topic delete test-1 test-2 --yes               # in a script",
    ))]
    Delete(delete::DeleteArgs),
    /// Bring a deleted topic back, with its records and the offsets of its consumer groups
    Undelete(undelete::UndeleteArgs),
    /// Bring back a topic from a backup, also a deleted one
    Restore(restore::TopicArgs),
}

pub async fn run(command: TopicCommand, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    match command {
        TopicCommand::Create(args) => create::run(args, client, format).await,
        TopicCommand::List(args) => list::run(args, client, format).await,
        TopicCommand::Describe { name } => describe::run(&name, client, format).await,
        TopicCommand::Alter(args) => alter::run(args, client, format).await,
        TopicCommand::AddPartitions { name, total } => add_partitions::run(name, total, client, format).await,
        TopicCommand::Compact(args) => compact::run(args, client, format).await,
        TopicCommand::Erase(args) => erase::run(args, client, format).await,
        TopicCommand::DeleteRecords(args) => delete_records::run(args, client, format).await,
        TopicCommand::Delete(args) => delete::run(args, client, format).await,
        TopicCommand::Undelete(args) => undelete::run(args, client, format).await,
        TopicCommand::Restore(args) => restore::topic(args, client, format).await,
    }
}

/// If any of the new partitions have no leader yet, returns a note about them. Otherwise, returns an empty
/// string.
fn pending_note(partitions: u32) -> String {
    match partitions {
        0 => String::new(),
        partitions => format!(
            "waiting for the leaders of {}: `highwater cluster status` shows what is missing\n",
            counted(partitions.into(), "partition")
        ),
    }
}

pub(crate) fn is_keyed(topic: &v1::TopicDescription) -> bool {
    topic.configs.iter().any(|config| config.name == KEYED.name && config.value == "true")
}

fn is_compacted(topic: &v1::TopicDescription) -> bool {
    topic.configs.iter().any(|config| config.name == "cleanup.policy" && config.value.contains("compact"))
}

fn warn_of_expiring_keys(configs: &[(String, String)]) {
    let has_both = |policy: &str| policy.contains("compact") && policy.contains("delete");
    if configs.iter().any(|(name, value)| name == "cleanup.policy" && has_both(value)) {
        say(
            "warning: with cleanup.policy=compact,delete, retention also deletes the newest record of a key; to keep \
             every key, as Connect and schema registries need, set cleanup.policy=compact",
        );
    }
}

pub(crate) fn warn_of_two_replicas(topic: &str, replication_factor: u32) {
    if replication_factor == 2 {
        say(&format!("warning: topic {topic}: {}", highwater_types::topic_config::TWO_REPLICAS_WARNING));
    }
}
