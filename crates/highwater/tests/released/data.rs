//! Verifies that this build can open data directories written by released builds, and continue writing to them.
//! The released nodes were killed, so the test also covers recovery. Since version 0.3.0, an archive also has a bucket.
//! Since 0.4.0, its topic `direct` has two direct writes: a checkpoint lists one, and the journal points to the other.
//! Since 0.5.0, its checkpoint is compressed. Since 0.6.0, it has an erased key and a recovered node.

use std::path::{Path, PathBuf};
use std::process::Command;

use highwater_harness::{TestNode, wait_for};
use serde_json::Value;

use crate::released::identities::assert_identities_hold;
use crate::released::keys::{assert_erasure_holds, assert_index_files_are_used, assert_keys_hold};
use crate::released::ordered_queues::{assert_key_is_held, assert_key_returns, assert_lease_holds};
use crate::released::queues_and_access::{
    QUEUES, assert_lists_hold, assert_queues_hold, assert_share_group_holds,
};
use crate::released::schemas::assert_schemas_hold;
use crate::released::virtual_hosts::assert_virtual_hosts_hold;
use crate::released::writers::assert_writers_hold;
use crate::support::node::{BINARY, Node, stderr};

const READ_ALL: [&str; 5] = ["--from", "earliest", "--until-end", "--format", "json"];
/// Folder with a second node. The archives that have it, from version 0.4.0 on, also have schemas, virtual hosts,
/// ordered queues and writers.
const SEPARATE_JOURNAL: &str = "separate-journal";
/// The archives that have this file, from version 0.5.0 on, also have a compressed checkpoint.
const KEYS: &str = "expected/keys.json";
/// Options for a node with an empty data directory. A sole voter never connects to its own address.
pub(super) const SOLE_VOTER: [&str; 2] = ["--cluster-first-voters", "1@127.0.0.1:1"];

#[test]
fn data_of_every_released_format_opens_and_accepts_new_records() {
    for archive in archives() {
        open_and_go_on(unpack(&archive).path());
    }
}

#[test]
fn a_lost_cluster_is_restored_from_the_bucket_of_every_released_format() {
    for folder in unpack_those_with("bucket") {
        restore(folder.path(), &[]);
    }
}

#[test]
fn a_released_bucket_is_continued_and_then_restores_its_old_and_its_new_point() {
    for folder in unpack_those_with("bucket") {
        continue_and_restore(folder.path());
    }
}

#[test]
fn a_released_separate_journal_opens_at_another_path_and_moves_back() {
    for unpacked in unpack_those_with(SEPARATE_JOURNAL) {
        let folder = unpacked.path().join(SEPARATE_JOURNAL);
        let serve_with_journal_in =
            |name: &str| serve(&folder, &["--data-journal-dir", &folder.join(name).display().to_string()]);
        let node = serve_with_journal_in("journal");
        assert_eq!(sorted(assert_records_hold(&node, &folder.join("expected"))), ["early", "late"]);
        let produced = node.feed(&["produce", "early"], b"one more\n");
        assert!(produced.status.success(), "{}", stderr(&produced));
        let written = records(&node, "early");
        assert_eq!(written.len(), 41);
        drop(node);
        assert_eq!(records(&serve_with_journal_in("data"), "early"), written);
    }
}

#[test]
fn a_consumer_of_a_released_node_keeps_its_key_until_its_session_ends() {
    for folder in unpack_those_with("expected/ordered-late.json") {
        assert_key_is_held(&serve(folder.path(), &["--groups-session-timeout", "30m"]), "ordered-amqp");
        assert_key_returns(&serve(folder.path(), &["--groups-session-timeout", "3s"]), "ordered-amqp");
    }
}

