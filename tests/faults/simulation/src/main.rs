//! Simulates entire clusters in a single thread: real nodes and clients on simulated disks, clocks and
//! connections, with injected faults. A run depends only on its seed, and every promise is checked.
//!
//! ```text
//! cargo run -p simulation -- --seeds 100                       100 seeds, from a random one
//! cargo run -p simulation -- --seed 42                         seed 42 again
//! cargo run -p simulation -- --seeds 100 --classic-group       the same with a group of Kafka's clients
//! cargo run -p simulation -- --seeds 100 --only-queue          little else than workers of a queue
//! cargo run -p simulation -- --seeds 100 --operator            an operator who believes every word
//! cargo run -p simulation -- --seeds 100 --half-working        progress while one machine half works
//! cargo run -p simulation -- --seeds 100 --mix                 features that meet, against a model
//! cargo run -p simulation -- --seeds 100 --tls                 the same with certificates and logins
//! cargo run -p simulation -- --seed 42 --trace                 seed 42 again, printing every event
//! cargo run -p simulation --features mutants -- --mutant all   how many seeds it takes to find each bug
//! ```
//!
//! Each seed runs in a separate process, so seeds cannot influence each other.

mod aging;
mod certificates;
mod clients;
mod clock;
mod console;
mod faults;
mod features;
mod firewall;
mod group_checker;
mod hardship;
mod impairment;
mod kernel;
mod known_bugs;
mod links;
mod machine;
mod network;
mod partition;
mod process;
mod queue_checker;
mod rehearsal;
mod replicas;
mod run;
mod seed_runner;
mod seeded_random;
mod simulator;
mod trace;

use std::process::ExitCode;

use clap::Parser;
use clap::builder::ArgPredicate;
use highwater_harness::random_seed;
use mimalloc::MiMalloc;
use stats_alloc::StatsAlloc;

use crate::clients::mix::stubs::StubLoad;
use crate::faults::FaultKind;
use crate::features::Feature;
use crate::hardship::Hardship;
use crate::impairment::Impairment;
use crate::run::Options;

/// A seed spends a tenth of its time in the system's allocator otherwise. The wrapper counts the bytes for `--days`.
#[global_allocator]
static ALLOCATOR: StatsAlloc<MiMalloc> = StatsAlloc::new(MiMalloc);

