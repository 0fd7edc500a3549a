//! Compares Highwater, Kafka and NATS on one machine. The servers take turns running the same workloads. The
//! output shows each server's rates and CPU time, the ratios between the servers, and the limits of the
//! machine.
//!
//! The servers must already be running. The benchmark README explains how to start them and which conditions
//! differ between them.
#![expect(clippy::print_stdout, reason = "prints its results to standard output")]

mod contender;
mod durability;
mod highwater;
mod kafka;
mod nats;
mod program;
mod progress;
mod ready_batches;
mod ready_over_kafka;
mod table;
mod workload;

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use highwater_benches::{BenchError, MachineLimits, Usage};
use highwater_client::{Client, ClientConfig, Profile};

use contender::{Contender, System};
use durability::Durability;
use highwater::Highwater;
use kafka::Kafka;
use nats::Nats;
use program::Program;
use progress::Progress;
use table::Row;
use workload::{Run, Workload, WorkloadSize};

/// Runs the same workloads on Highwater, Kafka and NATS in turn, and prints the results and their ratios
#[derive(Parser)]
struct Arguments {
    /// The gRPC addresses of a Highwater cluster
    #[arg(long, value_delimiter = ',', required = true, value_name = "HOST:PORT,…")]
    highwater: Vec<String>,
    /// The process ids of the Highwater nodes, to measure their CPU time
    #[arg(long, value_delimiter = ',', value_name = "PID,…")]
    highwater_pids: Vec<u32>,
    /// The profile with which to log in to a Highwater cluster with TLS. The workload `callers` does not support TLS
    #[arg(long, value_name = "FILE")]
    profile: Option<PathBuf>,
    /// The Kafka addresses of the Highwater cluster, to measure it with Kafka's tools as well
    #[arg(long, requires = "kafka_tools", value_name = "HOST:PORT,…")]
    highwater_kafka: Option<String>,
    /// The gRPC addresses of another Highwater cluster without TLS: an earlier version, or the same one if --profile is given
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT,…")]
    baseline: Vec<String>,
    /// The process ids of its nodes
    #[arg(long, value_delimiter = ',', value_name = "PID,…")]
    baseline_pids: Vec<u32>,
    /// The bootstrap addresses of a Kafka cluster
    #[arg(long, requires = "kafka_tools", value_name = "HOST:PORT,…")]
    kafka: Option<String>,
    /// The process ids of the Kafka brokers
    #[arg(long, value_delimiter = ',', value_name = "PID,…")]
    kafka_pids: Vec<u32>,
    /// A program that runs Kafka's tools: `PROGRAM topics …`, `PROGRAM producer-perf …` and `PROGRAM
    /// consumer-perf …`
    #[arg(long, value_name = "PROGRAM")]
    kafka_tools: Option<PathBuf>,
    /// A file with properties for Kafka's tools, to measure clusters with TLS
    #[arg(long, requires = "kafka_tools", value_name = "FILE")]
    kafka_config: Option<String>,
    /// The addresses of a NATS cluster. It syncs each message only with `sync_interval: always`
    #[arg(long, requires = "nats_tools", value_name = "HOST:PORT,…")]
    nats: Option<String>,
    /// The process ids of the NATS servers
    #[arg(long, value_delimiter = ',', value_name = "PID,…")]
    nats_pids: Vec<u32>,
    /// The program `nats-load`, built from benches/load
    #[arg(long, value_name = "PROGRAM")]
    nats_tools: Option<PathBuf>,
    /// The sizes of the values, in bytes
    #[arg(long, value_delimiter = ',', default_value = "100,1024")]
    sizes: Vec<usize>,
    #[command(flatten)]
    load: WorkloadSize,
    /// The workloads to run. `singles`, `clients` and `callers` compare Highwater with NATS, all others with
    /// Kafka
    #[arg(long, value_delimiter = ',', default_value = "batches,singles")]
    workloads: Vec<Workload>,
    /// The durability of Highwater's topics
    #[arg(long, value_delimiter = ',', default_value = "fsync")]
    durability: Vec<Durability>,
    /// Number of warm-up runs, which are not measured. They give the JVM time to compile Kafka's code
    #[arg(long, default_value_t = 6)]
    warm_ups: usize,
    /// Number of measured runs
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// A directory on the disk that the servers use, to measure the limits of that disk
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    directory: PathBuf,
}

#[tokio::main]
async fn main() -> Result<(), BenchError> {
    let arguments = Arguments::parse();
    let contenders = contenders(&arguments)?;
    let mut limits = MachineLimits::prepare(&arguments.directory)?;
    let runs = arguments.sizes.len() * (arguments.warm_ups + arguments.rounds) * contenders.len();
    let (mut rows, mut progress) = (Vec::new(), Progress::of(runs));
    for &size in &arguments.sizes {
        let mut measured = contenders.iter().map(|contender| Row::new(contender, size)).collect::<Vec<_>>();
        for contender in &contenders {
            contender.prepare(size).await?;
        }
        for _ in 0..arguments.warm_ups {
            for contender in &contenders {
                progress.run("warm-up", contender, size);
                run_once(contender, size).await?;
            }
        }
        for _ in 0..arguments.rounds {
            write_back()?;
            let synced = limits.measure()?;
            for (contender, row) in contenders.iter().zip(&mut measured) {
                progress.run("measured", contender, size);
                let (run, cpu) = run_once(contender, size).await?;
                row.add(&run, cpu, synced);
            }
        }
        for contender in &contenders {
            contender.clear(size).await?;
        }
        rows.extend(measured);
    }
    if arguments.rounds > 0 {
        print!("{}", table::render(&rows, &limits));
    }
    Ok(())
}