#[test]
fn either_copy_of_a_released_compressed_checkpoint_opens() {
    const HEADER_BYTES: usize = 24;
    const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
    for (kept, lost) in [("a", "b"), ("b", "a")] {
        for folder in unpack_those_with(KEYS) {
            let copies = folder.path().join("data/checkpoint");
            let checkpoint = std::fs::read(copies.join(kept)).expect("a checkpoint");
            assert!(checkpoint[HEADER_BYTES..].starts_with(&ZSTD_MAGIC), "copy {kept} is not compressed");
            std::fs::remove_file(copies.join(lost)).expect("another copy");
            assert_records_hold(&serve(folder.path(), &[]), &folder.path().join("expected"));
        }
    }
}

#[test]
fn keys_are_read_and_conditions_hold_with_the_released_index_files() {
    for folder in unpack_those_with(KEYS) {
        let node = serve(folder.path(), &[]);
        assert_keys_hold(&node, &folder.path().join("expected"));
        assert_index_files_are_used(&node);
    }
}

#[test]
fn a_key_that_a_released_node_has_erased_stays_erased_after_an_upgrade_and_after_a_restore() {
    for folder in unpack_those_with("expected/people.jsonl") {
        assert_erasure_holds(&serve(folder.path(), &[]));
        assert_erasure_holds(&restore_on_empty_node(folder.path(), &[]));
    }
}

#[test]
fn a_partition_that_a_released_node_has_recovered_opens_and_accepts_new_records() {
    for unpacked in unpack_those_with("recovered") {
        let folder = unpacked.path().join("recovered");
        let node = serve(&folder, &[]);
        assert_eq!(assert_records_hold(&node, &folder.join("expected")), ["pair"]);
        let produced = node.feed(&["produce", "pair"], b"one more\n");
        assert!(produced.status.success(), "{}", stderr(&produced));
        drop(node);
        assert_eq!(records(&serve(&folder, &[]), "pair").len(), 3);
    }
}

#[test]
fn released_identity_settings_are_in_force_after_an_upgrade_and_after_a_restore() {
    for folder in unpack_those_with("expected/identities.json") {
        assert_identities_hold(folder.path());
        drop(restore_on_empty_node(folder.path(), &[]));
        assert_identities_hold(folder.path());
    }
}

pub(super) fn unpack_those_with(part: &'static str) -> impl Iterator<Item = tempfile::TempDir> {
    let folders = archives().into_iter().map(|archive| unpack(&archive));
    let mut folders = folders.filter(move |folder| folder.path().join(part).exists()).peekable();
    assert!(folders.peek().is_some(), "no archive has {part}");
    folders
}

fn archives() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released");
    let files = std::fs::read_dir(&folder).expect("the released data").map(|file| file.expect("a file").path());
    let archives: Vec<PathBuf> = files.filter(|path| path.extension().is_some_and(|end| end == "gz")).collect();
    assert!(!archives.is_empty(), "no data in {}", folder.display());
    archives
}

#[allow(clippy::print_stdout, reason = "a failed test shows which release wrote the data")]
fn unpack(archive: &Path) -> tempfile::TempDir {
    println!("{}", archive.display());
    let folder = tempfile::tempdir().expect("a temporary folder");
    let unpacked = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(folder.path()).status();
    assert!(unpacked.expect("tar runs").success());
    folder
}

fn open_and_go_on(folder: &Path) {
    let expected = folder.join("expected");
    let node = serve(folder, &[]);
    let topics = assert_records_hold(&node, &expected);
    let lists = expected.join("lists");
    let queues = QUEUES.iter().filter(|_| lists.exists()).map(|queue| (*queue).to_owned());
    let names = recorded_names(&expected).unwrap_or_else(|| sorted(queues.chain(topics.clone()).collect()));
    assert_eq!(listed(&node), names, "a deleted topic stays away");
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
    if is_from_0_4_or_later(folder) {
        assert_schemas_hold(&node, &expected);
        assert_virtual_hosts_hold(&node, &expected);
        assert_writers_hold(&node, &expected);
        assert_lease_holds(&node, &expected, "ordered-early");
        assert_lease_holds(&node, &expected, "ordered-late");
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
        let produced = node.feed(&["produce", topic, "--quiet", "--key", "new"], b"one more\n");
        assert!(produced.status.success(), "{topic}: {}", stderr(&produced));
    }
    drop(node);
    let node = serve(folder, &[]);
    for (topic, before) in topics.iter().zip(before) {
        assert_eq!(records(&node, topic).len(), before + 1, "{topic}");
    }
    if folder.join("bucket").exists() {
        assert_old_records_are_cold(&node);
        compact_commit_and_back_up(&node);
    }
}