/// Simulates clusters, injects faults, and checks every promise.
#[derive(Parser, Clone)]
struct Arguments {
    /// Number of seeds to run.
    #[arg(long, default_value_t = 1)]
    seeds: u64,
    /// The first seed. The default is a random one, or 1 with `--mutant`, whose results are compared between runs.
    #[arg(long, default_value_t = random_seed(), hide_default_value = true)]
    #[arg(default_value_if("mutant", ArgPredicate::IsPresent, "1"))]
    seed: u64,
    /// Number of seeds that run at the same time. The default is the number of CPUs.
    #[arg(long)]
    jobs: Option<usize>,
    /// Number of nodes in each cluster. By default, the seed decides.
    #[arg(long, value_parser = clap::value_parser!(u64).range(3..=9))]
    nodes: Option<u64>,
    /// Add a consumer group whose members use Kafka's classic protocol.
    #[arg(long)]
    classic_group: bool,
    /// Run workers of a queue with every seed, and keep all other load to a minimum.
    #[arg(long, conflicts_with = "classic_group")]
    only_queue: bool,
    /// Instead of random faults, let an operator stop whichever node the cluster calls safe, start twins and forget to mount
    /// disks, while the balancer runs.
    #[arg(long, conflicts_with_all = ["only_queue", "faults"])]
    operator: bool,
    /// Instead of random faults, let one machine half work for 25 s, and check progress meanwhile. The last digit of
    /// the seed selects the fault.
    #[arg(long, conflicts_with_all = ["only_queue", "faults", "operator", "compaction", "transactions", "bucket"])]
    half_working: bool,
    /// Instead of random faults, make disks or links slow and take one node out of service. The rest must write, commit,
    /// create topics and survive plans.
    #[arg(long, conflicts_with_all = ["only_queue", "faults", "operator", "half_working", "mix"])]
    hardship: bool,
    /// Instead of random faults, fill disks of unequal size with records, and then follow the status's advice.
    #[arg(long, conflicts_with_all = ["only_queue", "faults", "operator", "half_working", "hardship", "mix", "days"])]
    full_disks: bool,
    /// Instead of random faults, lose two of a tiered partition's three disks, and continue from the third.
    #[arg(long, conflicts_with_all = ["nodes", "only_queue", "faults", "operator", "half_working", "hardship", "mix", "days", "full_disks"])]
    survivor: bool,
    /// Let each seed draw its own mix of transactions, compaction, queues, deletions and resets on the same topics.
    #[arg(long, conflicts_with_all = ["only_queue", "operator", "half_working", "classic_group"])]
    mix: bool,
    /// What clients with nothing but generated stubs do in the mix. By default, the seed decides.
    #[arg(long, value_enum, requires = "mix")]
    stubs: Option<StubLoad>,
    /// Instead of faults, let topics, groups, producers, connections and queues come and go for this many days. From 30
    /// days on, check that the nodes level off.
    #[arg(long, conflicts_with_all = [
        "nodes", "classic_group", "only_queue", "faults", "operator", "half_working", "hardship", "mix", "compaction",
        "transactions", "bucket", "tls",
    ])]
    days: Option<usize>,
    /// Add a compacted topic, whose keys are set, deleted and read as a table.
    #[arg(long)]
    compaction: bool,
    /// Add transactions that end in every way, and a group that copies them exactly once.
    #[arg(long)]
    transactions: bool,
    /// Also back up and tier all topics, to a bucket that is slow, fails and answers late
    #[arg(long)]
    bucket: bool,
    /// Use TLS for all connections. Nodes and clients log in with certificates.
    #[arg(long)]
    tls: bool,
    /// Inject only these kinds of faults, separated by commas.
    #[arg(long, value_enum, value_delimiter = ',')]
    faults: Vec<FaultKind>,
    /// Do not start new seeds after this many minutes.
    #[arg(long)]
    minutes: Option<f64>,
    /// Continue after a seed fails.
    #[arg(long)]
    keep_going: bool,
    /// Inject this bug, and run seeds until one finds it. "all" does this for each bug in turn. Requires the
    /// `mutants` feature.
    #[arg(long)]
    mutant: Option<String>,
    /// Print every event.
    #[arg(long)]
    trace: bool,
    /// Run a single seed in this process. The program starts itself with this option for each seed.
    #[arg(long, hide = true)]
    alone: bool,
}

impl Arguments {
    fn options(&self) -> Options {
        let is_drawn = |feature: Feature| self.mix && feature.is_in(self.seed);
        Options {
            seed: self.seed,
            nodes: self.nodes.or(self.survivor.then_some(clients::survivor_probe::NODES)),
            days: self.days,
            has_classic_group: self.classic_group,
            has_only_queue: self.only_queue,
            has_operator: self.operator,
            impairment: self.half_working.then(|| Impairment::of_seed(self.seed)),
            hardship: self.hardship.then(|| Hardship::of_seed(self.seed)),
            has_small_disks: self.full_disks,
            loses_majority: self.survivor,
            has_tls: self.tls || is_drawn(Feature::Tls),
            has_compaction: self.compaction,
            has_transactions: self.transactions,
            has_bucket: self.bucket || self.survivor || is_drawn(Feature::Bucket),
            has_mix: self.mix,
            stubs: self.stubs.unwrap_or(if self.mix { StubLoad::of_seed(self.seed) } else { StubLoad::Off }),
            faults: self.faults.clone(),
            mutant: self.mutant.clone(),
            prints_trace: self.trace,
        }
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if arguments.alone {
        return seed_runner::run_one(&arguments.options());
    }
    match &arguments.mutant {
        Some(_) => known_bugs::survey(&arguments),
        None => seed_runner::run_all_and_print(&arguments),
    }
}
