//! Determines which records `consume` prints, based on `--from`, `--to`, `--until-end` and `--count`.

use std::io::{self, IsTerminal as _};

use highwater_client::{Client, ConsumedBatch, Record, StartPosition};
use highwater_types::{ErrorCode, Offset, PartitionIndex};

use super::ConsumeArgs;
use crate::args::{check_offset_within_log, position};
use crate::error::CliError;
use crate::output::{say, warn_of_held_back};

/// Value of `--from`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StartPoint {
    /// The same position in every partition.
    Position(StartPosition),
    /// A number of records before the end of each partition.
    LastRecords(u64),
}

/// Conditions that end the command.
pub(super) struct StopConditions {
    /// Number of records still allowed by `--count`, or `None` without `--count`.
    pub(super) records_left: Option<u64>,
    /// End offset (exclusive) of each partition that still has records to print. `None` if the command waits
    /// indefinitely for new records.
    pub(super) end_offsets: Option<Vec<(PartitionIndex, Offset)>>,
}

/// Parses `--from`. A minus sign followed only by digits (`-10`) means a number of records before the end.
/// With a unit (`-1h`), the value is an age.
pub(super) fn parse_from(text: &str) -> Result<StartPoint, String> {
    let digits = text.strip_prefix('-').filter(|rest| rest.bytes().all(|byte| byte.is_ascii_digit()));
    if let Some(Ok(records)) = digits.map(str::parse) {
        return Ok(StartPoint::LastRecords(records));
    }
    let expected = format!("{}, or how many records before the end (-10)", position::EXPECTED);
    position::parse(text, &expected).map(StartPoint::Position)
}

/// Parses `--to`. Rejects `earliest`, because no records precede it.
pub(super) fn parse_to(text: &str) -> Result<StartPosition, String> {
    const EXPECTED: &str = "expected latest, an offset, a time (2026-01-31, 2026-01-31T12:00:00Z, or milliseconds since 1970), \
                            or how long ago (-1h, -30m)";
    if text == "earliest" { Err(EXPECTED.to_owned()) } else { position::parse(text, EXPECTED) }
}

/// Returns the offset (exclusive) at which to stop in each partition, or `None` if the command waits
/// indefinitely for new records.
///
/// # Errors
/// Returns an error if an offset in `--from` or `--to` is beyond the end of a partition.
pub(super) async fn end_offsets(
    topic: &str,
    args: &ConsumeArgs,
    partitions: &[PartitionIndex],
    client: &Client,
) -> Result<Option<Vec<(PartitionIndex, Offset)>>, CliError> {
    let typed_offset = |position| match position {
        Some(StartPosition::Offset(offset)) => Some(offset),
        _ => None,
    };
    let from = match args.from {
        Some(StartPoint::Position(start)) => Some(start),
        _ => None,
    };
    let typed_offsets = [typed_offset(from), typed_offset(args.to)];
    if !args.until_end && args.to.is_none() && typed_offsets.iter().all(Option::is_none) {
        return Ok(None);
    }
    let admin = client.admin();
    let ends = admin.log_ends(topic, partitions).await?;
    warn_of_quarantine(topic, partitions, client).await?;
    for offset in typed_offsets.into_iter().flatten() {
        let high_watermarks = ends.iter().map(|ends| ends.high_watermark.offset());
        check_offset_within_log(topic, offset, partitions.iter().copied().zip(high_watermarks))?;
    }
    warn_of_held_back(ends.iter().map(|ends| ends.held_back()).sum());
    let ends: Vec<Offset> = ends.iter().map(|ends| ends.last_stable.offset()).collect();
    let ends = match args.to {
        None if !args.until_end => return Ok(None),
        None | Some(StartPosition::Latest) => ends,
        Some(StartPosition::Earliest) => vec![Offset::ZERO; partitions.len()],
        Some(StartPosition::Offset(offset)) => vec![offset; partitions.len()],
        Some(StartPosition::Time(time)) => {
            let found = admin.offsets_for_time(topic, partitions, time).await?;
            found.into_iter().zip(ends).map(|(found, end)| found.unwrap_or(end)).collect()
        }
    };
    Ok(Some(partitions.iter().copied().zip(ends).collect()))
}

