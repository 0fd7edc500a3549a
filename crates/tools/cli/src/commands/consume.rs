//! `highwater consume`: prints records from topics. Reads all partitions, selected partitions, or the
//! partitions assigned by a consumer group.
//!
//! Only records are written to stdout. The output is flushed whenever no further records are buffered.

mod group;
mod key;
mod range;
mod readers;
mod record_decoder;
mod record_printer;
mod schema_list;
mod tail;
mod template;

use std::collections::HashSet;
use std::io::{self, BufWriter, Write};
use std::pin::pin;
use std::slice;
use std::task::Poll;
use std::time::Duration;

use clap::Args;
use highwater_client::{Client, ConsumerConfig, StartPosition, Table};
use highwater_types::PartitionIndex;
use highwater_types::time_text::parse_duration;

use crate::args::OutputFormat;
use crate::error::CliError;
use crate::examples;
use crate::output::{StdoutWatch, warn_of_held_back};
use crate::retry_notice::RetryNotice;
use crate::runtime::Command;
use range::StartPoint;
use readers::Readers;
use record_decoder::{MapEntriesArg, RecordDecoder};
use record_printer::RecordPrinter;
use tail::Tail;

pub use record_printer::JsonRecord;

/// Size of the stdout buffer.
const BUFFER_BYTES: usize = 256 << 10;

/// Options of `highwater consume`.
#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater consume orders                                 # new records, until Ctrl-C",
    "highwater consume orders --tail 10                       # the newest ten records",
    "highwater consume orders refunds -f '%t %p/%o %k: %v'    # two topics, with a template",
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
    /// The topics to read
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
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
    /// Print the newest N records of all partitions and topics together, oldest first, and stop
    #[arg(long, value_name = "N", conflicts_with_all = ["group", "key", "table", "from", "to", "count"])]
    tail: Option<u64>,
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
    #[arg(long, conflicts_with = "group", default_value = "2m", value_name = "DURATION", value_parser = parse_duration)]
    retry_for: Duration,
    /// Print keys and values that name a schema of the registry as JSON. Others are printed unchanged, with the
    /// reason on stderr, or in the object with --format json
    #[arg(long)]
    decode: bool,
    /// With --decode: how the producer numbers nested Protobuf messages. Serializers differ in whether they count the
    /// entry types of maps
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

    /// Returns the topic of `--key` and `--table`, which take only one.
    fn topic(&self) -> &str {
        &self.topics[0]
    }
}

/// Prints records until the requested end, or until Ctrl-C.
pub fn run(args: ConsumeArgs, client: &Client, format: OutputFormat) -> Command<'_> {
    Box::pin(consume(args, client, format))
}

async fn consume(mut args: ConsumeArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let mut seen = HashSet::new();
    args.topics = args
        .topics
        .iter()
        .flat_map(|list| list.split(','))
        .filter(|topic| seen.insert(*topic))
        .map(str::to_owned)
        .collect();
    if args.topics.len() > 1 && (args.key.is_some() || args.table) {
        return Err(CliError::Options { reason: "--key and --table read one topic" });
    }
    args.printer = args.printer.for_stdout(args.topics.len())?;
    if args.decode {
        let retry_for = args.membership.group.is_none().then_some(args.retry_for);
        for topic in &args.topics {
            let decoder = RecordDecoder::new(client.admin(), topic.clone(), retry_for, args.map_entries);
            args.printer.decode_with(topic, decoder);
        }
    }
    if let Some(group) = args.membership.group.clone() {
        return group::run(args, group, client).await;
    }
    if let Some(key) = args.key.clone() {
        return key::run(args, &key, client, format).await;
    }
    if args.table {
        return print_table(args, client).await;
    }
    if let Some(records) = args.tail {
        (args.from, args.until_end) = (Some(StartPoint::LastRecords(records)), true);
    }
    let readers = Readers::open(&args, client).await?;
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, io::stdout().lock());
    let printed = print_all(readers, args.tail.map(Tail::new), &mut args.printer, &mut out).await;
    // Flush even after an error, so that all records read before the error are printed.
    out.flush()?;
    printed
}

async fn print_table(args: ConsumeArgs, client: &Client) -> Result<(), CliError> {
    let config = ConsumerConfig {
        retry_for: Some(args.retry_for),
        ..ConsumerConfig::starting_at(StartPosition::Earliest)
    };
    let partitions: Vec<_> = args.partitions.iter().copied().map(PartitionIndex).collect();
    let topic = args.topic().to_owned();
    let table = Table::load(client.consumer(&topic, &partitions, config).await?).await?;
    warn_of_held_back(table.held_back());
    let (mut printer, mut out) =
        (args.printer.with_keys(), BufWriter::with_capacity(BUFFER_BYTES, io::stdout().lock()));
    for row in table.records() {
        printer.load_and_print(&mut out, &topic, row.partition, slice::from_ref(&row.record)).await?;
    }
    Ok(out.flush()?)
}

/// With `tail`, prints only what it has kept at the end.
async fn print_all(
    mut readers: Readers,
    mut tail: Option<Tail>,
    printer: &mut RecordPrinter,
    out: &mut impl Write,
) -> Result<(), CliError> {
    let (mut retry_notice, stdout) = (RetryNotice::default(), StdoutWatch::start());
    while !readers.are_done() {
        let batch = match if_ready(readers.next_batch()).await {
            Some(batch) => batch,
            None => {
                out.flush()?;
                tokio::select! {
                    biased;
                    batch = retry_notice.poll(&mut readers, Readers::next_batch, Readers::last_error) => batch,
                    () = stdout.closed() => return Err(CliError::OutputClosed),
                }
            }
        };
        let Some((topic, batch)) = batch? else { continue };
        match &mut tail {
            Some(tail) => tail.add(&topic, batch.partition, &batch.records),
            None => printer.load_and_print(out, &topic, batch.partition, &batch.records).await?,
        }
    }
    for (topic, partition, record) in tail.into_iter().flat_map(Tail::into_records) {
        printer.load_and_print(out, &topic, partition, slice::from_ref(&record)).await?;
    }
    Ok(())
}

/// Returns the result of a future unless it has to wait.
async fn if_ready<T>(future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    std::future::poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(result) => Poll::Ready(Some(result)),
        Poll::Pending => Poll::Ready(None),
    })
    .await
}
