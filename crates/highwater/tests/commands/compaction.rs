//! Tests the commands for compacted topics.

use std::io::Write as _;
use std::process::{Command, Stdio};

use highwater_harness::wait_for;
use serde_json::Value;

use crate::support::node::{started, stderr};

#[test]
fn a_topic_reads_as_the_same_table_before_and_after_compaction() {
    let (folder, node) = started();
    node.stdout(&["topic", "create", "t", "--partitions", "1"]);
    assert!(
        stderr(&node.run(&["topic", "compact", "t"])).contains("cleanup.policy does not contain 'compact'")
    );
    node.stdout(&[
        "topic",
        "alter",
        "t",
        "--set",
        "cleanup.policy=compact",
        "--set",
        "min.compaction.lag.ms=3600000",
    ]);
    assert_eq!(node.stdout(&["consume", "t", "--table"]), "");
    assert!(node.feed(&["produce", "t", "-K", ":"], b"c:1\na:2\nb:3\na:4\n").status.success());
    assert!(node.feed(&["produce", "t", "--tombstones"], b"\xef\xbb\xbfb\r\n\r\n").status.success());
    assert_eq!(node.stdout(&["consume", "t", "--table"]), "a\t4\nc\t1\n");
    assert!(
        stderr(&node.run(&["topic", "compact", "t"]))
            .contains("min.compaction.lag.ms or an open transaction protects 5 records")
    );
    assert!(stderr(&node.run(&["topic", "erase", "t", "a"])).contains("nothing was changed"));
    assert!(node.stdout(&["topic", "describe", "t"]).contains("not compacted yet"));

    node.stdout(&["topic", "alter", "t", "--set", "min.compaction.lag.ms=0"]);
    assert!(node.stdout(&["topic", "compact", "t", "--output", "json"]).contains("\"is_erased\": true"));
    assert!(node.stdout(&["topic", "describe", "t"]).contains("all records are compacted"));
    assert_eq!(node.stdout(&["consume", "t", "--table"]), "a\t4\nc\t1\n");
    for (from, expected) in [("0", "c:1\na:4\nb:\n"), ("1", "a:4\nb:\n"), ("3", "a:4\nb:\n"), ("4", "b:\n")] {
        assert_eq!(node.stdout(&["consume", "t", "--from", from, "--until-end", "-K", ":"]), expected);
    }

    let found = Command::new("find").arg(folder.path()).args(["-path", "*/history/*.log"]).output().unwrap();
    let inspected = node.stdout(&["inspect", String::from_utf8(found.stdout).unwrap().trim()]);
    assert!(inspected.ends_with("3 records; nothing is wrong\n"), "{inspected}");
}

const CREATE: &[&str] = &["topic", "create", "t", "--partitions", "3", "--config", "cleanup.policy=compact"];

#[test]
fn a_key_is_erased_from_every_partition_and_transaction_and_a_deleted_topic_is_named() {
    let (folder, node) = started();
    let json = |args: &[&str]| {
        serde_json::from_str::<Value>(&node.stdout(&[args, &["--output", "json"]].concat())).unwrap()
    };
    let files_with_secret =
        || Command::new("grep").args(["-rlaF", "a secret"]).arg(folder.path()).output().unwrap().stdout;
    node.stdout(CREATE);
    node.stdout(&["topic", "delete", "t"]);
    node.stdout(CREATE);
    let mut producer = node
        .command(&["produce", "t", "-K", ":", "-p", "0", "--atomic"])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    producer.stdin.as_mut().unwrap().write_all(b"alan:a secret\n").unwrap();
    wait_for("the record is stored", || json(&["partition", "describe", "t-0"])["high_watermark"] == 1);
    producer.kill().unwrap();
    producer.wait().unwrap();
    for partition in ["0", "1"] {
        assert!(
            node.feed(&["produce", "t", "-K", ":", "-p", partition], b"ada:a secret\nbob:kept\n")
                .status
                .success()
        );
    }

    let blocked = node.run(&["topic", "erase", "t", "ada", "alan", "--timeout", "500ms"]);
    assert!(!blocked.status.success() && stderr(&blocked).contains("not erased"), "{}", stderr(&blocked));
    assert!(!files_with_secret().is_empty());
    node.stdout(&[
        "transaction",
        "abort",
        json(&["transaction", "list"])[0]["transactional_id"].as_str().unwrap(),
    ]);

    // No reader sees an aborted record, so its key counts as not found. It is erased all the same.
    let output = node.run(&["topic", "erase", "t", "ada", "alan", "--output", "json"]);
    assert!(
        stderr(&output).contains("no committed record of 1 key in t, such as \"alan\""),
        "{}",
        stderr(&output)
    );
    let erased: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(erased["found_keys"], 1);
    assert_eq!(erased["remaining_copies"][0]["kind"], "deleted_topic");
    assert_eq!(
        erased["remaining_copies"][0]["until_ms"],
        json(&["topic", "list", "--deleted"])[0]["kept_until_ms"]
    );
    assert_eq!(String::from_utf8_lossy(&files_with_secret()), "");
    assert_eq!(node.stdout(&["consume", "t", "--table"]), "bob\tkept\n");
}
