//! Tests `produce` and `consume`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::Stdio;

use highwater_harness::wait_for;

use crate::support::node::{started, stderr};

#[test]
fn keys_and_values_round_trip_through_a_separator() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t", "--partitions", "3"]);
    let typed = "ada\tfirst: programmer\ngrace\tcompiler\n\tno name\n";
    let produced = node
        .feed(&["produce", "t", "-K", "\\t", "--header", "source=a=b", "--partition", "1"], typed.as_bytes());
    assert!(produced.status.success(), "{}", stderr(&produced));
    let everything = ["consume", "t", "--from", "earliest", "--until-end"];
    assert_eq!(node.stdout(&[&everything[..], &["--key-separator", "\\t"]].concat()), typed);
    let json = node.stdout(&[&everything[..], &["--format", "json", "--partition", "1", "-n", "1"]].concat());
    assert!(
        json.contains(r#""key":"ada","value":"first: programmer","headers":[{"key":"source","value":"a=b"}]"#),
        "{json}"
    );

    let produced = node.feed(&["produce", "t", "-K", ":"], b"a:b\nc\n");
    assert_eq!(produced.status.code(), Some(1));
    assert!(
        stderr(&produced).contains("stdin, line 2: no key: the line has no \":\""),
        "{}",
        stderr(&produced)
    );
}

#[test]
fn raw_files_round_trip_byte_for_byte() {
    let (folder, node) = started();
    node.stdout(&["topic", "create", "files"]);
    let files: Vec<_> = [&b"\x00\xff\nno newline at the end"[..], b"", b"\n\n"]
        .into_iter()
        .enumerate()
        .map(|(number, bytes)| {
            let path = folder.path().join(number.to_string());
            std::fs::write(&path, bytes).expect("written");
            (path.to_str().expect("a name in UTF-8").to_owned(), bytes)
        })
        .collect();
    let names = files.iter().map(|(path, _)| path.as_str());
    let args: Vec<&str> = ["produce", "files", "--format", "raw"].into_iter().chain(names).collect();
    assert!(node.run(&args).status.success());
    for (offset, (path, bytes)) in files.iter().enumerate() {
        let from = offset.to_string();
        let output = node.run(&["consume", "files", "--format", "raw", "--from", &from, "-n", "1"]);
        assert_eq!(output.stdout, *bytes, "{path}: {}", stderr(&output));
    }
}

#[test]
fn a_negative_from_reads_the_last_records_of_each_partition() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t", "--partitions", "2"]);
    for (partition, lines) in [("0", "a1\na2\na3\n"), ("1", "b1\n")] {
        assert!(node.feed(&["produce", "t", "--partition", partition], lines.as_bytes()).status.success());
    }
    let last = |from: &str| {
        let read = node.stdout(&["consume", "t", "--from", from, "--until-end"]);
        let mut lines: Vec<String> = read.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    assert_eq!(last("-2"), ["a2", "a3", "b1"]);
    assert_eq!(last("-0"), Vec::<String>::new());
}

#[test]
fn produce_keeps_to_its_rate() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t"]);
    let produced = node.feed(
        &["produce", "t", "--rate", "20", "--format", "json"],
        "{\"value\":\"v\"}\n".repeat(21).as_bytes(),
    );
    assert!(produced.status.success(), "{}", stderr(&produced));
    let times = node.stdout(&["consume", "t", "--from", "earliest", "--until-end", "--format", "json"]);
    let time = |line: &str| {
        serde_json::from_str::<serde_json::Value>(line).expect("JSON")["timestamp"].as_i64().expect("a time")
    };
    let (first, last) = (times.lines().next().expect("records"), times.lines().last().expect("records"));
    // The last record is due 20 intervals of 50 ms after the first. The rate limit allows a burst, which can
    // shorten this time by 100 ms.
    assert!(time(last) - time(first) >= 850, "{times}");
}

#[test]
fn conflicting_options_are_rejected() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t"]);
    for (command, expected) in [
        ("produce t --format json -K :", "--key-separator splits lines"),
        ("consume t --format json -K :", "--format json prints the keys anyway"),
        ("consume t --group g --from -10", "--from -N does not work with --group"),
        ("produce t --header name", "expected NAME=VALUE"),
    ] {
        let output = node.run(&command.split(' ').collect::<Vec<_>>());
        assert_eq!(output.status.code(), Some(2), "{command}: {}", stderr(&output));
        assert!(stderr(&output).contains(expected), "{command}: {}", stderr(&output));
    }
}

