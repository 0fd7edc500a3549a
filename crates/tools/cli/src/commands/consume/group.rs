//! `highwater consume --group`: prints the records from the partitions that the group assigns to this
//! consumer, and commits the offsets of these records.
//!
//! Requesting the next batch marks the previous one as processed, so that its offsets can be committed. Each
//! batch is therefore flushed to stdout before the next one is requested.

mod backlog;
mod rebalance_reporter;

use std::io::{self, BufWriter, Write};
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use highwater_client::{
    Client, ClientError, CommitMode, ErrorCode, GroupConsumer, GroupConsumerConfig, OffsetCommit,
    StartPosition, TopicPartition,
};
use highwater_types::Offset;
use highwater_types::time_text::parse_duration;
use tokio::time::{sleep, timeout};

use self::backlog::Backlog;
use self::rebalance_reporter::{PrintedOffsets, RebalanceReporter};
use super::range::{StartPoint, take_counted, warn_of_quarantine};
use super::record_printer::RecordPrinter;
use super::{BUFFER_BYTES, ConsumeArgs};
use crate::args::{check_offset_within_log, selected_partitions};
use crate::error::CliError;
use crate::interrupt::Interrupt;
use crate::output::{StdoutWatch, say, span};
use crate::retry_notice::RetryNotice;

/// Timeout for the final commit and for leaving the group, combined.
const LEAVE_MAX: Duration = Duration::from_secs(5);
/// Delay after which the user is told that leaving the group is still in progress.
const PATIENCE: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub(super) struct GroupArgs {
    /// Join this consumer group: share the topic's partitions with the group's other consumers, start at the
    /// committed offsets, and commit the offsets of printed records
    #[arg(long, value_parser = parse_name)]
    pub(super) group: Option<String>,
    /// Id for static membership: if this process ends, its partitions stay reserved for the next consumer with
    /// this id until the session times out
    #[arg(long, requires = "group", value_name = "ID")]
    instance: Option<String>,
    /// How often to commit the offsets of printed records
    #[arg(long, requires = "group", default_value = "1s", value_name = "DURATION", value_parser = parse_duration)]
    commit_interval: Duration,
}

/// A group member that prints the records it receives.
struct PrintingMember<'a> {
    consumer: GroupConsumer,
    printer: RecordPrinter,
    /// Number of records still allowed by `--count`.
    records_left: Option<u64>,
    printed: &'a PrintedOffsets,
    interrupt: Interrupt,
    retry_notice: RetryNotice,
}

pub(super) async fn run(args: ConsumeArgs, group: String, client: &Client) -> Result<(), CliError> {
    let start = match args.from {
        None => StartPosition::Earliest,
        Some(StartPoint::Position(start)) => start,
        Some(StartPoint::LastRecords(_)) => {
            return Err(CliError::Options {
                reason: "--from -N does not work with --group: a group starts at its committed offsets, or else at the same position in every partition",
            });
        }
    };
    let mut backlogs = Vec::new();
    for topic in &args.topics {
        // Fail if the topic does not exist. Otherwise, the member would wait for the topic to be created, which
        // never happens if the name is misspelled.
        let partitions = selected_partitions(topic, &[], client).await?;
        check_start(topic, start, &group, client).await?;
        if args.until_end {
            warn_of_quarantine(topic, &partitions, client).await?;
            backlogs.push(Backlog::measure(client.admin(), group.clone(), topic.clone(), start).await?);
        }
    }
    if args.until_end && backlogs.iter().all(Backlog::is_read) {
        say(&format!("group {group} has read all records"));
        if args.from.is_some() {
            say(
                "--from applies only where a group has no committed offset; `highwater group reset` replays a group",
            );
        }
        return Ok(());
    }
    let config = GroupConsumerConfig {
        instance_id: args.membership.instance.clone(),
        client_id: format!("highwater consume, process {}", std::process::id()),
        start,
        commit: CommitMode::OnNext { interval: args.membership.commit_interval },
        ..GroupConsumerConfig::new(&group, &args.topics)
    };
    let printed = PrintedOffsets::default();
    let interrupt = Interrupt::start()?;
    let rebalance_reporter = RebalanceReporter::new(client.admin(), group.clone(), start, printed.clone());
    let consumer = client.group_consumer(config, rebalance_reporter)?;
    let printed = &printed;
    let mut member = PrintingMember {
        consumer,
        printer: args.printer,
        records_left: args.count,
        printed,
        interrupt,
        retry_notice: RetryNotice::default(),
    };
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, io::stdout().lock());
    let backlog_read = async {
        if backlogs.is_empty() {
            std::future::pending::<()>().await;
        }
        for backlog in backlogs {
            backlog.wait_until_read(printed).await;
        }
    };
    match member.print_all(&mut out, backlog_read).await {
        Ok(last) => member.leave(last, &group, args.membership.instance.is_some()).await,
        Err(error) => {
            // Close the consumer to commit the offsets of the printed records and release the partitions. Only
            // the first error is reported, so ignore errors from closing.
            printed.finish_reporting();
            let _ = member.consumer.close().await;
            Err(match error {
                CliError::Client(cause) if cause.code() == Some(ErrorCode::OffsetOutOfRange) => {
                    CliError::GroupMissedRecords { group, cause: Box::new(cause) }
                }
                error => error,
            })
        }
    }
}

