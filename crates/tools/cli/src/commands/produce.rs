//! `highwater produce`: sends records from files or stdin to a topic.
//!
//! Input is read, encoded and sent concurrently, with bounded queues between the stages. Records are
//! pipelined: each is sent without waiting for earlier acknowledgements.

mod acks;
mod atomic;
mod conditional;
mod failures;
mod input;
mod input_location;
mod input_sender;
pub(crate) mod json_record;
mod progress;
mod rate_limit;
mod record_encoder;
mod record_options;
mod timestamp_warnings;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use highwater_client::{Client, Compression, Offset, ProducerConfig};
use highwater_types::time_text::parse_duration;

use crate::args::OutputFormat;
use crate::error::CliError;
use crate::examples;
use crate::interrupt::Interrupt;
use crate::output::say;
use crate::runtime::Command;

use input::Input;
use input_sender::InputSender;
use rate_limit::RateLimit;
use record_encoder::{RecordEncoder, SchemaArgs};
use record_options::RecordOptions;

pub use failures::Undelivered;
pub use record_options::parse_header;
pub(crate) use record_options::parse_separator;

/// Options that a conditional write has no use for: it is one request, from which the node builds the batch.
const UNCONDITIONAL: [&str; 4] = ["atomic", "rate", "compression", "partition"];

/// Options of `highwater produce`.
#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater produce orders < lines.txt                     # each line is a record",
    "echo 'ada:first programmer' | highwater produce orders -K :",
    "highwater produce orders --format json --compression zstd --header source=import backup.jsonl",
    "echo opened | highwater produce accounts --key ada --if-new  # on a keyed topic",
    "highwater produce payments --schema payments-value       # encodes each line of JSON",
    "highwater produce pictures --format raw one.png two.png  # each file is a record",
))]
pub struct ProduceArgs {
    /// The topic to write to
    topic: String,
    /// Files to read, in the given order. If none are given, stdin is read. The name "-" also means stdin
    files: Vec<PathBuf>,
    /// Input format
    #[arg(long, value_enum, default_value_t = InputFormat::Lines)]
    format: InputFormat,
    #[command(flatten)]
    record_options: RecordOptions,
    #[command(flatten)]
    schemas: SchemaArgs,
    /// Send at most this many records per second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// How long to keep trying to deliver a record while nodes fail or restart (for example, 30s)
    #[arg(long, default_value = "2m", value_name = "DURATION", value_parser = parse_duration)]
    delivery_timeout: Duration,
    /// Batch compression: none, gzip, snappy, lz4 or zstd
    #[arg(long, default_value = "none", value_name = "CODEC", value_parser = parse_compression)]
    compression: Compression,
    /// Print the partition and offset of each acknowledged record, one record per line. With --output json,
    /// each line is a JSON object
    #[arg(long)]
    pub print_acks: bool,
    /// Write the whole input or nothing, as one transaction. Readers of its partitions wait until it ends
    #[arg(long, conflicts_with_all = ["rate", "print_acks"])]
    atomic: bool,
    /// With --atomic: write nothing if it takes longer than this. Readers wait this long if the command is killed
    #[arg(long, default_value = "5m", value_name = "DURATION", value_parser = parse_duration, requires = "atomic")]
    transaction_timeout: Duration,
    /// On a keyed topic: write the whole input, unless its key has a record at or after this offset. The exit code
    /// is then 3. All records must have the same key. `consume --key` tells the offset
    #[arg(long, value_name = "OFFSET", conflicts_with_all = UNCONDITIONAL)]
    #[arg(value_parser = clap::value_parser!(i64).range(0..))]
    if_unchanged_since: Option<i64>,
    /// Like --if-unchanged-since 0: write only if the key has no record
    #[arg(long, conflicts_with = "if_unchanged_since", conflicts_with_all = UNCONDITIONAL)]
    if_new: bool,
    /// Print only errors, warnings about line endings and, with --print-acks, acknowledgements
    #[arg(long, short)]
    quiet: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum InputFormat {
    /// Each line is a value, without its line ending (LF or CRLF). With --key-separator, each line is a key and
    /// a value
    Lines,
    /// Each file is one value, byte for byte
    Raw,
    /// Each line is a JSON object with "value" (a string or null) or "value_base64". Optional fields are
    /// "key" or "key_base64", "headers" (an object with string values, or a list of objects with key and
    /// value), "timestamp" (milliseconds since 1970 or RFC 3339) and "partition". With --schema, "value" is the JSON to
    /// encode
    Json,
}

/// Sends the input, and waits for all acknowledgements.
pub fn run(args: ProduceArgs, client: &Client, format: OutputFormat) -> Command<'_> {
    Box::pin(produce(args, client, format))
}

async fn produce(mut args: ProduceArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    if args.record_options.has_separator() && args.format != InputFormat::Lines {
        return Err(CliError::Options {
            reason: "--key-separator splits lines, so it works only with --format lines",
        });
    }
    // Fail immediately if the topic does not exist or no server responds. Later errors are retried.
    let topic = client.admin().describe_topic(&args.topic, false).await?;
    args.record_options.check_partition(&topic)?;
    args.record_options.find_keys(client, &topic).await?;
    let encoder = RecordEncoder::fetch(args.schemas, &client.admin()).await?;
    args.record_options.encode_key(&encoder)?;
    let config = ProducerConfig {
        delivery_timeout: args.delivery_timeout,
        compression: args.compression,
        ..ProducerConfig::default()
    };
    let mut interrupt = Interrupt::start()?;
    let mut input = Input::open(args.files, args.format, args.record_options, encoder);
    if input.is_typed() && !args.quiet {
        say("type one record per line; Ctrl-D ends the input");
    }
    if args.atomic {
        return atomic::produce(client, config, args.transaction_timeout, &topic, input, interrupt, args.quiet)
            .await;
    }
    let ack_format = args.print_acks.then_some(format);
    if let Some(since) = args.if_unchanged_since.or(args.if_new.then_some(0)).map(Offset) {
        let records = conditional::read_all(&topic, input, interrupt, args.quiet).await?;
        let keyed = client.keyed_topic(&topic.name).await?.retry_for(args.delivery_timeout);
        return conditional::write(&keyed, &topic.name, since, records, ack_format, args.quiet).await;
    }
    let (producer, is_typed) = (client.producer(config)?, input.is_typed());
    let mut sender =
        InputSender::new(producer, &topic, &input, RateLimit::new(args.rate), ack_format, args.quiet);
    let sent = tokio::select! {
        sent = sender.send_all(&mut input) => sent,
        () = interrupt.wait() => match is_typed {
            // Ctrl-C ends typed input, like Ctrl-D.
            true => Ok(None),
            false => Err(CliError::InputInterrupted),
        },
    };
    if interrupt.is_received() {
        // The empty message moves the cursor past the `^C` echoed by the terminal.
        sender.say(if is_typed {
            ""
        } else {
            "delivering the records read so far; press Ctrl-C again to stop immediately"
        });
    }
    sender.finish(sent).await
}

pub(crate) fn parse_compression(name: &str) -> Result<Compression, String> {
    Compression::from_name(name).ok_or_else(|| "expected none, gzip, snappy, lz4 or zstd".to_owned())
}
