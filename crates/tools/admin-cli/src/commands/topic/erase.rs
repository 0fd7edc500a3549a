//! `highwater topic erase`: deletes keys in whichever partitions they are, and erases their values from the disks.
//!
//! A compacted topic gets tombstones, and is compacted. Aborted records need no tombstone, because that removes all of
//! them. Any other keyed topic loses only the records of these keys.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use futures_util::{StreamExt as _, stream};
use highwater_cli::args::OutputFormat;
use highwater_cli::commands::delete_keys::{KeyArgs, Keys, delete_keys};
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{counted, print_json, print_text, say};
use highwater_client::{Admin, Client, ClientError, Offset, PartitionIndex, v1};
use highwater_diagnosis::{ClusterStatus, FindingKind};
use highwater_types::time_text::parse_duration;
use serde_json::json;
use tokio::time::timeout;

use super::compact::Compaction;
use super::remaining_copies::{self, RemainingCopy};
use super::{is_compacted, is_keyed};
use crate::wait::{PollResult, Wait};

/// Enough for the tombstones of a long list to share rounds of replication.
const CONCURRENT_KEYS: usize = 32;
/// The user's timeout is over already.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater topic erase users ada alan",
    "highwater topic erase users --file keys.txt              # each line is a key",
))]
pub struct EraseArgs {
    /// Name of a keyed or compacted topic
    name: String,
    #[command(flatten)]
    keys: KeyArgs,
    /// Give up after this time, such as 90s or 5m [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    timeout: Option<Duration>,
}

/// What a command has set off.
struct Erasure {
    /// The number of keys that had a value.
    found: usize,
    /// The keys that have left no trace. One that was deleted or erased before has a tombstone.
    unknown: Keys,
    compaction: Compaction,
    copies: Vec<RemainingCopy>,
}

pub(super) async fn run(args: EraseArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let (admin, name) = (client.admin(), &args.name);
    let keys = args.keys.read()?;
    let hint = "run the command again with the same keys".to_owned();
    let wait = Wait::within(args.timeout, format!("the keys are not erased from {name}"), hint);
    let topic = wait.call(async { Ok(admin.describe_topic(name, false).await?) }).await?;
    let erasure = if is_keyed(&topic) && !is_compacted(&topic) {
        erase_histories(client, name, &keys, &wait).await
    } else {
        check_settings(&topic)?;
        erase_by_compaction(client, name, &keys, &wait).await
    };
    let Erasure { found, unknown, compaction, mut copies } = match erasure {
        Err(error) => return Err(with_full_disks(error, &admin).await),
        Ok(erasure) => erasure,
    };
    let absent = compaction.until_erased(&admin, &wait).await?;
    copies.extend(RemainingCopy::protected(compaction.protected_records));
    copies.extend(wait.call(async { Ok(remaining_copies::elsewhere(&admin, &topic, &absent).await) }).await?);

    if let deleted @ 1.. = keys.len() - found - unknown.len() {
        say(&format!(
            "note: {} had no current value; any old or aborted values are erased too",
            counted(deleted as u64, "key")
        ));
    }
    copies.iter().for_each(RemainingCopy::say);
    match format {
        OutputFormat::Json => print_json(&json!({
            "name": name,
            "keys": keys.len(),
            "found_keys": found,
            "remaining_copies": copies,
        })),
        OutputFormat::Table => {
            print_text(&format!("erased the values of {} from {name}\n", counted(found as u64, "key")))
        }
    }?;
    let Some(example) = unknown.first() else { return Ok(()) };
    let example = String::from_utf8_lossy(example).into_owned();
    Err(CliError::KeysNotFound { topic: args.name, count: unknown.len() as u64, example })
}

/// The client keeps retrying a tombstone that finds no room, so the wait takes full disks for servers that do not answer.
async fn with_full_disks(error: CliError, admin: &Admin) -> CliError {
    let CliError::WaitTimedOut { unfinished, waited, .. } = &error else { return error };
    let Ok(Ok(status)) = timeout(STATUS_TIMEOUT, admin.cluster_status()).await else { return error };
    let problems = ClusterStatus::from(status).with_findings().problems;
    let Some(full) = problems.into_iter().find(|problem| problem.kind == FindingKind::DiskFull) else {
        return error;
    };
    let hint = "an erasure needs free disk space for its tombstones and for rewritten files; `highwater cluster status` says \
                how to get it; then run the command again".to_owned();
    CliError::WaitTimedOut { unfinished: unfinished.clone(), waited: *waited, state: full.message, hint }
}