fn continue_and_restore(folder: &Path) {
    let node = serve(folder, &[]);
    // With a hundred years, the new points do not expire the released one.
    node.stdout(&["cluster", "set", "backup.retention.ms=3155760000000"]);
    let old = json(&node, &["backup", "list"])[0].clone();
    wait_for("the node writes the newest format", || {
        let status = json(&node, &["cluster", "status", "--wait", "healthy"]);
        status["feature_level"] == status["nodes"][0]["feature_level_supported"]
    });
    let topics = assert_records_hold(&node, &folder.join("expected"));
    for topic in &topics {
        let produced = node.feed(&["produce", topic, "--quiet", "--key", "new"], b"one more\n");
        assert!(produced.status.success(), "{topic}: {}", stderr(&produced));
    }
    compact_commit_and_back_up(&node);
    let written: Vec<_> = topics.iter().map(|topic| records(&node, topic)).collect();
    drop(node);

    let node = restore_on_empty_node(folder, &[]);
    for (topic, written) in topics.iter().zip(written) {
        let mut restored = records(&node, topic);
        // The bucket is compacted later than the node, so it may still have the value that "7" has replaced.
        restored.retain(|record| topic != "table" || !record.ends_with(r#""key":"a","value":"2"}"#));
        assert!(restored == written, "{topic} has other records");
    }
    if is_from_0_4_or_later(folder) {
        let expected = folder.join("expected");
        assert_schemas_hold(&node, &expected);
        assert_virtual_hosts_hold(&node, &expected);
        assert_key_returns(&node, "ordered-late");
    }
    if folder.join(KEYS).exists() {
        assert_keys_hold(&node, &folder.join("expected"));
    }
    drop(node);
    let (cluster, number) = (old["cluster_id"].as_str().expect("an id"), old["number"].to_string());
    // The table has been compacted on request since then.
    restore(folder, &["--from", cluster, "--point", &number, "--allow-erased-keys"]);
}

fn restore_on_empty_node(folder: &Path, choice: &[&str]) -> Node {
    std::fs::remove_dir_all(folder.join("data")).expect("the data directory exists");
    let node = serve(folder, &SOLE_VOTER);
    node.stdout(&[&["backup", "restore", "--yes", "--timeout", "2m"][..], choice].concat());
    node
}

/// Restores the point that the released version took.
fn restore(folder: &Path, choice: &[&str]) {
    let node = restore_on_empty_node(folder, choice);
    let expected = folder.join("expected/restored");
    let topics = assert_records_hold(&node, &expected);
    assert_eq!(listed(&node), recorded_names(&expected).unwrap_or_else(|| sorted(topics)));
    let released = std::fs::read_to_string(expected.join("billing.json")).expect("a group");
    assert_eq!(
        progress(&node.stdout(&["group", "describe", "billing", "--output", "json"])),
        progress(&released)
    );
    assert_lists_hold(&node, &folder.join("expected/lists"));
    if is_from_0_4_or_later(folder) {
        assert_schemas_hold(&node, &expected);
        assert_virtual_hosts_hold(&node, &expected);
        // A restore ends all leases.
        assert_key_returns(&node, "ordered-early");
    }
    if folder.join(KEYS).exists() {
        assert_keys_hold(&node, &expected);
    }
    compact_commit_and_back_up(&node);
}

fn is_from_0_4_or_later(folder: &Path) -> bool {
    folder.join(SEPARATE_JOURNAL).exists()
}

/// Returns the topics that the released program has listed. Archives before version 0.4.0 have no such list.
fn recorded_names(expected: &Path) -> Option<Vec<String>> {
    std::fs::read_to_string(expected.join("topics.txt")).ok().map(|names| lines(&names))
}

/// Compares each topic with what the released program read from it. Returns the names of the topics.
pub(super) fn assert_records_hold(node: &Node, expected: &Path) -> Vec<String> {
    let topics: Vec<String> = std::fs::read_dir(expected)
        .expect("what the released program read")
        .filter_map(|file| {
            file.expect("a file").file_name().into_string().ok()?.strip_suffix(".jsonl").map(str::to_owned)
        })
        .collect();
    for topic in &topics {
        let released = std::fs::read_to_string(expected.join(format!("{topic}.jsonl"))).expect("records");
        assert!(records(node, topic) == lines(&released), "{topic} has other records");
    }
    topics
}

/// The topic has 3.6 MB. If the node stores less than half, the earlier reads have used the bucket.
fn assert_old_records_are_cold(node: &Node) {
    let topic = json(node, &["topic", "describe", "tiered"]);
    assert!(topic["partitions"][0]["size_bytes"].as_u64().expect("a size") < 1_800_000, "{topic}");
}

/// Continues the compaction, the transactions and the backup from the state that the released version left.
fn compact_commit_and_back_up(node: &Node) {
    let produce = |args: &[&str], input: &[u8]| {
        let produced = node.feed(args, input);
        assert!(produced.status.success(), "{args:?}: {}", stderr(&produced));
    };
    let values = |topic: &str| node.stdout(&["consume", topic, "--from", "earliest", "--until-end"]);

    assert!(values("table").starts_with("2\n5\n"), "the released version has compacted the topic");
    produce(&["produce", "table", "--key", "a"], b"7\n");
    node.stdout(&["topic", "compact", "table"]);
    let table = values("table");
    assert!(table.starts_with("5\n") && table.ends_with("7\n"), "{table}");

    produce(&["produce", "payments", "--atomic"], b"upgraded\n");
    wait_for("the transaction is visible", || values("payments").contains("upgraded"));
    let payments = values("payments");
    assert!(payments.contains("committed") && !payments.contains("aborted"), "{payments}");

    node.stdout(&["backup", "create"]);
    node.stdout(&["backup", "verify"]);
}

/// Starts a node on an unpacked archive. The long retention time preserves offsets committed years ago.
pub(super) fn serve(folder: &Path, options: &[&str]) -> Node {
    let mut node = TestNode::serve(BINARY)
        .args(["--node-id", "1", "--groups-offsets-retention", "10years", "--http-api=true"])
        .listen(&["grpc", "peer", "http", "kafka"], "127.0.0.1:0")
        .args(options)
        .option("--data-dir", folder.join("data"));
    let bucket = folder.join("bucket");
    if bucket.exists() {
        node = node.option("--storage-url", format!("file://{}", bucket.display()));
    }
    Node::run_by(node)
}

pub(super) fn json(node: &Node, args: &[&str]) -> Value {
    serde_json::from_str(&node.stdout(&[args, &["--output", "json"][..]].concat())).expect("JSON")
}

fn progress(group: &str) -> Vec<[Value; 7]> {
    let group: Value = serde_json::from_str(group).expect("JSON");
    let partitions = group["partitions"].as_array().expect("partitions").iter();
    let fields =
        ["topic", "topic_id", "partition", "committed_offset", "log_start_offset", "high_watermark", "lag"];
    partitions.map(|partition| fields.map(|field| partition[field].clone())).collect()
}

fn listed(node: &Node) -> Vec<String> {
    let topics = json(node, &["topic", "list"]);
    let names = topics.as_array().expect("an array").iter();
    sorted(names.map(|topic| topic["name"].as_str().expect("a name").to_owned()).collect())
}

pub(super) fn records(node: &Node, topic: &str) -> Vec<String> {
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
