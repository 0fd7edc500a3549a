//! `highwater group reset` and `copy-offsets`: change a group's committed offsets. Without `--execute`, they only show the
//! changes.

mod target;

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use highwater_cli::args::{OutputFormat, check_offset_within_log, selected_partitions};
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Screen, counted, print_json, print_text, say};
use highwater_client::v1::OffsetPlace;
use highwater_client::{Client, ClientError, StartPosition, TopicPartition};
use highwater_types::{ErrorCode, Offset, PartitionIndex};

use self::target::ResetTarget;
use super::check_outcomes;
use crate::views::{OffsetChange, PartitionName, ResetPlan};

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater group reset billing --to -1h                   # shows the changes",
    "highwater group reset billing --to -1h --execute         # makes them",
    "highwater group reset billing --to +1 --topic orders     # skips an offset in each partition",
))]
pub struct ResetArgs {
    /// Name of the group
    group: String,
    /// New position: earliest, latest, an offset, a time (2026-01-31T12:00 in UTC, or milliseconds since 1970),
    /// an age (-1h), or a number of offsets relative to the committed offset (+100, -100)
    #[arg(long, value_name = "POSITION", value_parser = target::parse, allow_hyphen_values = true)]
    to: ResetTarget,
    /// Change only the offsets for this topic [default: all topics with a committed offset]
    #[arg(long)]
    topic: Option<String>,
    /// Change only the offset for this partition; may be repeated
    #[arg(long = "partition", value_name = "N", requires = "topic")]
    partitions: Vec<u32>,
    /// Change the offsets instead of only showing the changes
    #[arg(long)]
    execute: bool,
}

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater group copy-offsets billing billing-v2          # shows the changes",
    "highwater group copy-offsets billing billing-v2 --execute",
))]
pub struct CopyArgs {
    /// The group whose offsets are copied, which may have members
    #[arg(value_name = "SOURCE")]
    source_group: String,
    /// The group that gets the offsets. The group must have no members, and is created if necessary
    #[arg(value_name = "TARGET")]
    group: String,
    /// Copy only the offsets for this topic
    #[arg(long)]
    topic: Option<String>,
    /// Change the offsets instead of only showing the changes
    #[arg(long)]
    execute: bool,
}

impl CopyArgs {
    pub(super) async fn into_reset(self, client: &Client) -> Result<ResetArgs, CliError> {
        let Self { source_group, group, topic, execute } = self;
        let mut offsets = committed(&source_group, client).await?;
        offsets.retain(|(of, _), _| topic.as_ref().is_none_or(|topic| topic == of));
        if offsets.is_empty() {
            return Err(CliError::NoOffsetsToCopy { group: source_group, topic });
        }
        Ok(ResetArgs { group, to: ResetTarget::Copied(offsets), topic, partitions: Vec::new(), execute })
    }
}

/// Committed offsets by topic and partition.
type Committed = BTreeMap<(String, u32), i64>;

pub(super) async fn run(args: ResetArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let (members, absence) = match client.admin().describe_group(&args.group, false).await {
        Ok(group) => (group.members.len(), None),
        Err(ClientError::Api(detail)) if detail.error_code() == Some(ErrorCode::UnknownGroup) => {
            (0, Some(detail.message))
        }
        Err(error) => return Err(error.into()),
    };
    if args.execute && members > 0 {
        return Err(CliError::GroupInUse { group: args.group, members });
    }
    let committed = committed(&args.group, client).await?;
    let topics: BTreeSet<&str> = match (&args.topic, &args.to) {
        (Some(topic), _) => [topic.as_str()].into(),
        (None, ResetTarget::Copied(offsets)) => offsets.keys().map(|(topic, _)| topic.as_str()).collect(),
        (None, _) => committed.keys().map(|(topic, _)| topic.as_str()).collect(),
    };
    if topics.is_empty() {
        return Err(CliError::NoCommittedOffsets { group: args.group });
    }
    let mut plan = ResetPlan { group: args.group.clone(), is_executed: false, changes: Vec::new() };
    for topic in topics {
        plan.changes.extend(changes(topic, &args, &committed, client).await?);
    }
    // The name may be mistyped, or that of a share group, which this command does not move.
    if let Some(absence) = absence {
        say(&format!("{absence}; setting offsets creates a new consumer group"));
    }
    if args.execute {
        execute(&plan, client).await?;
        plan.is_executed = true;
    }
    match format {
        OutputFormat::Json => print_json(&plan)?,
        OutputFormat::Table => print_text(&plan.render(&Screen::stdout()))?,
    }
    if members > 0 {
        let have = counted(members as u64, "member");
        say(&format!(
            "--execute is refused while the group has {have}: see `highwater group describe {}`",
            args.group
        ));
    }
    Ok(())
}

