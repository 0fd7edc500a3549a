//! The short chaos test, which runs on every change. For the long one, use `cargo run --release -p
//! highwater-chaos`.
//!
//! The test requires root. If root privileges or a tool is missing, it is skipped. If `CI` is set, it fails
//! instead.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::process::Command;

use highwater_chaos::requirements;
use highwater_harness::{is_quick, kafka_jars, seed, skip, skip_outside_ci};

#[test]
fn faults_under_load_break_no_promise() {
    if let Err(reason) = requirements::for_all_faults() {
        return skip_outside_ci(&reason);
    }
    if let Err(reason) = kafka_jars() {
        skip(&format!("Kafka's clients take no part: {reason}"));
    }
    let seed = seed();
    // Use half of the normal load, so that the consumer group can catch up in time after each fault. The
    // clients and nodes are debug builds and share the machine with other tests.
    let load = "--rate 50 --messages 10 --no-transactions";
    if is_quick() {
        run(seed, &format!("{load} --faults kill,isolate,pause,power"));
        return skip("further faults, transactions and machines that half work: .ci/run --full runs them");
    }
    run(seed, load);
    // That load already keeps two cores busy, so most transactions beside it would time out.
    run(seed, "--rate 5 --messages 2 --tls false --faults kill,isolate,pause");
    // These faults last longer. With a light load, the clients have little to catch up on afterwards.
    let faults = "hung-disk,no-dial-out,no-dial-in,large-packets,year-ahead,old-copy";
    run(seed, &format!("--rate 10 --messages 2 --tls false --no-transactions --faults {faults}"));
    match highwater_chaos::install_producers() {
        Ok(_) => run(
            seed,
            "--rate 5 --messages 2 --no-transactions --default-producers --faults outages,full-disk,kill",
        ),
        Err(error) => skip(&format!("producers with default settings: {error}")),
    }
}

fn run(seed: u64, options: &str) {
    let mut chaos = Command::new(env!("CARGO_BIN_EXE_highwater-chaos"));
    chaos.args(["--short", "--seed", &seed.to_string()]).args(options.split(' '));
    let output = chaos.output().unwrap();
    println!("{}", String::from_utf8_lossy(&output.stdout));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
