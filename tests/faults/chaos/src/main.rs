//! Injects faults into a real cluster under load and checks every record.
//!
//! ```text
//! cargo run --release -p highwater-chaos -- --minutes 30                 all faults, repeatedly
//! cargo run --release -p highwater-chaos -- --minutes 10 --faults kill   kills a leader every 10 s
//! cargo run --release -p highwater-chaos -- --minutes 30 --seed 42       replays the faults of an earlier run
//! cargo run -p highwater-chaos -- --short                                one short round, in 90 s
//! ```
//!
//! The program requires root for namespaces and loop devices. It prints the seed, one line per fault, a
//! table, and a one-line summary of the run. If a promise was broken, it keeps the nodes' logs and exits with
//! code 1.

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use highwater_chaos::group::member;
use highwater_chaos::run::{Plan, run};
use highwater_chaos::schedule::{Bounds, FaultKind};
use highwater_chaos::{namespaces, requirements};

type Failure = Box<dyn std::error::Error>;

/// Injects faults into a real cluster under load, and checks every record.
#[derive(Parser)]
struct Arguments {
    /// Inject faults for this many minutes. Without this option, inject one round of faults.
    #[arg(long)]
    minutes: Option<u64>,
    /// Inject each kind of fault once, for about two seconds, without breaks in between.
    /// Outages and half-working machines take longer, and are left out unless `--faults` names them.
    #[arg(long, conflicts_with = "minutes")]
    short: bool,
    /// Repeat the faults of the run with this seed.
    #[arg(long)]
    seed: Option<u64>,
    /// Whether the nodes use TLS and all clients log in. By default, only runs with an odd seed use TLS.
    #[arg(long, value_name = "BOOL")]
    tls: Option<bool>,
    /// Inject only these faults, separated by commas.
    #[arg(long, value_delimiter = ',')]
    faults: Vec<FaultKind>,
    /// The minimum time between the starts of two consecutive faults, in seconds.
    #[arg(long, default_value_t = 10)]
    every: u64,
    /// How many records each of the five producers sends per second.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// How many messages are put into the queue per second.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    messages: u32,
    /// Leave out the load of transactions.
    #[arg(long)]
    no_transactions: bool,
    /// Add the producers of librdkafka, Java and franz-go with their default settings, and so without TLS.
    #[arg(long, conflicts_with = "tls")]
    default_producers: bool,
}

#[allow(clippy::print_stderr, reason = "a program for the terminal")]
fn main() -> ExitCode {
    let outcome = if member::is_member() {
        member::run().map(|()| ExitCode::SUCCESS).map_err(Failure::from)
    } else if namespaces::is_inside() {
        run_inside()
    } else {
        run_outside()
    };
    outcome.unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::FAILURE
    })
}

/// Checks the arguments and the machine, then re-executes this program in its own namespaces.
fn run_outside() -> Result<ExitCode, Failure> {
    let arguments = Arguments::parse();
    let kinds = arguments.kinds(true);
    if kinds.iter().any(|kind| kind.changes_clock() || kind.changes_syncs()) {
        requirements::for_all_faults()?;
    } else {
        requirements::for_every_run()?;
    }
    if arguments.default_producers {
        // The namespaces have no way to the package registries.
        highwater_chaos::install_producers()?;
    }
    let status = namespaces::run_inside()?;
    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

#[tokio::main]
#[allow(clippy::print_stdout, reason = "a program for the terminal")]
async fn run_inside() -> Result<ExitCode, Failure> {
    namespaces::prepare()?;
    let plan = Arguments::parse().plan();
    let seed = plan.seed;
    println!("seed {seed}");
    let directory = tempfile::Builder::new().prefix("highwater-chaos-").tempdir()?;
    let summary = match run(&plan, directory.path(), |line| println!("{line}")).await {
        Ok(summary) => summary,
        Err(error) => {
            println!("the nodes' logs are in {}", directory.keep().display());
            return Err(error.into());
        }
    };
    println!("\n{summary}\n{}", summary.line());
    if summary.report.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    println!("--seed {seed} repeats these faults; the nodes' logs are in {}", directory.keep().display());
    Ok(ExitCode::FAILURE)
}

impl Arguments {
    /// Returns the kinds of faults. Without TLS, there are no certificates to renew.
    fn kinds(&self, has_tls: bool) -> Vec<FaultKind> {
        let kinds = if self.faults.is_empty() { &FaultKind::ALL[..] } else { &self.faults };
        let is_brief = self.short && self.faults.is_empty();
        let kinds = kinds
            .iter()
            .copied()
            .filter(|kind| !(is_brief && (kind.is_half_working() || *kind == FaultKind::Outages)));
        kinds.filter(|kind| has_tls || *kind != FaultKind::Renew).collect()
    }

    fn plan(&self) -> Plan {
        let seed = self.seed.unwrap_or_else(highwater_harness::random_seed);
        let has_tls = self.tls.unwrap_or(!seed.is_multiple_of(2) && !self.default_producers);
        Plan {
            seed,
            has_tls,
            has_transactions: !self.no_transactions,
            has_default_producers: self.default_producers,
            kinds: self.kinds(has_tls),
            bounds: if self.short { Bounds::short() } else { Bounds::long() },
            minutes: self.minutes,
            fault_interval: if self.short { Duration::ZERO } else { Duration::from_secs(self.every) },
            send_interval: Duration::from_secs(1) / self.rate,
            message_interval: Duration::from_secs(1) / self.messages,
        }
    }
}
