//! `highwater topic compact`: compacts a topic now, and waits until every running node has erased the superseded records.

use std::collections::BTreeSet;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{bytes, counted, print_json, print_text};
use highwater_client::{Admin, Client, Offset, PartitionIndex, v1};
use serde_json::json;

use super::remaining_copies::{self, RemainingCopy};
use crate::wait::{PollResult, Wait, WaitArgs};

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater topic compact users                            # erases all superseded values",
    "highwater topic erase users ada                          # also deletes a key first",
))]
pub struct CompactArgs {
    /// Name of the topic
    name: String,
    #[command(flatten)]
    wait: WaitArgs,
}

pub(super) async fn run(args: CompactArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let (admin, name) = (client.admin(), &args.name);
    let hint = "run the command again to wait for the rest".to_owned();
    let wait = Wait::new(&args.wait, format!("topic {name} is not compacted"), hint);
    let before = wait.call(async { Ok(admin.describe_topic(name, true).await?) }).await?;
    let compaction = Compaction::start(&admin, &before, &wait).await?;
    let (young, is_waiting) = (compaction.protected_records, args.wait.is_wanted());
    RemainingCopy::protected(young).iter().for_each(RemainingCopy::say);
    let mut absent = BTreeSet::new();
    if is_waiting {
        absent = compaction.until_erased(&admin, &wait).await?;
        let copies =
            wait.call(async { Ok(remaining_copies::elsewhere(&admin, &before, &absent).await) }).await?;
        copies.iter().for_each(RemainingCopy::say);
    }
    let after = wait.until(async || Ok(PollResult::Done(admin.describe_topic(name, true).await?))).await?;
    let [before, after] = [before, after].map(|topic| {
        topic.partitions.iter().filter_map(|partition| Some(partition.offsets?.size_bytes)).sum::<u64>()
    });
    match format {
        OutputFormat::Json => print_json(&json!({
            "name": name,
            "is_erased": is_waiting && absent.is_empty() && young == 0,
            "size_bytes_before": before,
            "size_bytes": after,
            "protected_records": young,
            "unreachable_node_ids": absent,
        })),
        OutputFormat::Table if is_waiting => {
            print_text(&format!("compacted {name} from {} to {}\n", bytes(before), bytes(after)))
        }
        OutputFormat::Table => print_text(&format!("started to compact {name}\n")),
    }
}

/// A compaction or an erasure that the leaders of some partitions have ordered.
pub(super) struct Compaction {
    name: String,
    goals: Vec<(PartitionIndex, Offset)>,
    erased_below: fn(&v1::ReplicaCompaction) -> i64,
    /// How many offsets of the described topic it does not reach.
    pub(super) protected_records: u64,
}

impl Compaction {
    pub(super) async fn start(
        admin: &Admin,
        topic: &v1::TopicDescription,
        wait: &Wait,
    ) -> Result<Self, CliError> {
        let (name, mut goals, mut protected_records) = (topic.name.clone(), Vec::new(), 0);
        for partition in &topic.partitions {
            let index = PartitionIndex(partition.partition);
            let below =
                wait.until(async || Ok(PollResult::Done(admin.compact_partition(&name, index).await?))).await?;
            let end = partition.offsets.unwrap_or_default().high_watermark;
            protected_records += u64::try_from(end - below.0).unwrap_or(0);
            goals.push((index, below));
        }
        Ok(Self { name, goals, erased_below: |replica| replica.erased_below_offset, protected_records })
    }

    /// Stands for the erasure of keys from a keyed topic. `goals` has the offsets after their tombstones.
    pub(super) fn of_erased_keys(name: &str, goals: Vec<(PartitionIndex, Offset)>) -> Self {
        let erased_below = |replica: &v1::ReplicaCompaction| replica.keys_erased_below_offset;
        Self { name: name.to_owned(), goals, erased_below, protected_records: 0 }
    }

    /// Waits for the reachable replicas, and returns the nodes of the others.
    pub(super) async fn until_erased(&self, admin: &Admin, wait: &Wait) -> Result<BTreeSet<u64>, CliError> {
        let Self { name, goals, erased_below, .. } = self;
        let (mut done, mut absent) = (0_usize, BTreeSet::new());
        let poll = async || {
            while let Some(&(index, below)) = goals.get(done) {
                let replicas = admin.describe_compaction(name, index).await?.replicas;
                if let Some(busy) =
                    replicas.iter().find(|replica| replica.is_reachable && erased_below(replica) < below.0)
                {
                    let state = activity(busy, below.0);
                    return Ok(PollResult::Pending(format!(
                        "{done} of {} done; {name}-{index}: {state}",
                        counted(goals.len() as u64, "partition")
                    )));
                }
                absent.extend(
                    replicas.iter().filter(|replica| !replica.is_reachable).map(|replica| replica.node_id),
                );
                done += 1;
            }
            Ok(PollResult::Done(()))
        };
        wait.until(poll).await?;
        Ok(absent)
    }
}

fn activity(replica: &v1::ReplicaCompaction, below: i64) -> String {
    let v1::ReplicaCompaction { node_id, pass_percent, failure, .. } = replica;
    match pass_percent {
        1.. => format!("node {node_id} is at {pass_percent}% of its pass"),
        0 if !failure.is_empty() => format!("node {node_id} has failed, and will try again: {failure}"),
        0 if replica.clean_below_offset >= below => format!("node {node_id} erases its old files"),
        0 => format!("waiting for node {node_id}, or for the bucket if the topic is tiered"),
    }
}