impl PrintingMember<'_> {
    /// Prints records until `--count` is reached, the user presses Ctrl-C, stdout is closed or `done`
    /// completes. If the last batch was only partially printed, returns the offset to commit.
    async fn print_all(
        &mut self,
        out: &mut impl Write,
        done: impl Future<Output = ()>,
    ) -> Result<Option<OffsetCommit>, CliError> {
        let (mut done, stdout) = (pin!(done), StdoutWatch::start());
        while self.records_left != Some(0) {
            let batch = tokio::select! {
                biased;
                () = self.interrupt.wait() => break,
                () = stdout.closed() => break,
                () = &mut done => break,
                batch = self.retry_notice.poll(&mut self.consumer, GroupConsumer::next_batch, GroupConsumer::last_error) => batch?,
            };
            let records = take_counted(&batch.records, &mut self.records_left);
            tokio::select! {
                biased;
                loaded = self.printer.load_schemas(out, &batch.topic, batch.partition, records) => loaded?,
                () = self.interrupt.wait() => {
                    let partition = TopicPartition::new(batch.topic, batch.partition);
                    return Ok(records.first().map(|unprinted| OffsetCommit::new(partition, unprinted.offset)));
                }
            }
            for record in records {
                self.printer.print(out, &batch.topic, batch.partition, record)?;
            }
            out.flush()?;
            let is_whole = records.len() == batch.records.len();
            let next = match records.last() {
                Some(last) if !is_whole => Offset(last.offset.0 + 1),
                _ => batch.next_offset,
            };
            let partition = TopicPartition::new(batch.topic, batch.partition);
            self.printed.advance(partition.clone(), next);
            if !is_whole {
                return Ok(Some(OffsetCommit::new(partition, next)));
            }
        }
        Ok(None)
    }

    /// Commits the offsets of the printed records, leaves the group, and tells the user which offsets were
    /// committed.
    async fn leave(
        mut self,
        last: Option<OffsetCommit>,
        group: &str,
        for_a_while: bool,
    ) -> Result<(), CliError> {
        let committed = self.printed.finish_reporting();
        let leaving = async {
            match last {
                Some(last) => self.consumer.committer().commit(&[last]).await?,
                None => self.consumer.commit().await?,
            }
            match for_a_while {
                true => self.consumer.close_for_a_while().await,
                false => self.consumer.close().await,
            }
        };
        limit_leave_time(leaving, group).await?;
        let for_a_while = if for_a_while { " temporarily" } else { "" };
        say(&format!("left group {group}{for_a_while}; {committed}"));
        Ok(())
    }
}

/// Rejects a start offset that is beyond the end of at least one partition. Partitions with a committed
/// offset are not checked, because reading starts at the committed offset.
async fn check_start(topic: &str, start: StartPosition, group: &str, client: &Client) -> Result<(), CliError> {
    let StartPosition::Offset(offset) = start else { return Ok(()) };
    let (admin, partitions) = (client.admin(), selected_partitions(topic, &[], client).await?);
    let named: Vec<_> = partitions.iter().map(|partition| TopicPartition::new(topic, *partition)).collect();
    let committed = admin.fetch_offsets(group, &named).await?;
    let ends = admin.log_ends(topic, &partitions).await?;
    let begun =
        partitions.into_iter().zip(ends).zip(committed).filter(|(_, committed)| committed.offset.is_none());
    check_offset_within_log(
        topic,
        offset,
        begun.map(|((partition, end), _)| (partition, end.high_watermark.offset())),
    )
}

fn parse_name(text: &str) -> Result<String, String> {
    if text.is_empty() { Err("the group name must not be empty".to_owned()) } else { Ok(text.to_owned()) }
}

/// Waits at most `LEAVE_MAX` for the consumer to leave the group. If it does not leave in time, its partitions
/// are released when its session expires.
async fn limit_leave_time(
    leaving: impl Future<Output = Result<(), ClientError>>,
    group: &str,
) -> Result<(), CliError> {
    let not_committed = |cause: String| CliError::CommitFailed { group: group.to_owned(), cause };
    let mut leaving = pin!(timeout(LEAVE_MAX, leaving));
    let left = tokio::select! {
        left = &mut leaving => left,
        () = sleep(PATIENCE) => {
            say(&format!("leaving group {group}; press Ctrl-C again to stop immediately"));
            leaving.await
        }
    };
    match left {
        Ok(left) => left.map_err(|error| not_committed(error.to_string())),
        Err(_) => Err(not_committed(format!("no answer within {}", span(LEAVE_MAX)))),
    }
}
