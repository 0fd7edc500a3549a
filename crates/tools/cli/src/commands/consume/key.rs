//! `highwater consume --key`: prints the history of one key or its newest record, or follows it.

use std::io::{self, BufWriter, IsTerminal as _, Write};
use std::time::Duration;

use highwater_client::{Client, ConsumedBatch, KeyPage, KeyWatch, Record};
use highwater_types::PartitionIndex;
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::time::Instant;

use super::range::{self, StartPoint, StopConditions};
use super::record_printer::RecordPrinter;
use super::{BUFFER_BYTES, ConsumeArgs};
use crate::args::OutputFormat;
use crate::error::CliError;
use crate::output::{StdoutWatch, print_json, say, warn_of_held_back};
use crate::retry_notice::RetryNotice;

/// How long the client retries in silence. It outlasts an election.
const QUIET_RETRY: Duration = Duration::from_secs(5);

/// The pages of a key.
struct Pages {
    watch: KeyWatch,
    partition: PartitionIndex,
    retry_for: Duration,
    retry_notice: RetryNotice,
}

#[derive(Serialize)]
struct JsonKey<'a> {
    topic: &'a str,
    partition: u32,
    records: Vec<Box<RawValue>>,
    next_offset: i64,
    held_back: u64,
}

pub(super) async fn run(
    mut args: ConsumeArgs,
    key: &str,
    client: &Client,
    format: OutputFormat,
) -> Result<(), CliError> {
    if matches!(args.from, Some(StartPoint::LastRecords(_))) {
        return Err(CliError::Options {
            reason: "--from -N does not work with --key: use --latest, or --until-end and `tail`",
        });
    }
    let topic = client.keyed_topic(args.topic()).await?.retry_for(QUIET_RETRY.min(args.retry_for));
    let partition = topic.partition(key);
    // Without --to, the pages tell the end, and whether it is this key that a transaction holds back.
    let end_offsets = match args.to {
        Some(_) => range::end_offsets(args.topic(), &args, &[partition], client).await?,
        None => None,
    };
    let watch = match args.latest {
        true => topic.watch_latest(key).await?,
        false => {
            let (start, _) = range::start_positions(args.topic(), &args, &[partition], client).await?;
            range::note_start_at_end(&args);
            topic.watch(key, start).await?
        }
    };
    let mut pages = Pages { watch, partition, retry_for: args.retry_for, retry_notice: RetryNotice::default() };
    if args.latest || format == OutputFormat::Json {
        return print_whole(args, key, pages, format).await;
    }
    let mut stop = StopConditions { records_left: args.count, end_offsets };
    let (mut out, stdout) = (BufWriter::with_capacity(BUFFER_BYTES, io::stdout().lock()), StdoutWatch::start());
    while !stop.are_reached() {
        let mut page = tokio::select! {
            biased;
            page = pages.next() => page?,
            () = stdout.closed() => return Err(CliError::OutputClosed),
        };
        let (records, next_offset) = (std::mem::take(&mut page.records), page.next_offset);
        let batch = ConsumedBatch { partition, records, next_offset, high_watermark: next_offset };
        print(&mut args.printer, &mut out, &args.topics[0], partition, stop.take(&batch)).await?;
        stop.advance(&batch);
        if page.is_at_end && args.until_end && args.to.is_none() && !stop.are_reached() {
            report_end(&page);
            break;
        }
    }
    Ok(())
}

/// Reads to the end before it prints anything.
async fn print_whole(
    mut args: ConsumeArgs,
    key: &str,
    mut pages: Pages,
    format: OutputFormat,
) -> Result<(), CliError> {
    let mut records = Vec::new();
    let last = loop {
        let mut page = pages.next().await?;
        records.append(&mut page.records);
        if page.is_at_end {
            break page;
        }
    };
    let records = &records[if args.latest { records.len().saturating_sub(1) } else { 0 }..];
    if format == OutputFormat::Table {
        print(&mut args.printer, &mut io::stdout().lock(), &args.topics[0], pages.partition, records).await?;
        report_end(&last);
        return if records.is_empty() { Err(CliError::NoRecordOfKey { key: key.to_owned() }) } else { Ok(()) };
    }
    let mut lines = Vec::new();
    print(&mut args.printer.with_json(), &mut lines, &args.topics[0], pages.partition, records).await?;
    let records = serde_json::Deserializer::from_slice(&lines).into_iter().collect::<Result<_, _>>();
    warn_of_held_back(last.held_back);
    print_json(&JsonKey {
        topic: &args.topics[0],
        partition: pages.partition.0,
        records: records.map_err(io::Error::from)?,
        next_offset: last.next_offset.0,
        held_back: last.held_back,
    })
}

async fn print(
    printer: &mut RecordPrinter,
    out: &mut impl Write,
    topic: &str,
    partition: PartitionIndex,
    records: &[Record],
) -> Result<(), CliError> {
    printer.load_and_print(out, topic, partition, records).await?;
    Ok(out.flush()?)
}

fn report_end(page: &KeyPage) {
    warn_of_held_back(page.held_back);
    if page.held_back == 0 && io::stdout().is_terminal() {
        say(&format!(
            "`produce --if-unchanged-since {}` writes only if the key stays like this",
            page.next_offset
        ));
    }
}

impl Pages {
    /// Retries for the time of `--retry-for`, and tells the user meanwhile.
    async fn next(&mut self) -> Result<KeyPage, CliError> {
        let began = Instant::now();
        loop {
            match self.watch.next_page().await {
                Err(error) if error.is_retriable() && began.elapsed() < self.retry_for => {
                    self.retry_notice.report(Some(error));
                }
                Err(error) => return Err(error.into()),
                Ok(page) => {
                    self.retry_notice.report(None);
                    return Ok(page);
                }
            }
        }
    }
}
