//! Checks the bucket that `highwater kafka move` has written for `tests/released/write_moved_topic.py` since version
//! 0.5.0. The topic has gaps between its records and at its ends, and one partition does not begin at offset 0.

use serde_json::Value;

use crate::released::data::{SOLE_VOTER, assert_records_hold, json, records, serve, unpack_those_with};
use crate::released::http_call::{assert_includes, recorded};
use crate::support::node::stderr;

const MOVED: &str = "moved";

#[test]
fn a_topic_is_restored_with_its_offsets_from_the_bucket_of_a_released_move() {
    for unpacked in unpack_those_with(MOVED) {
        let folder = unpacked.path().join(MOVED);
        let released = recorded(&folder.join("expected/move.json"));
        let node = serve(&folder, &SOLE_VOTER);
        node.stdout(&["topic", "restore", "payments", "--from", released["folder"].as_str().expect("an id")]);
        assert_eq!(assert_records_hold(&node, &folder.join("expected")), ["payments"]);
        let topic = json(&node, &["topic", "describe", "payments"]);
        assert_includes(&topic["partitions"], &released["partitions"], "partitions");

        let produced = node.feed(&["produce", "payments", "--partition", "1"], b"new\n");
        assert!(produced.status.success(), "{}", stderr(&produced));
        let new = records(&node, "payments").into_iter().find(|record| record.contains("\"new\""));
        let new: Value = serde_json::from_str(&new.expect("the new record")).expect("JSON");
        assert_eq!(new["offset"], released["partitions"][1]["high_watermark"]);
    }
}

#[test]
fn a_released_move_is_continued_without_repeating_a_record_or_a_rule() {
    for unpacked in unpack_those_with(MOVED) {
        let folder = unpacked.path().join(MOVED);
        let (source, target) = (serve(&folder.join("source"), &[]), serve(&folder, &SOLE_VOTER));
        source.stdout(&["cluster", "status", "--wait", "healthy"]);
        let bucket = format!("file://{}", folder.join("bucket").display());
        let pass = ["kafka", "move", "--from", source.kafka.as_str(), "--bucket", bucket.as_str()];
        assert_eq!(json(&target, &pass)["copied_bytes"], 0);

        let produced = source.feed(&["produce", "payments"], b"new\n");
        assert!(produced.status.success(), "{}", stderr(&produced));
        target.stdout(&[&pass[..], &["--finish"][..]].concat());
        assert_eq!(records(&target, "payments"), records(&source, "payments"));
        // The released `--finish` has handed these over, so the target counts as a cluster that has removed them since.
        for kind in ["acl", "quota"] {
            assert_eq!(json(&target, &[kind, "list"]), Value::Array(Vec::new()), "{kind}");
        }
    }
}
