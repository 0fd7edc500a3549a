//! Tests the warnings of settings and commands that are allowed, but can lose records or do less than they seem to.

use std::io::Write as _;
use std::process::Stdio;

use highwater_harness::wait_for;

use crate::support::node::{Node, started, stderr};

fn times_logged(node: &Node, warning: &str) -> usize {
    node.process.log_tail(usize::MAX).matches(warning).count()
}

#[test]
fn expiring_keys_and_an_ignored_deny_rule_are_named_on_stderr_and_in_the_log() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "a", "--config", "cleanup.policy=compact"]);
    for (command, warning, times) in [
        ("topic create b --config cleanup.policy=compact,delete", "newest record of a key", 1),
        ("topic alter a --set cleanup.policy=delete,compact", "newest record of a key", 2),
        ("acl add ada alter --cluster --deny", "for the cluster has no effect", 1),
    ] {
        let output = node.run(&command.split(' ').collect::<Vec<_>>());
        assert!(output.status.success() && stderr(&output).contains(warning), "{output:?}");
        wait_for(command, || times_logged(&node, warning) == times);
    }
}

#[test]
fn the_log_warns_if_durability_or_retention_can_take_a_part_of_a_transaction() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t", "--config", "durability=memory", "--config", "retention.ms=1"]);
    assert!(node.feed(&["produce", "t", "--atomic"], b"committed\n").status.success());
    let mut command = node.command(&["produce", "t", "--atomic", "--transaction-timeout", "30m"]);
    let mut producer = command.stdin(Stdio::piped()).spawn().unwrap();
    producer.stdin.as_mut().unwrap().write_all(b"open\n").unwrap();

    wait_for("retention warns", || times_logged(&node, "an open transaction still held back") > 0);
    producer.kill().unwrap();
    producer.wait().unwrap();
    assert_eq!(times_logged(&node, "a power cut can lose a part of it"), 1);
}

#[test]
fn an_unoptimized_build_says_so_where_speed_matters() {
    const WARNING: &str = "this build is not optimized";
    let times = usize::from(cfg!(debug_assertions));
    let (_folder, node) = started();
    wait_for("the node warns", || times_logged(&node, WARNING) == times);
    let measured = node.run(&["bench", "produce", "--records", "10", "--output", "json"]);
    assert_eq!(stderr(&measured).matches(WARNING).count(), times, "{measured:?}");
    serde_json::from_slice::<serde_json::Value>(&measured.stdout).expect("the report is still JSON");
    assert!(!stderr(&node.run(&["topic", "list"])).contains(WARNING));
}

#[test]
fn reading_to_the_end_warns_that_a_read_only_node_lacks_its_newest_records() {
    let (folder, mut node) = started();
    let data = folder.path().join("data");
    node.stdout(&["topic", "create", "t"]);
    assert!(node.feed(&["produce", "t"], b"checkpointed\n").status.success());
    node.process.stop("TERM").expect("it stops");
    let node = Node::start(&data, "0");
    for record in [b"damaged\n", b"durable\n"] {
        assert!(node.feed(&["produce", "t"], record).status.success());
    }
    drop(node);
    for file in std::fs::read_dir(data.join("journal")).expect("listed").flatten() {
        let mut bytes = std::fs::read(file.path()).unwrap_or_default();
        if let Some(record) = bytes.windows(7).position(|window| window == b"damaged") {
            bytes[record - 100..record].fill(0);
            std::fs::write(file.path(), bytes).expect("written");
        }
    }

    let output = Node::start(&data, "0").run(&["consume", "t", "--until-end"]);
    assert_eq!(output.stdout, b"checkpointed\n", "{output:?}");
    assert!(stderr(&output).contains("t-0 is damaged, so its newest records may be missing"), "{output:?}");
}
