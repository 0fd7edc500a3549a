//! `highwater bench produce`: measures write throughput, or the acknowledgement latency at a given rate.

use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use highwater_client::ClientConfig;
use highwater_types::time_text::parse_duration;

use super::load_generator::{LoadGenerator, ProducerArgs};
use super::report::{Measured, Report};
use super::schedule::Load;
use super::stats::Stats;
use super::topic::{BenchTopic, TopicArgs};
use super::{DURATION, run_on_topic, with_progress};
use crate::args::GlobalArgs;
use crate::error::CliError;
use crate::interrupt::Interrupt;

#[derive(Debug, Args)]
pub struct ProduceBenchArgs {
    /// Total number of records per second, across all producers. Without this option, the producers send as
    /// fast as they can, and the latency is mostly the time that records spend in the producers' buffers
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    rate: Option<u64>,
    /// Stop after this time, such as 30s or 5m [default: 10s, unless --records is given]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    duration: Option<Duration>,
    /// Stop after this many records
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    records: Option<u64>,
    /// How long a producer waits for more records before it sends a batch that is not full
    #[arg(long, default_value = "5ms", value_name = "DURATION", value_parser = parse_duration)]
    linger: Duration,
    #[command(flatten)]
    producers: ProducerArgs,
    #[command(flatten)]
    topic: TopicArgs,
}

pub(super) async fn run(args: ProduceBenchArgs, global: &GlobalArgs) -> Result<(), CliError> {
    run_on_topic(&args.topic, global, async |topic, _, interrupt| {
        measure(&args, topic, &global.client_config()?, interrupt).await
    })
    .await
}

async fn measure(
    args: &ProduceBenchArgs,
    topic: &BenchTopic,
    client_config: &ClientConfig,
    mut interrupt: Interrupt,
) -> Result<Report, CliError> {
    let duration = args.duration.or(args.records.is_none().then_some(DURATION));
    let load = Load { rate: args.rate, records: args.records, duration };
    let generator = LoadGenerator {
        args: &args.producers,
        linger: args.linger,
        client: client_config,
        topic,
        load,
        due_header: None,
    };
    let ready = generator.prepare()?;
    let stats = Arc::new(Stats::new());
    tokio::select! {
        warm = generator.warm_up(&ready) => warm?,
        () = interrupt.wait() => return Ok(Report::new("produce", topic, &load, true)),
    }
    with_progress("producing", &stats, load.length(), generator.run(ready, Instant::now(), &stats, &interrupt))
        .await?;
    let mut report = Report::new("produce", topic, &load, interrupt.is_received());
    report.acknowledged = Some(Measured::timed(&stats.snapshot()));
    report.count_failures(&stats.snapshot());
    Ok(report)
}
