//! Tests commands that delete topics, groups and records, and their safeguards against accidental deletion.

use std::io::Write as _;
use std::process::{Command, Stdio};

use highwater_harness::{installed, require};

use crate::support::node::{BINARY, Node, started, stderr};

/// Types a command and an answer, and returns what the terminal shows.
fn on_terminal(node: &Node, command: &str, answer: &[u8]) -> String {
    // `script` runs a command on a terminal of its own.
    let mut terminal = Command::new("script");
    terminal.args(["--quiet", "--command", &format!(r#""$BINARY" {command}"#), "/dev/null"]);
    terminal.env("BINARY", BINARY).env("HIGHWATER_SERVER", &node.address);
    let mut terminal = terminal.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it is installed");
    let mut keyboard = terminal.stdin.take().expect("stdin is piped");
    keyboard.write_all(answer).expect("it reads");
    String::from_utf8(terminal.wait_with_output().expect("it ends").stdout).expect("text")
}

#[test]
fn on_a_terminal_queue_delete_asks_and_the_queue_can_be_brought_back() {
    require!(installed("script", "bsdutils"));
    let (_folder, node) = started();
    node.stdout(&["queue", "create", "jobs"]);
    node.stdout(&["queue", "put", "jobs", "one", "two", "three"]);
    node.stdout(&["queue", "take", "jobs", "--count", "1"]);
    let declined = on_terminal(&node, "queue delete jobs", b"n\n");
    assert!(
        declined.contains("jobs with 2 messages") && declined.contains("nothing was changed"),
        "{declined}"
    );
    let confirmed = on_terminal(&node, "queue delete jobs", b"y\n");
    assert!(confirmed.contains("`highwater queue undelete jobs`"), "{confirmed}");
    node.stdout(&["queue", "undelete", "jobs"]);
    assert_eq!(node.stdout(&["queue", "take", "jobs", "--until-empty"]), "two\nthree\n");
    node.stdout(&["queue", "delete", "jobs"]);
    node.stdout(&["queue", "create", "jobs"]);
    assert!(stderr(&node.run(&["queue", "undelete", "jobs"])).contains("--as rescued"));
}

#[test]
fn a_protected_queue_stays_and_on_a_terminal_a_limit_asks_if_it_deletes_messages() {
    require!(installed("script", "bsdutils"));
    let (_folder, node) = started();
    node.stdout(&["queue", "create", "jobs"]);
    node.stdout(&["queue", "put", "jobs", "one", "two"]);
    for limit in ["--message-ttl 1ms", "--max-messages 1 --overflow drop-oldest"] {
        let declined = on_terminal(&node, &format!("queue alter jobs {limit}"), b"n\n");
        assert!(declined.contains("deletes the messages of jobs"), "{limit}: {declined}");
    }
    for limit in ["--message-ttl 1d", "--max-messages 1"] {
        assert!(
            on_terminal(&node, &format!("queue alter jobs {limit}"), b"n\n").contains("changed queue"),
            "{limit}"
        );
    }
    node.stdout(&["topic", "alter", "jobs", "--set", "deletion.protection=true"]);
    assert!(stderr(&node.run(&["queue", "delete", "jobs"])).contains("protected from deletion"));
    assert_eq!(node.stdout(&["queue", "take", "jobs", "--until-empty"]), "one\ntwo\n");
}

#[test]
fn on_a_terminal_a_shorter_retention_asks_if_it_deletes_records() {
    require!(installed("script", "bsdutils"));
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t"]);
    assert!(node.feed(&["produce", "t"], b"one\n").status.success());
    for command in [
        "topic alter t --set retention.ms=1",
        "topic alter t --set retention.bytes=1",
        "topic alter t --set cleanup.policy=compact",
        "cluster set retention.ms=1",
    ] {
        let declined = on_terminal(&node, command, b"n\n");
        assert!(
            declined.contains("records of t") && declined.contains("nothing was changed"),
            "{command}: {declined}"
        );
    }
    assert!(on_terminal(&node, "topic alter t --set retention.ms=1d", b"n\n").contains("changed topic t"));
    assert!(
        on_terminal(&node, "cluster set retention.ms=1", b"n\n").contains("changed the cluster's settings")
    );
}

#[test]
fn on_a_terminal_topic_delete_asks_and_the_topic_can_be_brought_back() {
    require!(installed("script", "bsdutils"));
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t"]);
    assert!(node.feed(&["produce", "t"], b"one\ntwo\n").status.success());
    let answering = |answer: &[u8]| on_terminal(&node, "topic delete t", answer);
    let declined = answering(b"n\n");
    assert!(
        declined.contains("t: 1 partition with up to 2 records") && declined.contains("nothing was changed"),
        "{declined}"
    );
    let confirmed = answering(b"y\n");
    assert!(confirmed.contains("`highwater topic undelete t`"), "{confirmed}");
    assert!(node.stdout(&["topic", "list", "--deleted"]).contains("\nt "));
    node.stdout(&["topic", "undelete", "t"]);
    assert_eq!(node.stdout(&["consume", "t", "--from", "earliest", "--until-end"]), "one\ntwo\n");
}

#[test]
fn delete_records_needs_a_confirmation() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t", "--partitions", "2", "--config", "retention.ms=-1"]);
    for partition in 0..2 {
        let line = |number: i64| {
            format!("{{\"value\":\"{number}\",\"timestamp\":{}}}\n", 1_700_000_000_000_i64 + number * 1000)
        };
        let lines: String = (0..10).map(line).collect();
        let partition = partition.to_string();
        let produced =
            node.feed(&["produce", "t", "--format", "json", "--partition", &partition], lines.as_bytes());
        assert!(produced.status.success(), "{}", stderr(&produced));
    }
    let delete = |more: &[&str]| node.run(&[&["topic", "delete-records", "t", "--before"], more].concat());
    let read = || node.stdout(&["consume", "t", "--from", "earliest", "--until-end"]).lines().count();

    let asked = delete(&["3"]);
    assert_eq!(asked.status.code(), Some(2), "{}", stderr(&asked));
    let plan = "PARTITION  STARTS AT  NEW START  OFFSETS\nt-0        0          3          3\nt-1        0          3          3\n";
    assert!(
        stderr(&asked).contains(plan) && stderr(&asked).contains("Up to 6 records will be deleted"),
        "{}",
        stderr(&asked)
    );
    assert_eq!(read(), 20);

    let done = delete(&["3", "--partition", "1", "--yes"]);
    assert!(done.status.success(), "{}", stderr(&done));
    let expected = "PARTITION  STARTED AT  STARTS AT  DELETED\nt-1        0           3          3\n";
    assert_eq!(String::from_utf8_lossy(&done.stdout), expected);
    assert_eq!(read(), 17);

    // Timestamp of the sixth record in each partition. After the deletion, this record is the partition's
    // first.
    let done = delete(&["1700000005000", "--yes", "--output", "json"]);
    let deleted: serde_json::Value = serde_json::from_slice(&done.stdout).expect("JSON");
    assert_eq!(deleted["partitions"][0]["previous_log_start_offset"], 0);
    assert_eq!(deleted["partitions"][1]["previous_log_start_offset"], 3);
    assert!((0..2).all(|partition| deleted["partitions"][partition]["log_start_offset"] == 5), "{deleted}");
    assert_eq!(read(), 10);

    assert!(delete(&["5"]).status.success(), "nothing is left to ask about");
    assert!(delete(&["end", "--yes"]).status.success());
    assert_eq!(read(), 0);
}

#[test]
fn offsets_beyond_the_end_that_look_like_seconds_change_nothing() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "ex"]);
    assert!(node.feed(&["produce", "ex"], b"1\n2\n3\n").status.success());
    assert_eq!(node.stdout(&["consume", "ex", "--group", "g", "-n", "1"]), "1\n");
    for command in [
        "topic delete-records ex --before 1766000000 --yes",
        "group reset g --to 1766000000 --execute",
        "group reset g --to 1766000000",
        "consume ex --from 1766000000",
        "consume ex --to 1766000000",
        "consume ex --group new --from 1766000000",
    ] {
        let refused = node.run(&command.split(' ').collect::<Vec<_>>());
        let said = stderr(&refused);
        assert_eq!(refused.status.code(), Some(1), "{command}: {said}");
        assert!(said.contains("offset 1766000000 is beyond the end of ex-0, which is 3"), "{command}: {said}");
        assert!(
            said.contains("looks like a time in seconds") && said.contains("2025-12-17T19:33:20Z"),
            "{command}: {said}"
        );
    }
    let refused = node.run(&["topic", "delete-records", "ex", "--before", "4", "--yes"]);
    assert!(
        stderr(&refused).contains("offset 4 is beyond the end of ex-0, which is 3"),
        "{}",
        stderr(&refused)
    );
    assert_eq!(node.stdout(&["consume", "ex", "--until-end"]), "1\n2\n3\n");
    assert_eq!(node.stdout(&["consume", "ex", "--group", "g", "-n", "2"]), "2\n3\n");
}

