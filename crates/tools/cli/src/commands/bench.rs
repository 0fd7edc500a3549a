//! `highwater bench`: generates load and measures throughput and latency.
//!
//! With `--rate`, the load is open-loop: each record has a fixed due time, whether or not the cluster keeps up.
//! Latency is measured from the due time, so it includes the delay of records that are sent late. Without
//! `--topic`, each run creates a temporary topic and deletes it afterwards.

mod consume;
mod due_time_header;
mod latency;
mod load_generator;
mod payload;
mod produce;
mod report;
mod schedule;
mod stats;
mod topic;

use std::pin::pin;
use std::time::{Duration, Instant};

use clap::Subcommand;
use highwater_client::Client;
use tokio::time::interval;

use crate::args::GlobalArgs;
use crate::error::CliError;
use crate::interrupt::Interrupt;
use crate::output::{ProgressBar, bytes};
use crate::runtime::Command;
use report::Report;
use schedule::RunLength;
use stats::Stats;
use topic::{BenchTopic, TopicArgs};

const REDRAW_INTERVAL: Duration = Duration::from_millis(200);
/// Duration of a run if neither `--duration` nor `--records` is given.
const DURATION: Duration = Duration::from_secs(10);

/// The measurements of `highwater bench`.
#[derive(Debug, Subcommand)]
pub enum BenchCommand {
    /// Measure how fast the cluster accepts records, or the latency of acknowledgements at a fixed rate
    #[command(after_help = crate::examples!(
        "highwater bench produce                                  # the maximum throughput",
        "highwater bench produce --rate 20000 --duration 1m       # the latency at this rate",
        "highwater bench produce --replication-factor 3 --partitions 12 --producers 4 --compression lz4",
    ))]
    Produce(produce::ProduceBenchArgs),
    /// Measure how fast records are read from an existing topic, or from a temporary one that is filled first
    #[command(after_help = crate::examples!(
        "highwater bench consume                                  # fills a topic and reads it",
        "highwater bench consume --topic orders --consumers 8     # eight consumers, each reads everything",
    ))]
    Consume(consume::ConsumeBenchArgs),
    /// Measure end-to-end latency, from a record's due time until it is acknowledged and until a consumer reads
    /// it
    #[command(after_help = crate::examples!(
        "highwater bench latency --rate 1000 --duration 1m",
        "highwater bench latency --replication-factor 3 --durability memory",
    ))]
    Latency(latency::LatencyBenchArgs),
}

/// Measures a cluster, and prints the report.
pub fn run(command: BenchCommand, global: &GlobalArgs) -> Command<'_> {
    Box::pin(bench(command, global))
}

async fn bench(command: BenchCommand, global: &GlobalArgs) -> Result<(), CliError> {
    match command {
        BenchCommand::Produce(args) => produce::run(args, global).await,
        BenchCommand::Consume(args) => consume::run(args, global).await,
        BenchCommand::Latency(args) => latency::run(args, global).await,
    }
}

/// Prepares the topic, runs `measure`, deletes the topic if it is temporary, and prints the report.
async fn run_on_topic(
    args: &TopicArgs,
    global: &GlobalArgs,
    measure: impl AsyncFnOnce(&BenchTopic, &Client, Interrupt) -> Result<Report, CliError>,
) -> Result<(), CliError> {
    let client = Client::with_config(global.client_config()?)?;
    let interrupt = Interrupt::start()?;
    let topic = BenchTopic::prepare(args, &client).await?;
    let measured = measure(&topic, &client, interrupt).await;
    topic.clean_up(&client).await;
    measured?.print(global.output)
}

/// Awaits a future while displaying the progress of the run.
async fn with_progress<T>(
    doing: &str,
    stats: &Stats,
    length: RunLength,
    running: impl Future<Output = T>,
) -> T {
    let began = Instant::now();
    let bar = ProgressBar::new(match length {
        RunLength::Records(records) => Some(records),
        RunLength::Time(duration) => Some(milliseconds(duration)),
        RunLength::Unbounded => None,
    });
    let mut running = pin!(running);
    let mut looks = interval(REDRAW_INTERVAL);
    loop {
        tokio::select! {
            biased;
            done = &mut running => return done,
            _ = looks.tick() => {
                let far = stats.snapshot();
                let done = match length {
                    RunLength::Time(duration) => milliseconds(began.elapsed().min(duration)),
                    RunLength::Records(_) | RunLength::Unbounded => far.records,
                };
                let (records, bytes) = (far.records_per_second(), bytes(far.bytes_per_second()));
                bar.show(done, &format!("{doing}  {records} records/s  {bytes}/s"));
            }
        }
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
