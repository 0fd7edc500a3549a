//! A short simulation that runs on every change. For longer runs, see `tests/faults/simulation/README.md`.
//!
//! `HIGHWATER_SEED` and `HIGHWATER_SEEDS` choose the seeds of the run with the default options. The other runs always
//! have the same seeds.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a failed test shows the output")]

use std::env;
use std::process::{Command, Output};

use highwater_harness::{is_quick, skip};

const FULL_ONLY: &str = "a further mode: .ci/run --full runs it";

/// A quick run has one seed of each mode that it does not skip.
fn count(full: &str) -> &str {
    if is_quick() { "1" } else { full }
}

fn simulate(arguments: &[&str]) -> Output {
    let output = Command::new(env!("CARGO_BIN_EXE_simulation")).args(arguments).output();
    let output = output.expect("the program is built with its tests");
    print!("{}", String::from_utf8_lossy(&output.stdout));
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    output
}

/// Runs a seed and returns its result line, which ends with the hash of the trace.
fn result_of(seed: &str) -> String {
    let output = simulate(&["--seed", seed]);
    assert!(output.status.success(), "seed {seed} found a violation");
    let printed = String::from_utf8(output.stdout).expect("UTF-8");
    printed.lines().find(|line| line.contains("trace")).expect("a line with the result").to_owned()
}

#[test]
fn a_seed_repeats_its_trace_and_another_seed_has_another_one() {
    let first = result_of("1");
    assert_eq!(result_of("1"), first, "the run depends on more than the seed");
    assert_ne!(result_of("2"), first);
}

#[test]
fn a_cluster_loses_no_acknowledged_record_under_faults_and_heals() {
    if is_quick() {
        return skip(FULL_ONLY);
    }
    let seeds = highwater_harness::seeds(100..108);
    let (first, count) = (seeds.start.to_string(), (seeds.end - seeds.start).to_string());
    let output = simulate(&["--seed", &first, "--seeds", &count]);
    assert!(output.status.success(), "a promise was broken; the output has the command that repeats the seed");
}

#[test]
fn nothing_grows_in_a_month_of_churn() {
    let output = simulate(&["--seed", "1", "--days", count("30")]);
    assert!(output.status.success(), "the output names what has grown");
}

#[test]
fn replicas_with_damaged_batches_on_all_nodes_heal_by_themselves() {
    let output = simulate(&["--faults", "damaged-batches,isolate", "--seed", "1", "--seeds", count("4")]);
    assert!(output.status.success(), "a promise was broken; the output has the command that repeats the seed");
}

#[test]
fn members_of_a_classic_group_process_every_record_under_faults() {
    if is_quick() {
        return skip(FULL_ONLY);
    }
    let output = simulate(&["--classic-group", "--seed", "1", "--seeds", "4"]);
    assert!(output.status.success(), "a promise was broken; the output has the command that repeats the seed");
}

#[test]
fn an_operator_who_believes_every_word_loses_nothing_and_causes_no_outage() {
    if is_quick() {
        return skip(FULL_ONLY);
    }
    let output = simulate(&["--operator", "--seed", "1"]);
    assert!(output.status.success(), "a promise was broken; the output has the command that repeats the seed");
}

#[test]
fn clients_keep_writing_while_a_machine_half_works_in_each_way() {
    if is_quick() {
        return skip(FULL_ONLY);
    }
    let output = simulate(&["--half-working", "--seed", "0", "--seeds", "10", "--keep-going"]);
    assert!(output.status.success(), "a promise was broken; the output has the command that repeats the seed");
}

#[test]
fn a_slow_majority_does_all_its_work_and_no_plan_stops_it() {
    if is_quick() {
        return skip(FULL_ONLY);
    }
    let output = simulate(&["--hardship", "--seed", "7", "--seeds", "3"]);
    assert!(output.status.success(), "a promise was broken; the output has the command that repeats the seed");
}

#[test]
fn each_advice_for_full_disks_frees_them() {
    if is_quick() {
        return skip(FULL_ONLY);
    }
    let output = simulate(&["--full-disks", "--seed", "1", "--seeds", "4"]);
    assert!(output.status.success(), "a promise was broken; the output has the command that repeats the seed");
}

#[test]
fn a_tiered_partition_keeps_its_records_when_it_continues_from_an_outdated_survivor() {
    let output = simulate(&["--survivor", "--seed", "1", "--seeds", if is_quick() { "1" } else { "4" }]);
    assert!(output.status.success(), "a promise was broken; the output has the command that repeats the seed");
}

#[test]
fn a_compacted_topic_keeps_the_newest_value_of_each_key_under_faults() {
    if is_quick() {
        return skip(FULL_ONLY);
    }
    let output = simulate(&["--compaction", "--seed", "1", "--seeds", "4"]);
    assert!(output.status.success(), "a promise was broken; the output has the command that repeats the seed");
}

#[test]
fn transactions_are_atomic_and_are_copied_exactly_once_under_faults() {
    if is_quick() {
        return skip(FULL_ONLY);
    }
    let output = simulate(&["--transactions", "--seed", "1", "--seeds", "3"]);
    assert!(output.status.success(), "a promise was broken; the output has the command that repeats the seed");
}

#[test]
fn features_that_meet_on_the_same_topics_agree_with_the_model() {
    let output = simulate(&["--mix", "--seed", "1", "--seeds", count("18")]);
    assert!(output.status.success(), "a promise was broken; the output has the command that repeats the seed");
}

#[test]
fn a_failing_bucket_loses_no_record_and_no_restore_point() {
    if is_quick() {
        return skip(FULL_ONLY);
    }
    let output = simulate(&["--bucket", "--compaction", "--seed", "1", "--seeds", "3"]);
    assert!(output.status.success(), "a promise was broken; the output has the command that repeats the seed");
}

#[test]
fn workers_of_a_queue_lose_no_message_under_faults() {
    if is_quick() {
        return skip(FULL_ONLY);
    }
    let output = simulate(&["--only-queue", "--seed", "1", "--seeds", "4"]);
    assert!(output.status.success(), "a promise was broken; the output has the command that repeats the seed");
}

#[test]
fn a_cluster_with_certificates_keeps_its_promises_and_its_seeds_repeat_their_traces() {
    if is_quick() {
        return skip(FULL_ONLY);
    }
    let repeated = ["--tls", "--classic-group", "--seed", "1", "--seeds", "3", "--jobs", "2"];
    let [first, second] = [(); 2].map(|()| simulate(&repeated));
    assert!(first.status.success(), "a promise was broken; the output has the command that repeats the seed");
    let results = |output: &Output| {
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        let mut lines: Vec<_> =
            printed.lines().filter(|line| line.contains("trace")).map(str::to_owned).collect();
        lines.sort_unstable();
        lines
    };
    assert_eq!(results(&first), results(&second), "the runs depend on more than the seed");
}

#[test]
fn an_unknown_mutant_is_refused_with_the_names_of_all() {
    let output = simulate(&["--mutant", "no-such-bug"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("ack-before-fsync"));
}
