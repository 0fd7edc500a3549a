//! `highwater bench latency`: measures the time until records are acknowledged, and until a consumer reads
//! them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use highwater_client::{Client, ClientConfig, Consumer, ConsumerConfig, StartPosition};
use highwater_types::SystemRandom;
use highwater_types::time_text::parse_duration;
use tokio::time::timeout;

use super::due_time_header::DueTimeHeader;
use super::load_generator::{LoadGenerator, ProducerArgs};
use super::report::{Measured, Report};
use super::schedule::Load;
use super::stats::Stats;
use super::topic::{BenchTopic, TopicArgs};
use super::{DURATION, run_on_topic, with_progress};
use crate::args::GlobalArgs;
use crate::error::CliError;
use crate::interrupt::Interrupt;

/// Time limit for reading the remaining records after the last one is sent.
const READ_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub struct LatencyBenchArgs {
    /// Total number of records per second, across all producers
    #[arg(long, default_value_t = 1000, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    rate: u64,
    /// Stop after this time, such as 30s or 5m [default: 10s, unless --records is given]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    duration: Option<Duration>,
    /// Stop after this many records
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    records: Option<u64>,
    /// How long a producer waits for more records before it sends a batch that is not full
    #[arg(long, default_value = "0ms", value_name = "DURATION", value_parser = parse_duration)]
    linger: Duration,
    #[command(flatten)]
    producers: ProducerArgs,
    #[command(flatten)]
    topic: TopicArgs,
}

pub(super) async fn run(args: LatencyBenchArgs, global: &GlobalArgs) -> Result<(), CliError> {
    run_on_topic(&args.topic, global, async |topic, _, interrupt| {
        measure(&args, topic, &global.client_config()?, interrupt).await
    })
    .await
}

async fn measure(
    args: &LatencyBenchArgs,
    topic: &BenchTopic,
    client_config: &ClientConfig,
    mut interrupt: Interrupt,
) -> Result<Report, CliError> {
    let duration = args.duration.or(args.records.is_none().then_some(DURATION));
    let load = Load { rate: Some(args.rate), records: args.records, duration };
    let due_header = DueTimeHeader::new(&SystemRandom);
    let generator = LoadGenerator {
        args: &args.producers,
        linger: args.linger,
        client: client_config,
        topic,
        load,
        due_header: Some(due_header),
    };
    let ready = generator.prepare()?;
    let mut consumer = tokio::select! {
        is_reading = async {
            generator.warm_up(&ready).await?;
            consumer_at_end(topic, client_config).await
        } => is_reading?,
        () = interrupt.wait() => return Ok(Report::new("latency", topic, &load, true)),
    };
    let (acked, read) = (Arc::new(Stats::new()), Stats::new());
    let began = Instant::now();
    let sent = async {
        tokio::select! {
            // `read_all` returns only on failure.
            failed = read_all(&mut consumer, due_header, began, &read) => failed,
            sent = generator.run(ready, began, &acked, &interrupt) => sent,
        }
    };
    with_progress("producing and reading", &acked, load.length(), sent).await?;
    let wanted = acked.records();
    let rest = async {
        while read.records() < wanted {
            read_batch(&mut consumer, due_header, began, &read).await?;
        }
        Ok::<(), CliError>(())
    };
    tokio::select! {
        // If this times out, the report shows how many records are missing.
        read = timeout(READ_MAX, rest) => read.unwrap_or(Ok(()))?,
        () = interrupt.wait() => {}
    }
    let mut report = Report::new("latency", topic, &load, interrupt.is_received());
    report.acknowledged = Some(Measured::timed(&acked.snapshot()));
    report.read = Some(Measured::timed(&read.snapshot()));
    report.count_failures(&acked.snapshot());
    Ok(report)
}

/// Creates a consumer that starts at the end of every partition, and waits until it knows the end offsets.
async fn consumer_at_end(topic: &BenchTopic, client_config: &ClientConfig) -> Result<Consumer, CliError> {
    let config = ConsumerConfig::starting_at(StartPosition::Latest);
    let mut consumer = Client::with_config(client_config.clone())?.consumer(&topic.name, &[], config).await?;
    let partitions = topic.partitions();
    while partitions.iter().any(|partition| consumer.position(*partition).is_none()) {
        consumer.next_batch().await?;
    }
    Ok(consumer)
}

async fn read_all(
    consumer: &mut Consumer,
    due_header: DueTimeHeader,
    began: Instant,
    stats: &Stats,
) -> Result<(), CliError> {
    loop {
        read_batch(consumer, due_header, began, stats).await?;
    }
}

async fn read_batch(
    consumer: &mut Consumer,
    due_header: DueTimeHeader,
    began: Instant,
    stats: &Stats,
) -> Result<(), CliError> {
    let Some(batch) = consumer.next_batch().await? else {
        // No partition is left to read. Earlier calls have already returned the errors that stopped the
        // partitions.
        return std::future::pending().await;
    };
    let now = began.elapsed();
    for record in &batch.records {
        if let Some(due) = due_header.read(&record.headers) {
            let bytes = record.value.as_ref().map_or(0, |value| value.len() as u64);
            stats.add_arrival(bytes, due, now);
        }
    }
    Ok(())
}
