//! `highwater consume`: prints records from a topic. Reads all partitions, selected partitions, or the
//! partitions assigned by a consumer group.
//!
//! Only records are written to stdout. The output is flushed whenever no further records are buffered.

mod group;
mod key;
mod range;
mod record_decoder;
mod record_printer;
mod schema_list;

use std::io::{self, BufWriter, Write};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use clap::Args;
use highwater_client::{Client, ClientError, ConsumedBatch, Consumer, ConsumerConfig, StartPosition, Table};
use highwater_types::PartitionIndex;

use crate::args::OutputFormat;
use crate::error::CliError;
use crate::examples;
use crate::output::{StdoutWatch, warn_of_held_back};
use crate::retry_notice::RetryNotice;
use crate::runtime::Command;
use range::{StartPoint, StopConditions};
use record_decoder::{MapEntriesArg, RecordDecoder};
use record_printer::RecordPrinter;

pub use record_printer::JsonRecord;

/// Maximum age of the topic's metadata. New partitions are discovered within this time.
const METADATA_AGE_MAX: Duration = Duration::from_secs(5);
/// Size of the stdout buffer.
const BUFFER_BYTES: usize = 256 << 10;

/// Options of `highwater consume`.
#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater consume orders                                 # new records, until Ctrl-C",
    "highwater consume orders --from -10 --until-end          # the last ten records of each partition",
    "highwater consume orders --from -1h --format json",
    "highwater consume orders --from 2026-01-31T12:00 --to 2026-01-31T13:00",
    "highwater consume orders --group billing                 # shares the work with other consumers",
    "highwater consume accounts --key ada --until-end         # the history of one key, on a keyed topic",
    "highwater consume accounts --key ada --latest",
    "highwater consume payments --decode                      # Avro or Protobuf as JSON",
    "highwater consume pictures --format raw --from 7 -n 1 > one.png",
))]
pub struct ConsumeArgs {
    /// The topic to read
    topic: String,
    /// Where to start: earliest, latest, an offset (17), a time (2026-01-31T12:00 in UTC, or milliseconds since
    /// 1970), an age (-1h), or a number of records before the end of each partition (-10). With --group, this
    /// applies only to partitions for which the group has no committed offset [default: latest; earliest with
    /// --group, --until-end or --to]
    #[arg(long, value_name = "POSITION", value_parser = range::parse_from, allow_hyphen_values = true)]
    from: Option<StartPoint>,
    #[command(flatten)]
    membership: group::GroupArgs,
    /// Read only this partition; may be repeated
    #[arg(long = "partition", short, value_name = "N", conflicts_with = "group")]
    partitions: Vec<u32>,
    /// Read only the records of this key. The topic must have been created with keyed=true
    #[arg(long, short, value_name = "TEXT", conflicts_with_all = ["group", "partitions", "table"])]
    key: Option<String>,
    /// With --key: print only its newest record, which may be a tombstone. Fails if there is none, except with
    /// --output json
    #[arg(long, requires = "key", conflicts_with_all = ["from", "to", "count"])]
    latest: bool,
    /// Stop after this many records
    #[arg(long, short = 'n', value_name = "N")]
    count: Option<u64>,
    /// Stop at the current end of each partition. With --group, stop once the group has read that far
    #[arg(long)]
    until_end: bool,
    /// Stop before this position: an offset, a time or an age, as for --from. Reading never continues beyond
    /// the current end of a partition
    #[arg(long, conflicts_with = "group", value_name = "POSITION", value_parser = range::parse_to, allow_hyphen_values = true)]
    to: Option<StartPosition>,
    /// Read to the end, then print the newest value of each key that is not deleted, ordered by key
    #[arg(long, conflicts_with_all = ["group", "from", "to", "count"])]
    table: bool,
    /// How long to retry while a node is unreachable (for example, 30s). With --group, there is no time limit
    #[arg(long, conflicts_with = "group", default_value = "2m", value_name = "DURATION", value_parser = humantime::parse_duration)]
    retry_for: Duration,
    /// Print keys and values that name a schema of the registry as JSON. Others are printed unchanged, with the
    /// reason on stderr, or in the object with --format json
    #[arg(long)]
    decode: bool,
    /// With --decode: whether the producer counts the entries of maps in the index of a nested Protobuf message
    /// [default: such a record is not decoded if it fits several messages]
    #[arg(long, value_enum, value_name = "HOW", requires = "decode")]
    map_entries: Option<MapEntriesArg>,
    #[command(flatten)]
    printer: RecordPrinter,
}