/// Lists the contenders: for each workload, every server that supports it. Highwater is listed once per
/// durability setting. Servers without an address are left out.
fn contenders(arguments: &Arguments) -> Result<Vec<Contender>, BenchError> {
    let load = &arguments.load;
    let config = match &arguments.profile {
        Some(path) => ClientConfig::from_profile(&Profile::read(path)?),
        None => ClientConfig::new(&arguments.highwater),
    };
    let config = ClientConfig { servers: arguments.highwater.clone(), ..config };
    let client = Client::with_config(config.clone())?;
    let mut contenders = Vec::new();
    for &workload in &arguments.workloads {
        let mut join = |system| contenders.push(Contender { system, workload });
        for durability in Durability::settings(&arguments.durability) {
            let highwater = |topic_prefix| Highwater {
                client: client.clone(),
                config: config.clone(),
                address: arguments.highwater[0].clone(),
                topic_prefix,
                durability: durability.to_owned(),
                load: load.clone(),
                processes: arguments.highwater_pids.clone(),
            };
            join(System::Highwater(highwater("compare")));
            if let Some(address) = arguments.baseline.first().cloned() {
                let config = ClientConfig::new(&arguments.baseline);
                let (client, processes) =
                    (Client::with_config(config.clone())?, arguments.baseline_pids.clone());
                join(System::Baseline(Highwater {
                    client,
                    config,
                    address,
                    processes,
                    ..highwater("compare")
                }));
            }
            // Ready-made batches are sent without TLS.
            if matches!(workload, Workload::Batches | Workload::Reading) && arguments.profile.is_none() {
                join(System::ReadyBatches(highwater("compare")));
                if let Some(kafka) = &arguments.highwater_kafka {
                    join(System::ReadyOverKafka(highwater("compare"), kafka.clone()));
                }
            }
            if let Some(bootstrap) = arguments.highwater_kafka.as_ref().filter(|_| !workload.is_without_kafka())
                && let Some(client) = kafka_tools(arguments, bootstrap, false, &arguments.highwater_pids)
            {
                join(System::KafkaClient(highwater("compare-kafka-client"), client));
            }
        }
        peers(arguments, workload).into_iter().for_each(join);
    }
    Ok(contenders)
}

/// Lists the other systems that support a workload.
fn peers(arguments: &Arguments, workload: Workload) -> Vec<System> {
    if workload.is_without_kafka() {
        let nats = arguments.nats.as_ref().zip(arguments.nats_tools.as_ref()).map(|(servers, tools)| Nats {
            tools: Program::new(tools),
            servers: servers.clone(),
            load: arguments.load.clone(),
            processes: arguments.nats_pids.clone(),
        });
        return nats.into_iter().map(System::Nats).collect();
    }
    let flushes: &[bool] = match workload {
        Workload::Batches | Workload::Partitions => &[false, true],
        _ => &[false],
    };
    let kafka =
        |flushes: &bool| kafka_tools(arguments, arguments.kafka.as_ref()?, *flushes, &arguments.kafka_pids);
    flushes.iter().filter_map(kafka).map(System::Kafka).collect()
}

/// Returns Kafka's tools for a cluster, if the arguments name them.
fn kafka_tools(arguments: &Arguments, bootstrap: &str, flushes: bool, processes: &[u32]) -> Option<Kafka> {
    Some(Kafka {
        tools: Program::new(arguments.kafka_tools.as_ref()?),
        bootstrap: bootstrap.to_owned(),
        config: arguments.kafka_config.clone(),
        flushes,
        load: arguments.load.clone(),
        processes: processes.to_vec(),
    })
}

/// Runs the workload once and measures the server's CPU time.
async fn run_once(contender: &Contender, size: usize) -> Result<(Run, Option<Duration>), BenchError> {
    write_back()?;
    let before = Usage::cpu_of(contender.processes())?;
    let run = contender.run(size).await?;
    let cpu = Usage::cpu_of(contender.processes())?.saturating_sub(before);
    Ok((run, (!contender.processes().is_empty()).then_some(cpu)))
}

/// Flushes the page cache to disk, so that leftover writes do not slow down the next run.
fn write_back() -> Result<(), BenchError> {
    Program::new("sync").run(std::iter::empty::<&str>()).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        use clap::CommandFactory as _;
        Arguments::command().debug_assert();
        assert!(Arguments::try_parse_from(["compare", "--highwater", "a:1", "--kafka", "b:2"]).is_err());
    }

    #[test]
    fn durabilities_can_be_chosen_by_name_or_with_both() {
        for (typed, settings) in [
            ("fsync", &["fsync"][..]),
            ("memory", &["memory"]),
            ("both", &["fsync", "memory"]),
            ("memory,fsync", &["fsync", "memory"]),
            ("both,fsync", &["fsync", "memory"]),
        ] {
            let parsed = Arguments::try_parse_from(["compare", "--highwater", "a:1", "--durability", typed]);
            let arguments = parsed.unwrap_or_else(|error| panic!("{typed}: {error}"));
            assert_eq!(Durability::settings(&arguments.durability), settings, "{typed}");
        }
        let refused = Arguments::try_parse_from(["compare", "--highwater", "a:1", "--durability", "disk"]);
        assert!(refused.is_err_and(|error| error.to_string().contains("both")));
    }
}