/// A read-only node gives the end of what it can prove intact, which must not pass for the end of the log.
pub(super) async fn warn_of_quarantine(
    topic: &str,
    partitions: &[PartitionIndex],
    client: &Client,
) -> Result<(), CliError> {
    for described in client.admin().describe_topic(topic, false).await?.partitions {
        if described.error.is_some_and(|error| error.code == ErrorCode::Quarantined.name())
            && partitions.contains(&PartitionIndex(described.partition))
        {
            say(&format!(
                "warning: {topic}-{} is damaged, so its newest records may be missing: see `highwater cluster status`",
                described.partition
            ));
        }
    }
    Ok(())
}

/// Returns the start position for all partitions. For values such as `--from -10`, also returns a start offset
/// for each partition, which takes precedence.
pub(super) async fn start_positions(
    topic: &str,
    args: &ConsumeArgs,
    partitions: &[PartitionIndex],
    client: &Client,
) -> Result<(StartPosition, Vec<(PartitionIndex, Offset)>), CliError> {
    let records = match args.from {
        Some(StartPoint::Position(start)) => return Ok((start, Vec::new())),
        Some(StartPoint::LastRecords(records)) => records,
        // Start with the earliest record, because starting at the end would print nothing.
        None if args.until_end || args.to.is_some() => return Ok((StartPosition::Earliest, Vec::new())),
        None => return Ok((StartPosition::Latest, Vec::new())),
    };
    let offsets = client.admin().offsets_of_last_records(topic, partitions, records).await?;
    Ok((StartPosition::Latest, partitions.iter().copied().zip(offsets).collect()))
}

/// Tells a person why nothing is printed at first.
pub(super) fn note_start_at_end(args: &ConsumeArgs) {
    if args.from.is_none() && !args.until_end && args.to.is_none() && io::stdout().is_terminal() {
        say("waiting for new records; `--from earliest` also prints the existing ones");
    }
}

/// Returns as many of the records as `--count` still allows, and subtracts their number from `records_left`.
pub(super) fn take_counted<'a>(records: &'a [Record], records_left: &mut Option<u64>) -> &'a [Record] {
    let Some(left) = records_left else { return records };
    let taken = &records[..records.len().min(usize::try_from(*left).unwrap_or(usize::MAX))];
    *left -= taken.len() as u64;
    taken
}

impl StopConditions {
    pub(super) fn are_reached(&self) -> bool {
        self.records_left == Some(0) || self.end_offsets.as_ref().is_some_and(Vec::is_empty)
    }

    /// Returns the records to print from a batch.
    pub(super) fn take<'a>(&mut self, batch: &'a ConsumedBatch) -> &'a [Record] {
        let mut records = &batch.records[..];
        if let Some(ends) = &self.end_offsets {
            let end = ends.iter().find(|(partition, _)| *partition == batch.partition).map(|(_, end)| *end);
            let before_end = end.map_or(0, |end| records.partition_point(|record| record.offset < end));
            records = &records[..before_end];
        }
        take_counted(records, &mut self.records_left)
    }

    /// Removes the batch's partition from `end_offsets` if the batch reaches the partition's end offset.
    pub(super) fn advance(&mut self, batch: &ConsumedBatch) {
        if let Some(ends) = &mut self.end_offsets {
            ends.retain(|(partition, end)| *partition != batch.partition || batch.next_offset < *end);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_negative_number_counts_records_from_the_end() {
        assert_eq!(parse_from("-10"), Ok(StartPoint::LastRecords(10)));
        assert_eq!(parse_from("10"), Ok(StartPoint::Position(StartPosition::Offset(Offset(10)))));
        assert!(matches!(parse_from("-10m"), Ok(StartPoint::Position(StartPosition::Time(_)))));
        for text in ["-", "--1", "-99999999999999999999", "last"] {
            assert!(parse_from(text).is_err_and(|error| error.contains("before the end")), "{text}");
        }
    }
}
