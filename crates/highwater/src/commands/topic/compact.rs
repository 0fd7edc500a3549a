//! `highwater topic compact`: compacts a topic now, and waits until every running node has erased the superseded records.

use std::collections::BTreeSet;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{bytes, counted, print_json, print_text, say};
use highwater_client::{Client, PartitionIndex, v1};
use serde_json::json;

use crate::wait::{PollResult, Wait, WaitArgs};

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "echo ada | highwater produce users --tombstones          # deletes the key",
    "highwater topic compact users                            # erases its values from the disks",
))]
pub(crate) struct CompactArgs {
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
    let mut goals = Vec::new();
    for index in before.partitions.iter().map(|partition| PartitionIndex(partition.partition)) {
        goals.push((
            index,
            wait.until(async || Ok(PollResult::Done(admin.compact_partition(name, index).await?))).await?,
        ));
    }
    let ends = before.partitions.iter().map(|partition| partition.offsets.unwrap_or_default().high_watermark);
    let young: u64 = ends.zip(&goals).map(|(end, (_, below))| u64::try_from(end - below.0).unwrap_or(0)).sum();
    if young > 0 {
        say(&format!(
            "warning: min.compaction.lag.ms or an open transaction protects {}; the older values of their keys stay",
            counted(young, "record")
        ));
    }
    let (mut done, mut absent, is_waiting) = (0, BTreeSet::new(), args.wait.is_wanted());
    let poll = async || {
        while let Some(&(index, below)) = goals.get(done).filter(|_| is_waiting) {
            let replicas = admin.describe_compaction(name, index).await?.replicas;
            if let Some(busy) =
                replicas.iter().find(|replica| replica.is_reachable && replica.erased_below_offset < below.0)
            {
                let state = activity(busy, below.0);
                return Ok(PollResult::Pending(format!(
                    "{done} of {} done; {name}-{index}: {state}",
                    counted(goals.len() as u64, "partition")
                )));
            }
            absent
                .extend(replicas.iter().filter(|replica| !replica.is_reachable).map(|replica| replica.node_id));
            done += 1;
        }
        Ok(PollResult::Done(admin.describe_topic(name, true).await?))
    };
    let after = wait.until(poll).await?;
    for node in &absent {
        say(&format!("warning: node {node} is not reachable; it erases its copies when it returns"));
    }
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

fn activity(replica: &v1::ReplicaCompaction, below: i64) -> String {
    let v1::ReplicaCompaction { node_id, pass_percent, failure, .. } = replica;
    match pass_percent {
        1.. => format!("node {node_id} is at {pass_percent}% of its pass"),
        0 if !failure.is_empty() => format!("node {node_id} has failed, and will try again: {failure}"),
        0 if replica.clean_below_offset >= below => format!("node {node_id} erases its old files"),
        0 => format!("node {node_id} has not begun"),
    }
}