async fn committed(group: &str, client: &Client) -> Result<Committed, CliError> {
    let offsets = client.admin().fetch_offsets(group, &[]).await?;
    // Skip the offsets of deleted topics, which have no topic name. The cluster removes them automatically.
    let known = offsets.into_iter().filter(|offset| !offset.partition.topic.is_empty());
    let known = known.filter_map(|offset| {
        let TopicPartition { topic, partition } = offset.partition;
        Some(((topic.to_string(), partition.0), offset.offset?.0))
    });
    Ok(known.collect())
}

/// Plans the changes to the committed offsets of a topic.
async fn changes(
    topic: &str,
    args: &ResetArgs,
    committed: &Committed,
    client: &Client,
) -> Result<Vec<OffsetChange>, CliError> {
    let partitions = selected_partitions(topic, &args.partitions, client).await?;
    let admin = client.admin();
    let starts = admin.offsets(topic, &partitions, OffsetPlace::Earliest).await?;
    let ends = admin.log_ends(topic, &partitions).await?;
    if let ResetTarget::At(StartPosition::Offset(offset)) = args.to {
        let ends = ends.iter().map(|end| end.high_watermark.offset());
        check_offset_within_log(topic, offset, partitions.iter().copied().zip(ends))?;
    }
    let at_time = match args.to {
        ResetTarget::At(StartPosition::Time(time)) => admin.offsets_for_time(topic, &partitions, time).await?,
        _ => vec![None; partitions.len()],
    };
    let bounds = starts
        .into_iter()
        .zip(&ends)
        .map(|(start, end)| (start.unwrap_or_default().0, end.high_watermark.offset().0));
    let changes = partitions.iter().zip(bounds).zip(at_time).map(|((partition, (start, end)), at_time)| {
        let from = committed.get(&(topic.to_owned(), partition.0)).copied();
        let wanted = match args.to {
            ResetTarget::At(StartPosition::Earliest) => Some(start),
            ResetTarget::At(StartPosition::Latest) => Some(end),
            ResetTarget::At(StartPosition::Offset(offset)) => Some(offset.0),
            // If no record has this timestamp or a later one, the new offset is the end of the partition.
            ResetTarget::At(StartPosition::Time(_)) => Some(at_time.map_or(end, |offset| offset.0)),
            ResetTarget::By(records) => from.map(|from| from.saturating_add(records)),
            ResetTarget::Copied(ref offsets) => offsets.get(&(topic.to_owned(), partition.0)).copied(),
        };
        let name = PartitionName { topic: topic.to_owned(), partition: partition.0 };
        OffsetChange::new(name, from, wanted, (start, end))
    });
    let changes: Vec<_> = changes.collect();
    for (change, ends) in changes.iter().zip(&ends) {
        if change.to_offset.is_some_and(|to| ends.held_back_below(Offset(to)) > 0) {
            say(&format!(
                "warning: this skips records of a transaction that is open in {topic}-{} from offset {} on; \
                 if it commits, the group may get only a part of it",
                change.partition,
                ends.last_stable.offset()
            ));
        }
    }
    Ok(changes)
}

async fn execute(plan: &ResetPlan, client: &Client) -> Result<(), CliError> {
    let effective = plan.changes.iter().filter(|change| change.is_effective());
    let offsets: Vec<_> = effective
        .filter_map(|change| {
            let partition = TopicPartition::new(change.topic.as_str(), PartitionIndex(change.partition));
            Some((partition, Offset(change.to_offset?)))
        })
        .collect();
    if offsets.is_empty() {
        return Ok(());
    }
    let outcomes = client.admin().reset_offsets(&plan.group, &offsets).await?;
    check_outcomes("set", outcomes)
}