#[test]
fn ctrl_c_delivers_the_records_read_so_far() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t"]);
    let mut producer = node
        .command(&["produce", "t", "--print-acks"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary runs");
    let mut input = producer.stdin.take().expect("stdin is piped");
    input.write_all(b"a\nb\n").expect("it reads");
    let mut acks = BufReader::new(producer.stdout.take().expect("stdout is piped")).lines();
    assert_eq!(acks.nth(1).expect("two lines").expect("text"), "t-0 1");
    let pid = rustix::process::Pid::from_child(&producer);
    rustix::process::kill_process(pid, rustix::process::Signal::INT).expect("it is there");
    let output = producer.wait_with_output().expect("it ends while its input is open");
    assert_eq!(output.status.code(), Some(130), "{}", stderr(&output));
    assert!(
        stderr(&output).contains("2 records acknowledged")
            && stderr(&output).contains("stopped before the end")
    );
}

#[test]
fn consume_follows_partitions_that_are_added_later() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t", "--partitions", "1"]);
    assert!(node.feed(&["produce", "t"], b"before\n").status.success());
    let mut consumer = node
        .command(&["consume", "t", "--from", "earliest", "-n", "2"])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary runs");
    let mut printed = BufReader::new(consumer.stdout.take().expect("stdout is piped")).lines();
    assert_eq!(printed.next().expect("a line").expect("text"), "before");
    node.stdout(&["topic", "add-partitions", "t", "--total", "2"]);
    assert!(node.feed(&["produce", "t", "--partition", "1"], b"after\n").status.success());
    assert_eq!(printed.next().expect("a line").expect("text"), "after");
    let output = consumer.wait_with_output().expect("it ends after two records");
    assert!(output.status.success(), "{}", stderr(&output));
}

#[test]
fn a_line_that_is_too_long_is_reported_and_the_others_are_delivered() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t"]);
    let many: String = (1..=20_000).map(|number| format!("{number}\n")).collect();
    let input = [b"a\n", &[b'x'; 2_000_000][..], b"\n", many.as_bytes()].concat();
    let output = node.feed(&["produce", "t"], &input);
    let said = stderr(&output);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains("1 of 20002 records was not delivered: stdin, line 2: "), "{said}");
    assert_eq!(node.stdout(&["consume", "t", "--until-end"]), format!("a\n{many}"));
}

#[test]
fn produce_splits_batches_for_topics_with_a_small_limit() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "sm", "--config", "max.message.bytes=2000"]);
    let lines: String = (1..=1000).map(|number| format!("{number}\n")).collect();
    for compression in ["none", "zstd"] {
        let output = node.feed(&["produce", "sm", "--compression", compression], lines.as_bytes());
        assert!(output.status.success(), "{compression}: {}", stderr(&output));
    }
    assert_eq!(node.stdout(&["consume", "sm", "--until-end"]), lines.repeat(2));
}

#[test]
fn produce_warns_about_timestamps_in_seconds() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t"]);
    let produced = node.feed(
        &["produce", "t", "--format", "json"],
        b"{\"value\":\"a\"}\n{\"value\":\"b\",\"timestamp\":1766000000}\n",
    );
    let said = stderr(&produced);
    assert!(produced.status.success(), "{said}");
    for part in ["warning: stdin, line 2: timestamp 1766000000 is 1970-01-21", "looks like seconds"] {
        assert!(said.contains(part), "{part}: {said}");
    }
}

#[test]
fn an_idle_consumer_exits_when_its_reader_closes_the_pipe() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t"]);
    assert!(node.feed(&["produce", "t"], b"first\n").status.success());
    for more in [&["--from", "earliest"][..], &["--group", "g"]] {
        let mut consumer = node
            .command(&[&["consume", "t"], more].concat())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary runs");
        let mut line = String::new();
        BufReader::new(consumer.stdout.take().expect("stdout is piped")).read_line(&mut line).expect("text");
        assert_eq!(line, "first\n");
        wait_for("it ends though no record comes", || consumer.try_wait().expect("it is a child").is_some());
        let output = consumer.wait_with_output().expect("it ended");
        assert!(output.status.success(), "{more:?}: {}", stderr(&output));
        if more[0] == "--group" {
            assert!(stderr(&output).contains("left group g; committed t-0 up to 1"), "{}", stderr(&output));
        }
    }
}

#[test]
fn from_and_to_select_a_range_of_offsets_or_times() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t", "--config", "retention.ms=-1"]);
    let line = |number: i64| {
        format!("{{\"value\":\"{number}\",\"timestamp\":{}}}\n", 1_700_000_000_000 + number * 60_000)
    };
    let lines: String = (0..10).map(line).collect();
    assert!(node.feed(&["produce", "t", "--format", "json"], lines.as_bytes()).status.success());
    let read =
        |range: &str| node.stdout(&[&["consume", "t"], &range.split(' ').collect::<Vec<_>>()[..]].concat());
    assert_eq!(read("--from 2023-11-14T22:15:20 --to 2023-11-14T22:18:20.000"), "2\n3\n4\n");
    assert_eq!(read("--to 2"), "0\n1\n");
    assert_eq!(read("--from 7 --to -1h"), "7\n8\n9\n");
    assert_eq!(read("--from 5 --to 5"), "");
    assert_eq!(read("--from -2 --to latest"), "8\n9\n");
}
