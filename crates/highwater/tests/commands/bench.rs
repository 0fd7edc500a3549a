//! Tests the measurements reported by `bench` and the deletion of its topics.

use std::process::Stdio;

use highwater_harness::wait_for;
use serde_json::Value;

use crate::support::node::{Node, started, stderr};

fn measured(node: &Node, args: &str) -> Value {
    let args: Vec<&str> = args.split(' ').chain(["--output", "json"]).collect();
    let output = node.run(&args);
    assert!(output.status.success(), "{args:?}: {}", stderr(&output));
    // Progress bars must appear only on terminals.
    assert!(!stderr(&output).contains('\u{1b}'), "{args:?}: {}", stderr(&output));
    serde_json::from_slice(&output.stdout).expect("JSON")
}

#[test]
fn bench_produce_measures_every_record_and_deletes_its_topic() {
    let (_folder, node) = started();
    let report = measured(
        &node,
        "bench produce --rate 1000 --records 500 --producers 3 --partitions 4 --value-size 100 --linger 20ms",
    );
    let acknowledged = &report["acknowledged"];
    assert_eq!((&acknowledged["records"], &acknowledged["bytes"]), (&500.into(), &50_000.into()), "{report}");
    assert_eq!((&report["is_complete"], &report["records_failed"]), (&true.into(), &0.into()), "{report}");
    // The last of the 500 records is due after 499 ms.
    assert!(acknowledged["elapsed_ms"].as_f64() >= Some(499.0), "{report}");
    let latency = |name: &str| acknowledged["latency_ms"][name].as_f64().expect(name);
    assert!(
        0.0 < latency("p50") && latency("p50") <= latency("p99") && latency("p99") <= latency("max"),
        "{report}"
    );
    // The first record in a batch waits for the `--linger` time.
    assert!(latency("max") >= 20.0, "{report}");
    assert_eq!(node.stdout(&["topic", "list", "--output", "json"]), "[]\n");
}

#[test]
fn bench_latency_measures_acknowledgements_and_reads() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "mine", "--partitions", "2"]);
    assert!(node.feed(&["produce", "mine"], b"of somebody else\n").status.success());
    let report = measured(&node, "bench latency --rate 500 --records 200 --topic mine");
    assert_eq!(
        (&report["acknowledged"]["records"], &report["read"]["records"]),
        (&200.into(), &200.into()),
        "{report}"
    );
    assert!(report["read"]["latency_ms"]["p50"].as_f64() > Some(0.0), "{report}");
    assert!(node.stdout(&["topic", "list"]).contains("mine"), "a topic that was named stays");
}

#[test]
fn every_consumer_of_bench_consume_reads_all_records() {
    let (_folder, node) = started();
    let report = measured(&node, "bench consume --records 3000 --value-size 100 --consumers 2");
    assert_eq!(
        (&report["read"]["records"], &report["read"]["bytes"]),
        (&6000.into(), &600_000.into()),
        "{report}"
    );
    node.stdout(&["topic", "create", "lines"]);
    assert!(node.feed(&["produce", "lines"], b"a\nbc\n").status.success());
    let report = measured(&node, "bench consume --topic lines");
    assert_eq!((&report["read"]["records"], &report["read"]["bytes"]), (&2.into(), &3.into()), "{report}");
}

#[test]
fn ctrl_c_ends_a_bench_with_its_results_so_far() {
    let (_folder, node) = started();
    let bench = node
        .command(&["bench", "produce", "--rate", "200", "--duration", "1h", "--output", "json"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary runs");
    let has_records = || {
        let topics: Value =
            serde_json::from_str(&node.stdout(&["topic", "list", "--output", "json"])).expect("JSON");
        let Some(name) = topics[0]["name"].as_str() else { return false };
        let last = node.run(&["consume", name, "--from", "10", "-n", "1", "--until-end"]);
        !last.stdout.is_empty()
    };
    wait_for("records come", has_records);
    let pid = rustix::process::Pid::from_child(&bench);
    rustix::process::kill_process(pid, rustix::process::Signal::INT).expect("it is there");
    let output = bench.wait_with_output().expect("it ends");
    assert!(output.status.success(), "{}", stderr(&output));
    let report: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(report["is_complete"], false, "{report}");
    assert!(report["acknowledged"]["records"].as_u64() > Some(0), "{report}");
    assert_eq!(node.stdout(&["topic", "list", "--output", "json"]), "[]\n");
}
