//! Tests `produce --atomic`, and how an operator finds and aborts the transaction of a producer that has died.

use std::io::Write as _;
use std::process::Stdio;

use highwater_harness::wait_for;
use serde_json::{Value, json};

use crate::support::node::{started, stderr};

const READ: &[&str] = &["consume", "t", "--from", "earliest", "--until-end"];

#[test]
fn an_atomic_input_with_a_bad_line_writes_nothing() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t", "--partitions", "1"]);
    let input = ["good\n".repeat(50_000), "x".repeat(17 << 20)].concat();
    let failed = node.feed(&["produce", "t", "--atomic"], input.as_bytes());
    assert!(
        !failed.status.success() && stderr(&failed).contains("no record of the input is written"),
        "{}",
        stderr(&failed)
    );
    for input in ["", "a\nb\n"] {
        assert!(node.feed(&["produce", "t", "--atomic"], input.as_bytes()).status.success());
        assert_eq!(node.stdout(READ), input);
    }
}

#[test]
fn the_transaction_of_a_killed_producer_is_named_and_can_be_aborted() {
    let (_folder, node) = started();
    let json = |args: &[&str]| {
        serde_json::from_str::<Value>(&node.stdout(&[args, &["--output", "json"]].concat())).unwrap()
    };
    node.stdout(&["topic", "create", "t", "--partitions", "1"]);
    let mut producer = node.command(&["produce", "t", "--atomic"]).stdin(Stdio::piped()).spawn().unwrap();
    producer.stdin.as_mut().unwrap().write_all(b"abandoned\n").unwrap();
    wait_for("the record is stored", || json(&["partition", "describe", "t-0"])["high_watermark"] == 1);
    producer.kill().unwrap();
    producer.wait().unwrap();
    assert!(node.feed(&["produce", "t"], b"held back\n").status.success());
    assert_eq!(node.stdout(READ), "");

    let list = json(&["transaction", "list"]);
    let id = list[0]["transactional_id"].as_str().unwrap();
    assert_eq!(json(&["transaction", "describe", id])["partitions"], json!([{"topic": "t", "partition": 0}]));
    wait_for("the status names it", || node.stdout(&["cluster", "status"]).contains(id));
    let aborted = node.run(&["transaction", "abort", id]);
    assert!(aborted.status.success() && stderr(&aborted).contains("Flink"), "{aborted:?}");

    wait_for("it has ended", || json(&["transaction", "describe", id])["state"] == "aborted");
    assert_eq!((node.stdout(READ).as_str(), json(&["transaction", "list"])), ("held back\n", json!([])));
}

#[test]
fn a_reset_and_a_deletion_reach_behind_an_open_transaction_and_warn_of_it() {
    let (_folder, node) = started();
    let json = |args: &[&str]| {
        serde_json::from_str::<Value>(&node.stdout(&[args, &["--output", "json"]].concat())).unwrap()
    };
    node.stdout(&["topic", "create", "t", "--partitions", "1"]);
    let mut producer = node.command(&["produce", "t", "--atomic"]).stdin(Stdio::piped()).spawn().unwrap();
    producer.stdin.as_mut().unwrap().write_all(b"open\n").unwrap();
    wait_for("the record is stored", || json(&["partition", "describe", "t-0"])["high_watermark"] == 1);
    producer.kill().unwrap();
    producer.wait().unwrap();
    assert!(node.feed(&["produce", "t"], b"held back\n").status.success());

    let commands: [&[&str]; 4] = [
        READ,
        &["topic", "describe", "t"],
        &["group", "reset", "g", "--topic", "t", "--to", "latest", "--execute"],
        &["topic", "delete-records", "t", "--before", "end", "--yes"],
    ];
    for command in commands {
        let output = node.run(command);
        assert!(output.status.success() && stderr(&output).contains("transaction"), "{output:?}");
    }

    assert_eq!(json(&["group", "describe", "g"])["partitions"][0]["committed_offset"], 2);
    assert_eq!(json(&["partition", "describe", "t-0"])["log_start_offset"], 2);
}

#[test]
fn the_last_records_are_counted_without_markers() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t", "--partitions", "1"]);
    for input in ["a\nb\n", "c\n", "d\n"] {
        assert!(node.feed(&["produce", "t", "--atomic"], input.as_bytes()).status.success());
    }
    wait_for("all is committed", || node.stdout(READ) == "a\nb\nc\nd\n");
    for (from, expected) in [("-1", "d\n"), ("-2", "c\nd\n"), ("-3", "b\nc\nd\n"), ("-5", "a\nb\nc\nd\n")] {
        assert_eq!(node.stdout(&["consume", "t", "--from", from, "--until-end"]), expected);
    }
}