async fn erase_histories(client: &Client, name: &str, keys: &Keys, wait: &Wait) -> Result<Erasure, CliError> {
    let topic = &wait.until(async || Ok(PollResult::Done(client.keyed_topic(name).await?))).await?;
    let indexes: Vec<_> =
        keys.iter().map(|key| topic.partition(key)).collect::<BTreeSet<_>>().into_iter().collect();
    let ends =
        wait.until(async || Ok(PollResult::Done(client.admin().log_ends(name, &indexes).await?))).await?;
    let ends: BTreeMap<_, _> = indexes.into_iter().zip(ends).collect();
    let (mut left, mut found, mut goals, mut unknown) = (keys.clone(), 0, BTreeMap::new(), Keys::new());
    let erase_rest = async || {
        let calls = stream::iter(left.clone()).map(|key| async move { (topic.erase(&key).await, key) });
        let mut calls = calls.buffer_unordered(CONCURRENT_KEYS);
        while let Some((erased, key)) = calls.next().await {
            let erased = match erased {
                Err(error @ ClientError::HeldBack { .. }) => return Ok(PollResult::Pending(error.to_string())),
                erased => erased?,
            };
            left.remove(&key);
            found += usize::from(erased.had_records);
            let was_erased =
                erased.offset.is_some_and(|eraser| eraser < ends[&erased.partition].high_watermark.offset());
            unknown.extend((!erased.had_records && !was_erased).then_some(key));
            if let Some(offset) = erased.offset {
                let goal: &mut Offset = goals.entry(erased.partition).or_default();
                *goal = offset.next().max(*goal);
            }
        }
        Ok(PollResult::Done(()))
    };
    wait.until(erase_rest).await?;
    // The replicas begin once the transactions before the tombstones have ended.
    describe_when_stable(&client.admin(), name, wait).await?;
    let compaction = Compaction::of_erased_keys(name, goals.into_iter().collect());
    Ok(Erasure { found, unknown, compaction, copies: Vec::new() })
}

async fn erase_by_compaction(
    client: &Client,
    name: &str,
    keys: &Keys,
    wait: &Wait,
) -> Result<Erasure, CliError> {
    let (admin, mut found, mut unknown) = (client.admin(), Keys::new(), keys.clone());
    for partition in describe_when_stable(&admin, name, wait).await?.partitions {
        let (index, end) = (PartitionIndex(partition.partition), high_watermark(&partition));
        for (key, had_value) in wait.call(delete_keys(client, name, index, end, keys)).await? {
            unknown.remove(&key);
            found.extend(had_value.then_some(key));
        }
    }
    // A transaction that has begun meanwhile would keep compaction from reaching the tombstones.
    let topic = describe_when_stable(&admin, name, wait).await?;
    let copies = wait
        .until(async || Ok(PollResult::Done(remaining_copies::below_log_start(&admin, &topic).await?)))
        .await?;
    Ok(Erasure {
        found: found.len(),
        unknown,
        compaction: Compaction::start(&admin, &topic, wait).await?,
        copies,
    })
}

/// Refuses before the first tombstone is written, if compaction would leave the values readable.
fn check_settings(topic: &v1::TopicDescription) -> Result<(), CliError> {
    for config in &topic.configs {
        let reason = match config.name.as_str() {
            "cleanup.policy" if !config.value.contains("compact") => {
                "keys can be erased only if the topic is keyed, or its cleanup.policy contains 'compact'; for other topics, \
                 see `highwater topic delete-records`"
            }
            "min.compaction.lag.ms" if config.value != "0" => {
                "the topic's min.compaction.lag.ms would keep the values, so nothing was changed; set it to 0 with \
                 `highwater topic alter` while you erase"
            }
            _ => continue,
        };
        return Err(CliError::Options { reason });
    }
    Ok(())
}

/// Describes the topic, and waits until the transactions that are open in it now have ended. Later ones do not matter.
async fn describe_when_stable(
    admin: &Admin,
    name: &str,
    wait: &Wait,
) -> Result<v1::TopicDescription, CliError> {
    let describe = async || {
        let topic = admin.describe_topic(name, true).await?;
        let unavailable = topic.partitions.iter().position(|partition| partition.offsets.is_none());
        Ok(match unavailable {
            Some(index) => PollResult::Pending(format!("{name}-{index} is not available")),
            None => PollResult::Done(topic),
        })
    };
    let topic = wait.until(describe).await?;
    let indexes: Vec<_> =
        topic.partitions.iter().map(|partition| PartitionIndex(partition.partition)).collect();
    let poll = async || {
        let stable_ends = admin.offsets(name, &indexes, v1::OffsetPlace::Latest).await?;
        let mut ends = topic.partitions.iter().map(high_watermark).zip(stable_ends);
        Ok(match ends.position(|(end, stable_end)| stable_end.unwrap_or_default() < end) {
            Some(index) => PollResult::Pending(format!(
                "waiting for an open transaction in {name}-{index}; see `highwater transaction list` and `abort`"
            )),
            None => PollResult::Done(()),
        })
    };
    wait.until(poll).await?;
    Ok(topic)
}

fn high_watermark(partition: &v1::PartitionDescription) -> Offset {
    Offset(partition.offsets.unwrap_or_default().high_watermark)
}
