//! Tests `inspect` with an intact and a corrupt segment file.

use std::path::{Path, PathBuf};

use highwater_harness::wait_for_some;
use serde_json::Value;

use crate::support::node::{started, stderr};

/// Returns a non-empty segment file below `folder`.
fn segment_below(folder: &Path) -> Option<PathBuf> {
    std::fs::read_dir(folder).ok()?.flatten().find_map(|entry| {
        let (path, metadata) = (entry.path(), entry.metadata().ok()?);
        match metadata.is_dir() {
            true => segment_below(&path),
            false => (path.extension()? == "log" && metadata.len() > 0).then_some(path),
        }
    })
}

#[test]
fn inspect_shows_the_records_and_the_damage_of_a_segment() {
    let (folder, node) = started();
    node.stdout(&["topic", "create", "t"]);
    let long = "x".repeat(200);
    let line = format!("key:{long}\n");
    assert!(node.feed(&["produce", "t", "-K", ":", "--compression", "zstd"], line.as_bytes()).status.success());
    assert!(node.feed(&["produce", "t"], b"second\n").status.success());
    let segment = segment_below(&folder.path().join("data/topics")).expect("the records are there");
    let path = segment.to_str().expect("a name in UTF-8");

    let shown = wait_for_some("the node has written its buffer", || {
        Some(node.stdout(&["inspect", path])).filter(|shown| shown.contains("second"))
    });
    assert!(shown.contains("xxx… (200 B)") && shown.contains("zstd"), "{shown}");
    assert!(shown.ends_with("2 batches, 2 records; nothing is wrong\n"), "{shown}");
    assert!(!node.stdout(&["inspect", path, "--batches"]).contains("second"));
    let json: Value = serde_json::from_str(&node.stdout(&["inspect", path, "--output", "json"])).expect("JSON");
    let first = &json["batches"][0]["contents"][0];
    assert_eq!((&first["key"], &first["value"]), (&"key".into(), &long.into()), "{json}");
    assert_eq!(json["problems"], Value::Array(Vec::new()));

    let copy = folder.path().join("00000000000000000000.log");
    let mut bytes = std::fs::read(&segment).expect("readable");
    *bytes.last_mut().expect("records") ^= 1;
    std::fs::write(&copy, bytes).expect("written");
    let output = node.run(&["inspect", copy.to_str().expect("a name in UTF-8")]);
    let shown = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{shown}{}", stderr(&output));
    assert!(shown.contains("CRC WRONG") && shown.contains("PROBLEM: the checksum"), "{shown}");
    assert!(shown.contains("xxx… (200 B)"), "what is whole is shown all the same: {shown}");
}
