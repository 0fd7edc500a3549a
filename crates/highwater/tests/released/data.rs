//! Verifies that this build can open data directories written by released builds, and continue writing to them.
//! The released nodes were killed, so the test also covers recovery.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::released::queues_and_access::{
    QUEUES, assert_lists_hold, assert_queues_hold, assert_share_group_holds,
};
use crate::support::node::{BINARY, Node, program, stderr};

const READ_ALL: [&str; 5] = ["--from", "earliest", "--until-end", "--format", "json"];

#[test]
fn data_of_every_released_format_opens_and_accepts_new_records() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released");
    let files = std::fs::read_dir(&folder).expect("the released data").map(|file| file.expect("a file").path());
    let archives: Vec<PathBuf> = files.filter(|path| path.extension().is_some_and(|end| end == "gz")).collect();
    assert!(!archives.is_empty(), "no data in {}", folder.display());
    for archive in archives {
        eprintln!("{}", archive.display());
        open_and_go_on(&archive);
    }
}

fn open_and_go_on(archive: &Path) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let unpacked = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(folder.path()).status();
    assert!(unpacked.expect("tar runs").success());
    let expected = folder.path().join("expected");

    let node = serve(&folder.path().join("data"));
    let topics: Vec<String> = std::fs::read_dir(&expected)
        .expect("what the released program read")
        .filter_map(|file| {
            file.expect("a file").file_name().into_string().ok()?.strip_suffix(".jsonl").map(str::to_owned)
        })
        .collect();
    let lists = expected.join("lists");
    let queues = QUEUES.iter().filter(|_| lists.exists()).map(|queue| (*queue).to_owned());
    assert_eq!(listed(&node), sorted(queues.chain(topics.clone()).collect()), "a deleted topic stays away");
    for topic in &topics {
        let released = std::fs::read_to_string(expected.join(format!("{topic}.jsonl"))).expect("records");
        assert!(records(&node, topic) == lines(&released), "{topic} has other records");
    }
    let progress = |group: &str| {
        let group: Value = serde_json::from_str(group).expect("JSON");
        let partitions = group["partitions"].as_array().expect("partitions").iter();
        let fields =
            ["topic", "topic_id", "partition", "committed_offset", "log_start_offset", "high_watermark", "lag"];
        partitions.map(|partition| fields.map(|field| partition[field].clone())).collect::<Vec<_>>()
    };
    let billing = || node.stdout(&["group", "describe", "billing", "--output", "json"]);
    let released = std::fs::read_to_string(expected.join("billing.json")).expect("a group");
    assert_eq!(progress(&billing()), progress(&released));

    if lists.exists() {
        let shipping = std::fs::read_to_string(expected.join("shipping.json")).expect("a classic group");
        assert_eq!(
            progress(&node.stdout(&["group", "describe", "shipping", "--output", "json"])),
            progress(&shipping)
        );
        assert_lists_hold(&node, &lists);
        assert_share_group_holds(&node);
        assert_queues_hold(&node);
    }

    // The group resumes from its committed offsets, and every topic accepts new records.
    let lag = lag_of(&released);
    let rest = node.stdout(&[
        "consume",
        "orders",
        "--group",
        "billing",
        "--format",
        "json",
        "--count",
        &lag.to_string(),
    ]);
    assert_eq!(u64::try_from(rest.lines().count()), Ok(lag));
    assert_eq!(lag_of(&billing()), 0);
    let before: Vec<usize> = topics.iter().map(|topic| records(&node, topic).len()).collect();
    for topic in &topics {
        let produced = node.feed(&["produce", topic, "--quiet"], b"one more\n");
        assert!(produced.status.success(), "{topic}: {}", stderr(&produced));
    }
    drop(node);
    let node = serve(&folder.path().join("data"));
    for (topic, before) in topics.iter().zip(before) {
        assert_eq!(records(&node, topic).len(), before + 1, "{topic}");
    }
}

/// Starts a node on an old data directory. The long retention time preserves offsets committed years ago.
fn serve(data: &Path) -> Node {
    let any = "127.0.0.1:0";
    let listen = ["--listen-grpc", any, "--listen-peer", any, "--listen-http", any, "--listen-kafka", any];
    let settings = ["--node-id", "1", "--groups-offsets-retention", "10years"];
    Node::run_by(program(BINARY).arg("serve").args(settings).args(listen).arg("--data-dir").arg(data))
}

fn listed(node: &Node) -> Vec<String> {
    let topics: Value =
        serde_json::from_str(&node.stdout(&["topic", "list", "--output", "json"])).expect("JSON");
    let names = topics.as_array().expect("an array").iter();
    sorted(names.map(|topic| topic["name"].as_str().expect("a name").to_owned()).collect())
}

fn records(node: &Node, topic: &str) -> Vec<String> {
    lines(&node.stdout(&[&["consume", topic][..], &READ_ALL].concat()))
}

/// Returns the lines in sorted order. Partitions are read concurrently, so the order of their records varies.
fn lines(text: &str) -> Vec<String> {
    sorted(text.lines().map(str::to_owned).collect())
}

fn sorted(mut lines: Vec<String>) -> Vec<String> {
    lines.sort();
    lines
}

fn lag_of(group: &str) -> u64 {
    let group: Value = serde_json::from_str(group).expect("JSON");
    group["lag"].as_u64().expect("a lag")
}
