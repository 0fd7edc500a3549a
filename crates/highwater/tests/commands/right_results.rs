//! Tests commands whose wrong result a script could not notice.

use std::process::Command;

use crate::support::node::{BINARY, Node, started, stderr};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[track_caller]
fn feed(node: &Node, command: &str, input: &str) {
    let output = node.feed(&words(command), input.as_bytes());
    assert!(output.status.success(), "{command}: {}", stderr(&output));
}

fn lines(numbers: impl Iterator<Item = u32>, suffix: &str) -> String {
    numbers.map(|number| format!("{number:02}{suffix}\n")).collect()
}

#[test]
fn a_script_that_fails_at_its_first_job_leaves_the_others_in_the_queue() {
    let (_folder, node) = started();
    node.stdout(&words("queue create jobs"));
    feed(&node, "queue put jobs", &lines(0..300, ""));
    let mut script = Command::new("sh");
    script.args(["-c", r#""$0" queue take jobs | while read job; do "$0" queue list; exit 1; done"#, BINARY]);
    assert!(!script.env("HIGHWATER_SERVER", &node.address).output().unwrap().status.success());
    assert_eq!(node.stdout(&words("queue take jobs --until-empty")), lines(1..300, ""));
}

#[test]
fn a_message_stays_in_the_queue_until_its_job_succeeds() {
    let (_folder, node) = started();
    node.stdout(&words("queue create jobs"));
    feed(&node, "queue put jobs", &lines(0..5, ""));
    let take = |job: &[&str]| node.run(&[&words("queue take jobs --until-empty --")[..], job].concat());
    let missing = take(&["no-such-program"]);
    assert!(stderr(&missing).contains("no message was taken"), "{}", stderr(&missing));
    let failed = take(&["sh", "-c", r#"job=$(cat); [ "$job" != 02 ] && echo "$job""#]);
    assert!(!failed.status.success() && stderr(&failed).contains("exit status: 1"), "{}", stderr(&failed));
    assert_eq!(failed.stdout, b"00\n01\n");
    assert_eq!(take(&["cat"]).stdout, b"020304");
    assert_eq!(node.stdout(&words("queue take jobs --until-empty")), "");
}

#[test]
fn queue_put_reads_a_file_as_people_save_it() {
    let (_folder, node) = started();
    node.stdout(&words("queue create jobs"));
    for saved in ["a\rb\r", "a\rb", "\u{feff}a\r\nb\r\n"] {
        feed(&node, "queue put jobs", saved);
        assert_eq!(node.stdout(&words("queue take jobs --until-empty")), "a\nb\n", "{saved:?}");
    }
}

#[test]
fn a_group_fails_until_it_is_reset_if_its_unread_records_are_deleted() {
    let (_folder, node) = started();
    let consume = words("consume orders --group billing --until-end");
    node.stdout(&words("topic create orders"));
    feed(&node, "produce orders", "first");
    node.stdout(&consume);
    feed(&node, "produce orders", "unread");
    node.stdout(&words("topic delete-records orders --before end --yes"));
    for later in ["", "last"] {
        feed(&node, "produce orders", later);
        let failed = node.run(&consume);
        assert!(
            !failed.status.success() && stderr(&failed).contains("group reset billing"),
            "{}",
            stderr(&failed)
        );
    }
    node.stdout(&words("group reset billing --to earliest --execute"));
    assert_eq!(node.stdout(&consume), "last\n");
}

#[test]
fn tables_and_tombstones_follow_keys_into_other_partitions() {
    let (_folder, node) = started();
    node.stdout(&words("topic create users --partitions 2 --config cleanup.policy=compact"));
    feed(&node, "produce users -K :", &lines(0..40, ":old"));
    node.stdout(&words("topic add-partitions users --total 3"));
    feed(&node, "produce users -K :", &lines(0..40, ":new"));
    feed(&node, "produce users -K : --partition 1", &lines(40..50, ":of another partitioner"));
    feed(&node, "produce users --tombstones", &lines(30..50, ""));
    assert_eq!(node.stdout(&words("consume users --table -K :")), lines(0..30, ":new"));
    for partition in 0..3 {
        let table = node.stdout(&words(&format!("consume users --table -K : --partition {partition}")));
        assert!(table.lines().all(|row| row < "30"), "{table}");
    }
}

#[test]
fn an_erasure_fails_for_a_key_that_the_topic_never_had_and_can_be_repeated() {
    let (_folder, node) = started();
    for (topic, config) in [("accounts", "keyed=true"), ("users", "cleanup.policy=compact")] {
        node.stdout(&["topic", "create", topic, "--config", config]);
        feed(&node, &format!("produce {topic} -K :"), "ada:London\nbob:Leeds\n");
        let misspelled = node.feed(&["topic", "erase", topic], b"ada\nBob\n");
        assert!(
            !misspelled.status.success() && stderr(&misspelled).contains("\"Bob\""),
            "{}",
            stderr(&misspelled)
        );
        assert!(!node.stdout(&["consume", topic, "--until-end"]).contains("London"));
        node.stdout(&["topic", "erase", topic, "ada"]);
    }
}
