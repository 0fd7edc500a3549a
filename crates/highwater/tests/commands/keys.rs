//! Tests `consume --key`, and `produce` with a condition.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};

use highwater_harness::wait_for;
use serde_json::{Value, json};

use crate::support::node::{Node, started, stderr};

fn keyed(partitions: &str) -> (tempfile::TempDir, Node) {
    let (folder, node) = started();
    node.stdout(&["topic", "create", "t", "--partitions", partitions, "--config", "keyed=true"]);
    (folder, node)
}

fn json(node: &Node, args: &[&str]) -> Value {
    serde_json::from_str(&node.stdout(&[args, &["--output", "json"]].concat())).unwrap()
}

fn ada<'a>(command: &'a str, options: &[&'a str]) -> Vec<&'a str> {
    [&[command, "t", "--key", "ada"], options].concat()
}

#[test]
fn a_key_is_read_alone_to_its_end_or_as_it_changes() {
    let (_folder, node) = keyed("3");
    let input: String = (0..60)
        .map(|n| format!("{}:{n}\n", if n % 20 == 0 { "ada".to_owned() } else { n.to_string() }))
        .collect();
    assert!(node.feed(&["produce", "t", "-K", ":"], input.as_bytes()).status.success());
    assert_eq!(node.stdout(&ada("consume", &["--until-end"])), "0\n20\n40\n");
    assert_eq!(node.stdout(&ada("consume", &["--latest", "-K", "="])), "ada=40\n");
    let second = json(&node, &ada("consume", &["--until-end"]))["records"][1]["offset"].to_string();
    assert_eq!(node.stdout(&ada("consume", &["--to", &second])), "0\n");

    let follow = ada("consume", &["--from", &second, "--count", "3"]);
    let mut follower = node.command(&follow).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.by_ref().take(2).eq(["20", "40"]));
    assert!(node.feed(&ada("produce", &[]), b"new\n").status.success());
    assert!(lines.eq(["new"]) && follower.wait().unwrap().success());

    let missing = ["consume", "t", "--key", "nobody", "--latest"];
    assert_eq!((node.run(&missing).status.code(), &json(&node, &missing)["records"]), (Some(1), &json!([])));
    assert_eq!(node.run(&ada("consume", &["--output", "json"])).status.code(), Some(2));
}

#[test]
fn a_conditional_input_is_written_whole_or_exits_with_3() {
    let (_folder, node) = keyed("1");
    let opened = node.feed(&ada("produce", &["--if-new", "--print-acks"]), b"a\nb\n");
    assert_eq!(opened.stdout, b"t-0 0\nt-0 1\n", "{}", stderr(&opened));
    let since = json(&node, &ada("consume", &["--latest"]))["next_offset"].to_string();
    assert!(node.feed(&["produce", "t", "--key", "bo", "--if-new"], b"x\n").status.success());
    let unchanged = ada("produce", &["--if-unchanged-since", &since]);
    assert!(node.feed(&unchanged, b"c\n").status.success());
    for command in [unchanged, ada("produce", &["--if-new"])] {
        let refused = node.feed(&command, b"late\n");
        assert!(refused.status.code() == Some(3) && stderr(&refused).contains("--latest"), "{refused:?}");
    }
    for input in ["cy:1\ndee:1\n", "cy:1\nno key\n", ""] {
        let refused = node.feed(&["produce", "t", "-K", ":", "--if-new"], input.as_bytes());
        assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    }
    assert_eq!(node.stdout(&["consume", "t", "--until-end"]), "a\nb\nx\nc\n");
}

#[test]
fn each_read_to_the_end_warns_of_records_behind_an_open_transaction() {
    let (_folder, node) = keyed("1");
    assert!(node.feed(&ada("produce", &[]), b"before\n").status.success());
    let mut producer = node.command(&["produce", "t", "--atomic"]).stdin(Stdio::piped()).spawn().unwrap();
    producer.stdin.as_mut().unwrap().write_all(b"open\n").unwrap();
    wait_for("the record is stored", || json(&node, &["partition", "describe", "t-0"])["high_watermark"] == 2);
    producer.kill().unwrap();
    producer.wait().unwrap();
    assert!(node.feed(&ada("produce", &[]), b"behind\n").status.success());

    let ways: [&[&str]; 6] = [
        &["--until-end"],
        &["--until-end", "--group", "g"],
        &["--to", "latest"],
        &["--table"],
        &["--key", "ada", "--until-end"],
        &["--key", "ada", "--latest"],
    ];
    for way in ways {
        let output = node.run(&[&["consume", "t"], way].concat());
        assert!(
            output.stdout.ends_with(b"before\n") && stderr(&output).contains("holds back"),
            "{way:?}: {output:?}"
        );
    }
    assert_ne!(json(&node, &ada("consume", &["--until-end"]))["held_back"], 0);
}

#[test]
fn a_command_that_would_shorten_the_histories_warns_first_and_still_runs_in_a_script() {
    let (_folder, node) = keyed("1");
    node.stdout(&["topic", "create", "plain"]);
    for (topic, option, change, warns) in [
        ("t", "--set", "retention.ms=-1", false),
        ("t", "--set", "retention.ms=7d", true),
        ("t", "--set", "retention.bytes=1GiB", true),
        ("t", "--reset", "retention.ms", true),
        ("t", "--set", "cleanup.policy=compact", true),
        ("plain", "--set", "cleanup.policy=compact", false),
    ] {
        let altered = node.run(&["topic", "alter", topic, option, change]);
        assert!(altered.status.success(), "{}", stderr(&altered));
        assert_eq!(stderr(&altered).contains("history of every key"), warns, "{topic} {option} {change}");
    }
}

#[test]
fn erasing_two_of_a_hundred_accounts_leaves_them_in_no_file_and_the_others_whole() {
    let (folder, node) = keyed("4");
    let event =
        |number: usize| format!("{}:{}\n", number % 100, if number % 100 < 2 { "a secret" } else { "kept" });
    assert!(
        node.feed(&["produce", "t", "-K", ":"], String::from_iter((0..500).map(event)).as_bytes())
            .status
            .success()
    );
    // A misspelt key fails the command, but the others are erased.
    let misspelt = node.run(&["topic", "erase", "t", "0", "1", "nobody", "--output", "json"]);
    assert_eq!(misspelt.status.code(), Some(1));
    let erased: serde_json::Value = serde_json::from_slice(&misspelt.stdout).unwrap();
    assert_eq!(erased, json!({"name": "t", "keys": 3, "found_keys": 2, "remaining_copies": []}));
    let repeated = json(&node, &["topic", "erase", "t", "0", "1"]);
    assert_eq!(repeated, json!({"name": "t", "keys": 2, "found_keys": 0, "remaining_copies": []}));
    let files = Command::new("grep").args(["-rlaF", "a secret"]).arg(folder.path()).output().unwrap().stdout;
    assert_eq!(String::from_utf8_lossy(&files), "");
    let left = node.stdout(&["consume", "t", "--from", "earliest", "--until-end", "-K", ":"]);
    assert_eq!((left.matches(":kept").count(), left.lines().count()), (490, 492));
}
