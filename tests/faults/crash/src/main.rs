//! Runs the crash tests for longer than `cargo test` does.
//!
//! ```text
//! cargo run --release -p highwater-crash -- --kills 1000
//! cargo run --release -p highwater-crash -- --power-cuts 200      (as root)
//! cargo run --release -p highwater-crash -- --stops 200           SIGTERM and Ctrl-C in turn
//! cargo run --release -p highwater-crash -- --full-disks 50       (as root)
//! cargo run --release -p highwater-crash -- --failed-syncs 50     (as root, with strace)
//! cargo run --release -p highwater-crash -- --topics 5000         prints what the topics cost
//! cargo run --release -p highwater-crash -- --clock-jumps 10      (with libfaketime)
//! ```
//!
//! Options can be combined. The tests then run one after another. All tests of a run use the same seed, which
//! is printed. `--seed` reproduces the load of an earlier run. The program exits with an error at the first
//! broken promise, or if the machine does not support a fault.

use std::path::Path;
use std::time::Duration;

use clap::Parser;
use highwater_crash::crashes::{killed_under_load, power_cut_under_load};
use highwater_crash::faults::{clock_jump, failed_sync, full_disk, graceful_stop, many_topics, requirements};
use highwater_crash::loop_disk::LoopDisk;

/// Kills a node under load, cuts its power, fills its disk, and checks every acknowledged record.
#[derive(Parser)]
struct Arguments {
    /// Kill the node this many times with `kill -9`.
    #[arg(long, default_value_t = 0)]
    kills: u32,
    /// Cut power to the node's file system this many times. Needs root.
    #[arg(long, default_value_t = 0)]
    power_cuts: u32,
    /// Stop the node this many times, alternating between SIGTERM and Ctrl-C.
    #[arg(long, default_value_t = 0)]
    stops: u32,
    /// Fill the node's disk, then kill and restart the node this many times. Needs root.
    #[arg(long, default_value_t = 0)]
    full_disks: u32,
    /// Make this many syncs fail with EIO, each followed by a power cut. Needs root and strace.
    #[arg(long, default_value_t = 0)]
    failed_syncs: u32,
    /// Create this many topics, restart the node, delete the topics, and print the time and resources used.
    #[arg(long, default_value_t = 0)]
    topics: u32,
    /// Run the clock jump test this many times: back by a year, ahead by ten years, and back to the real time.
    /// Needs libfaketime.
    #[arg(long, default_value_t = 0)]
    clock_jumps: u32,
    /// Repeat the load of the run with this seed.
    #[arg(long)]
    seed: Option<u64>,
}

type Failure = Box<dyn std::error::Error>;

#[tokio::main]
#[allow(clippy::print_stdout, reason = "a program for the terminal")]
async fn main() -> Result<(), Failure> {
    let arguments = Arguments::parse();
    let seed = arguments.seed.unwrap_or_else(highwater_harness::random_seed);
    println!("seed {seed}");
    if arguments.kills > 0 {
        let directory = tempfile::tempdir()?;
        println!("{:?}", killed_under_load(directory.path(), arguments.kills, seed).await?);
    }
    if arguments.power_cuts > 0 {
        let directory = tempfile::tempdir()?;
        let disk = LoopDisk::create(directory.path(), arguments.power_cuts)?;
        let log = directory.path().join("node.log");
        println!("{:?}", power_cut_under_load(&disk, &log, arguments.power_cuts, seed).await?);
    }
    if arguments.stops > 0 {
        let directory = tempfile::tempdir()?;
        graceful_stop::stopped_under_load(directory.path(), arguments.stops, seed).await?;
        println!("{} stops", arguments.stops);
    }
    if arguments.topics > 0 {
        let directory = tempfile::tempdir()?;
        let idle = Duration::from_secs(30);
        let cost = many_topics::created_restarted_and_deleted(directory.path(), arguments.topics, idle).await?;
        println!("{cost:#?}");
    }
    for _ in 0..arguments.clock_jumps {
        let directory = tempfile::tempdir()?;
        clock_jump::clock_jumps_under_load(directory.path(), &requirements::faketime()?, seed).await?;
        println!("the clock jumped");
    }
    disk_faults(&arguments, tempfile::tempdir()?.path(), seed).await
}

#[allow(clippy::print_stdout, reason = "a program for the terminal")]
async fn disk_faults(arguments: &Arguments, directory: &Path, seed: u64) -> Result<(), Failure> {
    let log = directory.join("node.log");
    if arguments.full_disks > 0 {
        let disk = requirements::loop_disk(directory, full_disk::DISK_MIB)?;
        full_disk::full_and_freed(&disk, &log, seed).await?;
        println!("filled and freed");
        drop(disk);
        let disk = requirements::loop_disk(directory, full_disk::DISK_MIB)?;
        full_disk::killed_on_a_full_disk(&disk, &log, arguments.full_disks, seed).await?;
        println!("{} kills on a full disk", arguments.full_disks);
    }
    if arguments.failed_syncs > 0 {
        requirements::strace()?;
        let disk = requirements::loop_disk(directory, full_disk::DISK_MIB)?;
        failed_sync::sync_fails_under_load(&disk, &log, arguments.failed_syncs, seed).await?;
        println!("{} failed syncs", arguments.failed_syncs);
    }
    Ok(())
}