#[test]
fn a_missing_topic_does_not_stop_the_deletion_of_others() {
    let (_folder, node) = started();
    for topic in ["a", "b", "c", "d"] {
        node.stdout(&["topic", "create", topic]);
        assert!(node.feed(&["produce", topic], b"1\n").status.success());
        node.stdout(&["consume", topic, "--group", topic, "-n", "1"]);
    }
    assert_eq!(node.stdout(&["group", "delete", "a", "b"]), "deleted group a\ndeleted group b\n");
    assert_eq!(node.stdout(&["topic", "delete", "a", "b", "a"]), "deleted topic a\ndeleted topic b\n");
    let output = node.run(&["topic", "delete", "c", "missing", "d", "--output", "json"]);
    assert_eq!(output.status.code(), Some(1));
    let said = stderr(&output);
    assert!(said.contains("1 of 3 topics was not deleted:\n  missing: "), "{said}");
    let deleted: Vec<serde_json::Value> = serde_json::Deserializer::from_slice(&output.stdout)
        .into_iter()
        .map(|one| one.expect("JSON"))
        .collect();
    let expected = ["c", "d"].map(|name| serde_json::json!({ "name": name, "deleted": true }));
    assert_eq!(deleted, expected);
    assert_eq!(node.stdout(&["topic", "list", "--output", "json"]), "[]\n");
}
