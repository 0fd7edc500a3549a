//! Tests the commands for compacted topics.

use std::process::Command;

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
    assert!(node.feed(&["produce", "t", "--tombstones"], b"\xef\xbb\xbfb\r\n").status.success());
    assert_eq!(node.stdout(&["consume", "t", "--table"]), "a\t4\nc\t1\n");
    assert!(
        stderr(&node.run(&["topic", "compact", "t"]))
            .contains("min.compaction.lag.ms or an open transaction protects 5 records")
    );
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