impl ConsumeArgs {
    /// Returns whether the command reads a key to its end. Only then is there one result for `--output json`.
    pub fn reads_key_to_end(&self) -> bool {
        self.key.is_some() && (self.latest || self.until_end) && self.count.is_none() && self.to.is_none()
    }
}

/// Prints records until the requested end, or until Ctrl-C.
pub fn run(args: ConsumeArgs, client: &Client, format: OutputFormat) -> Command<'_> {
    Box::pin(consume(args, client, format))
}

async fn consume(mut args: ConsumeArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    args.printer = args.printer.for_stdout()?;
    if args.decode {
        let retry_for = args.membership.group.is_none().then_some(args.retry_for);
        args.printer.decode_with(RecordDecoder::new(
            client.admin(),
            args.topic.clone(),
            retry_for,
            args.map_entries,
        ));
    }
    if let Some(group) = args.membership.group.clone() {
        return group::run(args, group, client).await;
    }
    if let Some(key) = args.key.clone() {
        return key::run(args, &key, client, format).await;
    }
    let mut partitions: Vec<_> = args.partitions.iter().copied().map(PartitionIndex).collect();
    if args.table {
        return print_table(args, &partitions, client).await;
    }
    if partitions.is_empty() {
        let topic = client.admin().describe_topic(&args.topic, false).await?;
        partitions = topic.partitions.iter().map(|partition| PartitionIndex(partition.partition)).collect();
    }
    let end_offsets = range::end_offsets(&args, &partitions, client).await?;
    let mut stop = StopConditions { records_left: args.count, end_offsets };
    let (start, start_offsets) = range::start_positions(&args, &partitions, client).await?;
    let config = ConsumerConfig {
        retry_for: Some(args.retry_for),
        metadata_age_max: METADATA_AGE_MAX,
        ..ConsumerConfig::starting_at(start)
    };
    // An empty list makes the consumer also read partitions that are added later. Such partitions have no end
    // offset. If the command has to stop at end offsets, list the existing partitions instead.
    let follows_new_partitions = args.partitions.is_empty() && stop.end_offsets.is_none();
    let assigned = if follows_new_partitions { &[] } else { partitions.as_slice() };
    let mut consumer = client.consumer(&args.topic, assigned, config).await?;
    for (partition, offset) in start_offsets {
        consumer.seek(partition, StartPosition::Offset(offset))?;
    }
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, io::stdout().lock());
    let printed = print_all(&mut consumer, &mut stop, &mut args.printer, &mut out).await;
    // Flush even after an error, so that all records read before the error are printed.
    out.flush()?;
    printed
}

async fn print_table(
    args: ConsumeArgs,
    partitions: &[PartitionIndex],
    client: &Client,
) -> Result<(), CliError> {
    let config = ConsumerConfig {
        retry_for: Some(args.retry_for),
        ..ConsumerConfig::starting_at(StartPosition::Earliest)
    };
    let table = Table::load(client.consumer(&args.topic, partitions, config).await?).await?;
    warn_of_held_back(table.held_back());
    let (mut printer, mut out) =
        (args.printer.with_keys(), BufWriter::with_capacity(BUFFER_BYTES, io::stdout().lock()));
    for row in table.records() {
        printer.load_schemas(&mut out, row.partition, std::slice::from_ref(&row.record)).await?;
        printer.print(&mut out, row.partition, &row.record)?;
    }
    Ok(out.flush()?)
}

async fn print_all(
    consumer: &mut Consumer,
    stop: &mut StopConditions,
    printer: &mut RecordPrinter,
    out: &mut impl Write,
) -> Result<(), CliError> {
    let (mut retry_notice, stdout) = (RetryNotice::default(), StdoutWatch::start());
    while !stop.are_reached() {
        let batch = match next_buffered(consumer).await {
            Some(batch) => batch,
            None => {
                out.flush()?;
                tokio::select! {
                    biased;
                    batch = retry_notice.poll(consumer, Consumer::next_batch, Consumer::last_error) => batch,
                    () = stdout.closed() => return Err(CliError::OutputClosed),
                }
            }
        };
        let Some(batch) = batch? else { break };
        let records = stop.take(&batch);
        printer.load_schemas(out, batch.partition, records).await?;
        for record in records {
            printer.print(out, batch.partition, record)?;
        }
        stop.advance(&batch);
    }
    Ok(())
}

/// Returns the next batch if it is already buffered.
async fn next_buffered(consumer: &mut Consumer) -> Option<Result<Option<ConsumedBatch>, ClientError>> {
    let mut next = pin!(consumer.next_batch());
    std::future::poll_fn(|context| match next.as_mut().poll(context) {
        Poll::Ready(batch) => Poll::Ready(Some(batch)),
        Poll::Pending => Poll::Ready(None),
    })
    .await
}
