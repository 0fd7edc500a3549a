//! Tests what users of other brokers' command lines expect: contexts, several topics, a tail, templates and filters.

use std::process::Command;

use highwater_harness::program;

use crate::support::node::{BINARY, Node, started, stderr};
use crate::support::text;

fn run(node: &Node, line: &str) -> String {
    node.stdout(&shlex::split(line).unwrap().iter().map(String::as_str).collect::<Vec<_>>())
}

/// Has the topics `a` and `b`, with the values 1 to 6 in the order of their timestamps.
fn with_records() -> (tempfile::TempDir, Node) {
    let (folder, node) = started();
    for (topic, numbers) in [("a", [1, 4, 5]), ("b", [2, 3, 6])] {
        run(&node, &format!("topic create {topic} --partitions 2 --config retention.ms=-1"));
        let line = |n: i64| {
            let (partition, timestamp) = (n % 2, 1_700_000_000_000 + n);
            format!(
                r#"{{"key":"k{n}","value":"{n}","partition":{partition},"timestamp":{timestamp},"headers":{{"h":"x"}}}}"#
            ) + "\n"
        };
        assert!(
            node.feed(&["produce", topic, "--format", "json"], numbers.map(line).concat().as_bytes())
                .status
                .success()
        );
    }
    (folder, node)
}

#[test]
fn consume_reads_several_topics_with_a_tail_and_a_template() {
    let (_folder, node) = with_records();
    assert_eq!(run(&node, "consume a b --tail 3 -f '%t/%p %k=%v'"), "a/0 k4=4\na/1 k5=5\nb/0 k6=6\n");
    assert_eq!(
        run(&node, r"consume b --tail 1 -f '%o\t%d %h %h{h}%h{no} 5%%\n'"),
        "1\t1700000000006 h=x x 5%\n"
    );
    assert_eq!(run(&node, "consume a,b a --tail 100"), "1\n2\n3\n4\n5\n6\n");
    assert_eq!(run(&node, "consume a b --from earliest -n 4").lines().count(), 4);
    assert_eq!(run(&node, "consume a b --until-end --format json").matches(r#"{"topic":"b","#).count(), 3);
    assert!(!run(&node, "consume a --until-end --format json").contains("topic"), "as in earlier versions");
    assert_eq!(run(&node, "consume a b --group both --until-end").lines().count(), 6);
    assert_eq!(node.run(&["consume", "a", "b", "--table"]).status.code(), Some(2));
}

#[test]
fn lists_have_sizes_and_filters_and_offsets_are_copied() {
    let (_folder, node) = with_records();
    let topics: serde_json::Value = serde_json::from_str(&run(&node, "topic ls -o json")).unwrap();
    assert!(topics[0]["size_bytes"].as_u64().unwrap() > 100, "{topics}");
    run(&node, "consume a b --group old --until-end");
    run(&node, "group copy-offsets old new --topic a");
    assert!(!run(&node, "group ls").contains("new"), "it was a preview");
    run(&node, "group copy-offsets old new --topic a --execute");
    assert_eq!(
        run(&node, "group ls --topic b").lines().skip(1).map(|line| &line[..3]).collect::<Vec<_>>(),
        ["old"]
    );
    assert_eq!(
        (run(&node, "group ls --state empty").lines().count(), run(&node, "group ls --state stable")),
        (3, String::new())
    );
    assert_eq!(run(&node, "consume a b --group new --until-end -f %t"), "b\nb\nb\n");
    assert!(stderr(&node.run(&["group", "copy", "missing", "new"])).contains("no committed offsets"));
}

#[test]
fn the_default_context_yields_to_every_other_way_to_name_a_cluster() {
    let ((home, one), (_folder, two)) = (started(), started());
    run(&one, "topic create one");
    run(&two, "topic create two");
    let command = |line: &str| {
        let mut command = program(BINARY);
        command.args(line.split(' ')).env("XDG_CONFIG_HOME", home.path());
        command
    };
    let printed = |command: &mut Command| {
        let output = command.output().unwrap();
        text(&output.stdout) + &stderr(&output)
    };
    let done = |line: &str| printed(&mut command(line));
    done(&format!("context add first --server {} --use", one.address));
    done(&format!("context add second --server {}", two.address));
    for (mut command, topic) in [
        (command("topic ls"), "one"),
        (command("topic ls --context second"), "two"),
        (command(&format!("topic ls --server {}", two.address)), "two"),
    ] {
        assert!(printed(&mut command).contains(&format!("\n{topic} ")), "{command:?}");
    }
    assert!(printed(command("topic ls").env("HIGHWATER_SERVER", &two.address)).contains("\ntwo "));
    assert!(
        printed(command("topic ls --context first").env("HIGHWATER_SERVER", &two.address)).contains("\none ")
    );
    assert!(done("topic ls --context first --profile p.toml").contains("remove one of them"));
    assert!(done("context use third").contains("there is no context third"));
    done("context use second");
    assert!(done("topic ls").contains("\ntwo "));
    done("context delete second");
    assert!(!done("context ls").contains('*') && done("context ls").contains("first"));
}
