//! Tests `highwater queue`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::Stdio;
use std::time::{Duration, Instant};

use highwater_client::{Client, QueueMessage, QueueWorkerConfig};
use highwater_harness::wait_for;
use serde_json::Value;

use crate::support::node::{Node, started, stderr};
use crate::support::slow_link;

fn json(node: &Node, args: &[&str]) -> Value {
    serde_json::from_str(&node.stdout(&[args, &["--output", "json"]].concat())).expect("JSON")
}

#[test]
fn messages_are_put_taken_purged_and_deleted() {
    let (_folder, node) = started();
    let none = node.run(&["queue", "list"]);
    assert!(none.status.success() && stderr(&none).contains("queue create NAME"), "{}", stderr(&none));
    let missing = node.run(&["queue", "put", "jobs", "1"]);
    assert!(
        !missing.status.success() && stderr(&missing).contains("queue create NAME"),
        "{}",
        stderr(&missing)
    );
    assert_eq!(node.stdout(&["queue", "create", "jobs"]), "created queue jobs\n");
    assert!(node.stdout(&["queue", "create", "jobs"]).contains("already exists"));

    let fed = node.feed(&["queue", "put", "jobs", "--header", "kind=test"], b"1\n2\r\n\n4");
    assert_eq!(fed.stdout, b"put 4 messages into queue jobs\n", "{}", stderr(&fed));
    assert_eq!(json(&node, &["queue", "put", "jobs", "5", "6"])["messages"], 2);
    assert_eq!(node.stdout(&["queue", "take", "jobs", "-n", "2"]), "1\n2\n");
    let rest = node.stdout(&["queue", "take", "jobs", "--until-empty", "--output", "json"]);
    let rest: Vec<Value> = rest.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let values: Vec<_> = rest.iter().map(|message| message["value"].as_str().expect("text")).collect();
    assert_eq!(values, ["", "4", "5", "6"]);
    assert_eq!((&rest[0]["headers"][0]["value"], &rest[0]["returns"]), (&"test".into(), &0.into()));

    node.stdout(&["queue", "put", "jobs", "7", "8"]);
    let unconfirmed = node.run(&["queue", "purge", "jobs"]);
    assert!(
        !unconfirmed.status.success() && stderr(&unconfirmed).contains("--yes"),
        "{}",
        stderr(&unconfirmed)
    );
    assert_eq!(node.stdout(&["queue", "purge", "jobs", "--yes"]), "deleted 2 messages from queue jobs\n");
    assert_eq!(json(&node, &["queue", "list"])[0]["waiting"], 0);
    assert_eq!(node.stdout(&["queue", "delete", "jobs"]), "deleted queue jobs\n");
    assert_eq!(json(&node, &["queue", "list"]), Value::Array(Vec::new()));
}

#[test]
fn all_messages_are_taken_in_order_from_a_distant_cluster() {
    let (_folder, node) = started();
    node.stdout(&["queue", "create", "jobs"]);
    // Large enough that the messages are still on their way when the queue has no waiting ones any more.
    let messages: String = (1..=8).map(|number| format!("{number}{}\n", " ".repeat(50_000))).collect();
    assert!(node.feed(&["queue", "put", "jobs"], messages.as_bytes()).status.success());

    let distant = slow_link::to(&node.address, Duration::from_millis(150));
    let taken = node.stdout(&["queue", "take", "jobs", "--until-empty", "--server", &distant]);
    assert_eq!(Vec::from_iter(taken.split_whitespace()), ["1", "2", "3", "4", "5", "6", "7", "8"]);
}

#[test]
fn a_delayed_message_comes_after_later_ones() {
    let (_folder, node) = started();
    node.stdout(&["queue", "create", "jobs"]);
    // This one is still delayed at the end of the test, however slow the machine is.
    node.stdout(&["queue", "put", "jobs", "much later", "--delay", "1h"]);
    node.stdout(&["queue", "put", "jobs", "now"]);
    assert_eq!(json(&node, &["queue", "list"])[0]["waiting"], 1);
    let listed = node.run(&["queue", "list"]);
    assert!(stderr(&listed).contains("not in a queue yet"), "{}", stderr(&listed));
    let put_at = Instant::now();
    let put = node.stdout(&["queue", "put", "jobs", "later", "--delay", "5s"]);
    assert_eq!(put, "put 1 message into queue jobs, delayed by 5s\n");
    assert_eq!(node.stdout(&["queue", "take", "jobs", "-n", "2"]), "now\nlater\n");
    assert!(put_at.elapsed() >= Duration::from_secs(5));
}

#[test]
fn a_description_shows_who_holds_a_message_and_why_another_failed() {
    let (_folder, node) = started();
    node.stdout(&["queue", "create", "emails", "--dead-letter-queue", "emails.failed"]);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let _entered = runtime.enter();
    let client = Client::connect([&node.address]).expect("an address");
    let config = QueueWorkerConfig { attempts_max: 1, ..QueueWorkerConfig::default() };
    let handler = async |email: QueueMessage| match &*email.text() {
        "slow" => std::future::pending().await,
        _ => Err("no such address"),
    };
    let _worker = client.queue("emails").work_with(config, handler).expect("valid settings");
    node.stdout(&["queue", "put", "emails", "slow", "wrong"]);
    let described = || json(&node, &["queue", "describe", "emails"]);
    wait_for("one message fails", || described()["dead_letters"][0]["error"] == "no such address");
    let held = &described()["held_messages"][0];
    assert_eq!(held["offset"], 0);
    let holder = held["client"].as_str().expect("a name");
    assert!(holder.starts_with(env!("CARGO_CRATE_NAME")) && holder.contains("@127.0.0.1:"), "{holder}");
    let shown = node.run(&["queue", "describe", "emails"]);
    let text = String::from_utf8_lossy(&shown.stdout);
    assert!(text.contains(holder) && text.contains("no such address"), "{text}");
    assert!(stderr(&shown).contains("`highwater queue redrive emails.failed`"), "{}", stderr(&shown));

    drop(runtime);
    let moved = node.stdout(&["queue", "redrive", "emails.failed"]);
    assert_eq!(moved, "moved 1 message from queue emails.failed\n");
    let mut taken: Vec<String> =
        node.stdout(&["queue", "take", "emails", "-n", "2"]).lines().map(str::to_owned).collect();
    taken.sort_unstable();
    assert_eq!(taken, ["slow", "wrong"]);
}

