//! `highwater topic delete-records`: deletes the oldest records from partitions. Asks for confirmation first,
//! unless `--yes` is given.

use clap::Args;
use highwater_cli::args::{OutputFormat, check_offset_within_log, position, selected_partitions};
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Table, counted, print_json, print_text, say};
use highwater_client::v1::{self, DeleteRecordsPartition, OffsetPlace, delete_records_result};
use highwater_client::{Client, ClientError, Offset, StartPosition};
use serde::Serialize;

use crate::confirm::confirm;

const PLAN_HEADINGS: [&str; 4] = ["PARTITION", "STARTS AT", "NEW START", "OFFSETS"];
const RESULT_HEADINGS: [&str; 4] = ["PARTITION", "STARTED AT", "STARTS AT", "DELETED"];

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater topic delete-records orders --before -7d       # records older than a week",
    "highwater topic delete-records orders --before 1000 --partition 2",
    "highwater topic delete-records orders --before end --yes # all records, without asking",
))]
pub struct DeleteRecordsArgs {
    /// Name of the topic
    name: String,
    /// The first record to keep: an offset, a time (2026-01-31T12:00 in UTC, or milliseconds since 1970), an
    /// age (-7d), or "end" to delete all records
    #[arg(long, value_name = "POSITION", value_parser = parse_before, allow_hyphen_values = true)]
    before: StartPosition,
    /// Delete only records in this partition; may be repeated
    #[arg(long = "partition", short, value_name = "N")]
    partitions: Vec<u32>,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

#[derive(Debug, Serialize)]
struct DeletedRecords {
    name: String,
    partitions: Vec<LogStartChange>,
}

/// Log start offset of a partition before and after the deletion.
#[derive(Debug, Serialize)]
struct LogStartChange {
    partition: u32,
    previous_log_start_offset: i64,
    log_start_offset: i64,
}

pub(super) async fn run(
    args: DeleteRecordsArgs,
    client: &Client,
    format: OutputFormat,
) -> Result<(), CliError> {
    let mut changes = plan(&args, client).await?;
    let mut failed = None;
    if changes.iter().any(|change| change.deleted_offsets() > 0) {
        let records: i64 = changes.iter().map(LogStartChange::deleted_offsets).sum();
        let records = counted(u64::try_from(records).unwrap_or_default(), "record");
        let planned = table(&args.name, PLAN_HEADINGS, &changes);
        confirm(&format!("{planned}\nUp to {records} will be deleted permanently."), args.yes)?;
        failed = delete(&args.name, &mut changes, client).await?;
    }
    match format {
        OutputFormat::Json => print_json(&DeletedRecords { name: args.name, partitions: changes })?,
        OutputFormat::Table => print_text(&table(&args.name, RESULT_HEADINGS, &changes))?,
    }
    failed.map_or(Ok(()), |error| Err(error.into()))
}

/// Determines the new log start offset of each partition.
async fn plan(args: &DeleteRecordsArgs, client: &Client) -> Result<Vec<LogStartChange>, CliError> {
    let partitions = selected_partitions(&args.name, &args.partitions, client).await?;
    let admin = client.admin();
    let starts = admin.offsets(&args.name, &partitions, OffsetPlace::Earliest).await?;
    let ends = admin.log_ends(&args.name, &partitions).await?;
    if let StartPosition::Offset(offset) = args.before {
        let ends = ends.iter().map(|end| end.high_watermark.offset());
        check_offset_within_log(&args.name, offset, partitions.iter().copied().zip(ends))?;
    }
    let wanted = match args.before {
        StartPosition::Earliest => starts.clone(),
        StartPosition::Latest => ends.iter().map(|end| Some(end.high_watermark.offset())).collect(),
        StartPosition::Offset(offset) => vec![Some(offset); partitions.len()],
        // `None` means that all records in the partition are older than `time`.
        StartPosition::Time(time) => admin.offsets_for_time(&args.name, &partitions, time).await?,
    };
    let bounds = starts
        .into_iter()
        .zip(&ends)
        .map(|(start, end)| (start.unwrap_or_default(), end.high_watermark.offset()));
    let changes =
        partitions.iter().zip(bounds).zip(wanted).map(|((partition, (start, end)), wanted)| LogStartChange {
            partition: partition.0,
            previous_log_start_offset: start.0,
            log_start_offset: wanted.unwrap_or(end).min(end).max(start).0,
        });
    let changes: Vec<_> = changes.collect();
    for (change, ends) in changes.iter().zip(&ends) {
        if ends.held_back_below(Offset(change.log_start_offset)) > 0 {
            say(&format!(
                "warning: a transaction is open in {}-{} from offset {} on; \
                 this deletes records that its readers could not read yet",
                args.name,
                change.partition,
                ends.last_stable.offset()
            ));
        }
    }
    Ok(changes)
}

/// Deletes the records and stores the resulting log start offsets in `changes`. If partitions report errors,
/// returns the first one.
async fn delete(
    topic: &str,
    changes: &mut [LogStartChange],
    client: &Client,
) -> Result<Option<ClientError>, CliError> {
    let mut wanted: Vec<&mut LogStartChange> =
        changes.iter_mut().filter(|change| change.deleted_offsets() > 0).collect();
    let asked = wanted.iter().map(|change| DeleteRecordsPartition {
        partition: change.partition,
        before_offset: change.log_start_offset,
    });
    let request = v1::DeleteRecordsRequest {
        topic: topic.to_owned(),
        topic_id: String::new(),
        partitions: asked.collect(),
    };
    let results = client.admin().delete_records(request).await?.results;
    let mut failed = None;
    for (change, result) in wanted.iter_mut().zip(results) {
        match result.result {
            Some(delete_records_result::Result::LogStartOffset(offset)) => change.log_start_offset = offset,
            Some(delete_records_result::Result::Error(detail)) => {
                change.log_start_offset = change.previous_log_start_offset;
                failed.get_or_insert(ClientError::from(detail));
            }
            None => return Err(CliError::IncompleteAnswer { what: "where a partition begins" }),
        }
    }
    Ok(failed)
}

impl LogStartChange {
    /// Returns the number of offsets to delete. With compaction or transactions, they hold fewer records.
    fn deleted_offsets(&self) -> i64 {
        self.log_start_offset - self.previous_log_start_offset
    }
}

fn table(topic: &str, headings: [&str; 4], changes: &[LogStartChange]) -> String {
    let mut table = Table::new(&headings);
    for change in changes {
        let numbers = [change.previous_log_start_offset, change.log_start_offset, change.deleted_offsets()];
        let numbers = numbers.map(|number| number.to_string());
        table.row([vec![format!("{topic}-{}", change.partition)], numbers.to_vec()].concat());
    }
    table.render()
}

/// Parses `--before`. "end" means the latest offset.
fn parse_before(text: &str) -> Result<StartPosition, String> {
    match text {
        "end" => Ok(StartPosition::Latest),
        "earliest" => Err("there is nothing before the earliest record".to_owned()),
        text => position::parse(
            text,
            "expected an offset, a time (2026-01-31T12:00:00Z, or milliseconds since 1970), how long ago (-7d), or \"end\"",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn before_accepts_an_offset_a_time_an_age_or_end() {
        assert_eq!(parse_before("end"), Ok(StartPosition::Latest));
        assert_eq!(parse_before("17"), Ok(StartPosition::Offset(Offset(17))));
        assert!(matches!(parse_before("-7d"), Ok(StartPosition::Time(_))));
        for text in ["earliest", "all", "-5", "", "1766000000000000"] {
            assert!(parse_before(text).is_err(), "{text}");
        }
    }
}
