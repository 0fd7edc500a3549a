//! `highwater bench consume`: measures read throughput.

use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use highwater_client::v1::OffsetPlace;
use highwater_client::{Client, ClientConfig, ConsumerConfig, StartPosition};
use highwater_types::Offset;
use highwater_types::time_text::parse_duration;
use tokio::task::JoinSet;

use super::load_generator::{LoadGenerator, ProducerArgs};
use super::report::{Measured, Report};
use super::schedule::{Load, RunLength};
use super::stats::Stats;
use super::topic::{BenchTopic, TopicArgs};
use super::{run_on_topic, with_progress};
use crate::args::GlobalArgs;
use crate::error::CliError;
use crate::interrupt::Interrupt;

/// Default number of records written to a temporary topic.
const RECORDS: u64 = 500_000;

#[derive(Debug, Args)]
pub struct ConsumeBenchArgs {
    /// Number of records that each consumer reads [default: with --topic, all records in the topic; otherwise
    /// 500000, which are produced first]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    records: Option<u64>,
    /// Stop after this time, such as 30s or 5m
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    duration: Option<Duration>,
    /// Number of consumers. Each one has its own connections and reads all records
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1000))]
    consumers: u16,
    #[command(flatten)]
    producers: ProducerArgs,
    #[command(flatten)]
    topic: TopicArgs,
}

pub(super) async fn run(args: ConsumeBenchArgs, global: &GlobalArgs) -> Result<(), CliError> {
    run_on_topic(&args.topic, global, async |topic, client, interrupt| {
        measure(&args, topic, client, &global.client_config()?, interrupt).await
    })
    .await
}

async fn measure(
    args: &ConsumeBenchArgs,
    topic: &BenchTopic,
    client: &Client,
    client_config: &ClientConfig,
    interrupt: Interrupt,
) -> Result<Report, CliError> {
    if topic.is_temporary {
        fill_topic(args, topic, client_config, &interrupt).await?;
    }
    let ends = client.admin().offsets(&topic.name, &topic.partitions(), OffsetPlace::Latest).await?;
    let starts = client.admin().offsets(&topic.name, &topic.partitions(), OffsetPlace::Earliest).await?;
    let ends: Vec<Offset> = ends.into_iter().map(Option::unwrap_or_default).collect();
    let there: i64 = ends.iter().zip(&starts).map(|(end, start)| end.0 - start.unwrap_or_default().0).sum();
    let each = u64::try_from(there).unwrap_or_default().min(args.records.unwrap_or(u64::MAX));
    let stats = Arc::new(Stats::new());
    let began = Instant::now();
    let mut consumers = JoinSet::new();
    for _ in 0..args.consumers {
        let (client, name) = (Client::with_config(client_config.clone())?, topic.name.clone());
        let (ends, stats) = (ends.clone(), Arc::clone(&stats));
        consumers.spawn(async move { read(&client, &name, ends, each, began, &stats).await });
    }
    let reading = async {
        while let Some(read) = consumers.join_next().await {
            read.map_err(|ended| CliError::Start(ended.into()))??;
        }
        Ok::<(), CliError>(())
    };
    let mut interrupted = interrupt.clone();
    let until_end = async {
        tokio::select! {
            read = reading => read,
            () = interrupted.wait() => Ok(()),
            () = tokio::time::sleep(args.duration.unwrap_or(Duration::MAX)) => Ok(()),
        }
    };
    with_progress("reading", &stats, RunLength::Records(each * u64::from(args.consumers)), until_end).await?;
    let load = Load { rate: None, records: args.records, duration: args.duration };
    let mut report = Report::new("consume", topic, &load, interrupt.is_received());
    report.read = Some(Measured::untimed(&stats.snapshot()));
    Ok(report)
}

/// Fills a temporary topic with records.
async fn fill_topic(
    args: &ConsumeBenchArgs,
    topic: &BenchTopic,
    client_config: &ClientConfig,
    interrupt: &Interrupt,
) -> Result<(), CliError> {
    let records = args.records.unwrap_or(RECORDS);
    let load = Load { rate: None, records: Some(records), duration: None };
    let linger = Duration::from_millis(5);
    let generator =
        LoadGenerator { args: &args.producers, linger, client: client_config, topic, load, due_header: None };
    let stats = Arc::new(Stats::new());
    with_progress(
        "filling the topic first",
        &stats,
        RunLength::Records(records),
        generator.run(generator.prepare()?, Instant::now(), &stats, interrupt),
    )
    .await?;
    let filled = stats.snapshot();
    match filled.failure {
        Some(cause) => Err(CliError::Undelivered { failed: filled.failed, total: records, cause }),
        None if interrupt.is_received() => Err(CliError::WaitInterrupted {
            unfinished: "the topic is not filled".to_owned(),
            hint: "`--topic NAME` reads an existing topic".to_owned(),
        }),
        None => Ok(()),
    }
}

/// Reads up to `records` records, stopping at the offsets in `ends`.
async fn read(
    client: &Client,
    topic: &str,
    ends: Vec<Offset>,
    records: u64,
    began: Instant,
    stats: &Stats,
) -> Result<(), CliError> {
    let mut consumer =
        client.consumer(topic, &[], ConsumerConfig::starting_at(StartPosition::Earliest)).await?;
    let mut left = records;
    while left > 0 {
        let Some(batch) = consumer.next_batch().await? else { break };
        let end = ends.get(batch.partition.0 as usize).copied().unwrap_or_default();
        let before_end = batch.records.partition_point(|record| record.offset < end);
        let taken = &batch.records[..before_end.min(usize::try_from(left).unwrap_or(usize::MAX))];
        let lengths =
            taken.iter().flat_map(|record| [&record.key, &record.value]).flatten().map(bytes::Bytes::len);
        stats.add_reads(taken.len() as u64, lengths.sum::<usize>() as u64, began.elapsed());
        left -= taken.len() as u64;
    }
    Ok(())
}
