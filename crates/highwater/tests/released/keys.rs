//! Checks the keyed topic that `tests/released/write_keys.py` stores since version 0.5.0.

use std::path::Path;

use crate::released::data::json;
use crate::released::http_call::{assert_includes, recorded};
use crate::released::metrics;
use crate::support::node::{Node, stderr};

/// Exit code of `produce` if the key has changed.
const CHANGED: i32 = 3;
/// The released index files cover all but the last few of the topic's 1,000 records.
const INDEX_LAG_MAX: u64 = 100;

/// Reads each key, and then appends to it on conditions of which only the right one may hold.
pub(super) fn assert_keys_hold(node: &Node, expected: &Path) {
    let released = recorded(&expected.join("keys.json"));
    for (key, history) in released.as_object().expect("histories by key") {
        let read = |extent: &str| json(node, &["consume", "accounts", "--key", key.as_str(), extent]);
        let last = history.as_array().and_then(|records| records.last()).expect("a record");
        assert_includes(&read("--until-end")["records"], history, key);
        assert_includes(&read("--latest")["records"][0], last, key);

        let last_offset = last["offset"].as_u64().expect("an offset");
        let after_last = last_offset + 1;
        for (offset, code) in [(0, CHANGED), (last_offset, CHANGED), (after_last, 0), (after_last, CHANGED)] {
            let condition = format!("--if-unchanged-since={offset}");
            let produced =
                node.feed(&["produce", "accounts", "--key", key.as_str(), condition.as_str()], b"new\n");
            assert_eq!(produced.status.code(), Some(code), "{key} {condition}: {}", stderr(&produced));
        }
    }
}

/// Checks that the erased key has no records, and counts as new.
pub(super) fn assert_erasure_holds(node: &Node) {
    let values = node.stdout(&["consume", "people", "--from", "earliest", "--until-end"]);
    assert_eq!(values.trim(), "Wilmslow");
    for (key, code) in [("alan", CHANGED), ("ada", 0), ("ada", CHANGED)] {
        let produced = node.feed(&["produce", "people", "--key", key, "--if-new"], b"new\n");
        assert_eq!(produced.status.code(), Some(code), "{key}: {}", stderr(&produced));
    }
}

/// A node that cannot use an index file reads the log instead, so only the metric shows the difference. Call this after
/// the first reads, which load the files, and within the 30 seconds after which the node would write new ones.
pub(super) fn assert_index_files_are_used(node: &Node) {
    let page = metrics::page(&node.http);
    let lag = page.lines().find_map(|line| line.strip_prefix("highwater_key_index_lag{topic=\"accounts\"} "));
    let lag: u64 = lag.expect("the topic is keyed").parse().expect("a number");
    assert!(lag <= INDEX_LAG_MAX, "{lag} offsets are not indexed");
}