#[test]
fn limits_of_a_queue_can_be_changed_and_removed() {
    let (_folder, node) = started();
    node.stdout(&["queue", "create", "jobs", "--delivery-limit", "3", "--max-messages", "5"]);
    let alter = |args: &[&str]| node.run(&[&["queue", "alter"][..], args].concat());
    let changed = alter(&["jobs", "--message-ttl", "1h", "--delivery-limit", "none", "--max-bytes", "1MB"]);
    assert_eq!(changed.stdout, b"changed queue jobs\n", "{}", stderr(&changed));
    let shown = json(&node, &["queue", "describe", "jobs"]);
    let limits =
        ["message_ttl_ms", "delivery_limit", "max_messages", "max_bytes"].map(|name| shown[name].as_u64());
    assert_eq!(limits, [Some(3_600_000), None, Some(5), Some(1_000_000)]);
    assert!(!alter(&["jobs"]).status.success(), "it changes nothing");
    let missing = alter(&["nowhere", "--overflow", "reject-new"]);
    assert!(stderr(&missing).contains("queue create NAME"), "{}", stderr(&missing));
}

#[test]
fn a_policy_sets_the_limits_of_several_queues() {
    let (_folder, node) = started();
    let policy = |args: &[&str]| node.run(&[&["queue", "policy"][..], args].concat());
    let set = policy(&["set", "limits", "--queues", "jobs.*", "--max-messages", "5", "--message-ttl", "1h"]);
    assert_eq!(set.stdout, b"set policy limits\n", "{}", stderr(&set));
    assert!(!policy(&["set", "limits", "--queues", "jobs.*"]).status.success(), "it sets nothing");
    node.stdout(&["queue", "create", "jobs.eu", "--max-priority", "3", "--expires", "1d"]);
    let shown = json(&node, &["queue", "describe", "jobs.eu"]);
    let limits =
        ["max_messages", "message_ttl_ms", "max_priority", "expires_ms"].map(|name| shown[name].as_u64());
    assert_eq!(limits, [Some(5), Some(3_600_000), Some(3), Some(86_400_000)]);
    assert_eq!(shown["policy"], "limits");
    let listed = node.stdout(&["queue", "policy", "list"]);
    assert!(listed.contains("jobs.*") && listed.contains("TTL 1h, at most 5 messages"), "{listed}");

    node.stdout(&["queue", "put", "jobs.eu", "low", "--ttl", "10m"]);
    node.stdout(&["queue", "put", "jobs.eu", "high", "--priority", "3"]);
    assert_eq!(node.stdout(&["queue", "take", "jobs.eu", "-n", "2"]), "high\nlow\n");
    assert_eq!(node.stdout(&["queue", "policy", "delete", "limits"]), "deleted policy limits\n");
    assert_eq!(json(&node, &["queue", "describe", "jobs.eu"])["policy"], Value::Null);
    let missing = policy(&["delete", "limits"]);
    assert!(
        missing.status.success() && stderr(&missing).contains("there is no policy"),
        "{}",
        stderr(&missing)
    );
}

#[test]
fn taking_waits_for_messages_and_loses_none_when_its_reader_leaves() {
    let (_folder, node) = started();
    node.stdout(&["queue", "create", "jobs"]);
    let mut taking = node.command(&["queue", "take", "jobs"]).stdout(Stdio::piped()).spawn().expect("it runs");
    let mut output = BufReader::new(taking.stdout.take().expect("stdout is piped"));
    node.stdout(&["queue", "put", "jobs", "first"]);
    let mut line = String::new();
    output.read_line(&mut line).expect("text");
    assert_eq!(line, "first\n");
    wait_for("the message is finished", || json(&node, &["queue", "list"])[0]["held"] == 0);
    drop(output);
    taking.wait().expect("it ends with its reader");
    node.stdout(&["queue", "put", "jobs", "second"]);
    assert_eq!(node.stdout(&["queue", "take", "jobs", "-n", "1"]), "second\n");
}

#[test]
fn a_put_that_has_to_wait_says_why_and_goes_on() {
    let (folder, node) = started();
    node.stdout(&["queue", "create", "jobs"]);
    let mut put = node.command(&["queue", "put", "jobs"]);
    let mut put =
        put.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it runs");
    let mut input = put.stdin.take().expect("piped");
    writeln!(input, "first").expect("it reads");
    wait_for("the first message is stored", || json(&node, &["queue", "list"])[0]["waiting"] == 1);

    let port = node.port();
    drop(node);
    writeln!(input, "second").expect("it reads");
    drop(input);
    let mut notices = BufReader::new(put.stderr.take().expect("piped")).lines().map(|line| line.expect("text"));
    let notice = notices.next().expect("a notice");
    assert!(notice.contains(&port) && notice.ends_with("trying again"), "{notice}");
    let _node = Node::start(&folder.path().join("data"), &port);
    assert_eq!(Vec::from_iter(notices), ["working again"]);
    assert_eq!(put.wait_with_output().expect("it ends").stdout, b"put 2 messages into queue jobs\n");
}
