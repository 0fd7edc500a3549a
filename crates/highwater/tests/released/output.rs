//! Verifies that `--output json` still prints every released field with the same type, and that the reference
//! names every field.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use highwater_harness::{assert_generated, markdown_table, program, updates_reference};
use serde_json::Value;

use crate::support::node::{BINARY, Node, started, stderr};
use crate::support::released::assert_released_facts_hold;

/// Commands to run, in an order in which each one has data to show.
const COMMANDS: &[&str] = &[
    "topic create orders --partitions 2",
    "topic add-partitions orders --total 3",
    "topic alter orders --set retention.ms=-1",
    "topic list",
    "topic describe orders",
    "partition describe orders-0",
    "partition transfer orders-0 --to 1",
    "group list",
    "group describe billing",
    "group lag billing",
    "group reset billing --to earliest",
    "group reset billing --to earliest --execute",
    "group delete-offsets billing --topic orders",
    "group delete billing",
    "topic delete-records orders --before end --yes",
    "cluster status",
    "cluster describe",
    "node list",
    "node describe 1",
    "node maintenance 1",
    "node activate 1",
    "reassign plan --balance",
    "reassign status",
    "bench produce --records 10",
    "bench consume --records 10",
    "bench latency --rate 100 --duration 100ms",
    "topic delete orders",
    "queue create emails --dead-letter-queue emails.failed --max-priority 3 --expires 1d",
    "queue alter emails --delivery-limit 3 --message-ttl 1d --max-messages 10 --max-bytes 1MiB",
    "queue policy set all --queues * --message-ttl 2d --dead-letter-queue emails.failed",
    "queue policy list",
    "queue put emails a b --header user=ada",
    "queue list",
    "queue describe emails",
    "queue take emails --count 1",
    "queue redrive emails.failed",
    "queue purge emails --yes",
    "queue policy delete all",
    "queue delete emails",
    "user create ada",
    "user list",
    "acl add ada read --topic orders --host 127.0.0.1",
    "acl list",
    "acl remove ada read --topic orders --host 127.0.0.1",
    "quota set ada --produce 1MiB --consume 1MiB",
    "quota list",
    "quota remove ada",
    "user delete ada",
    "schema register orders-value order.avsc",
    "schema check orders-value order.avsc",
    "schema list",
    "schema describe orders-value",
    "schema set orders-value --compatibility FULL",
    "schema settings orders-value",
    "schema delete orders-value 1",
    "rabbitmq import definitions.json",
    "rabbitmq vhost set office",
    "rabbitmq vhost list",
    "rabbitmq user list",
    "rabbitmq permission set mailer --vhost shop --configure .* --write .* --read .*",
    "rabbitmq permission list",
    r#"rabbitmq policy set short ^mail {"max-length":10} --vhost shop"#,
    "rabbitmq policy list --vhost shop",
    "rabbitmq policy delete short --vhost shop",
    "rabbitmq permission delete mailer --vhost shop",
    "rabbitmq user delete mailer",
    "rabbitmq vhost delete office --yes",
];

/// The files that these commands read.
const FILES: [(&str, &str); 2] = [
    ("order.avsc", r#""string""#),
    (
        "definitions.json",
        r#"{"vhosts": [{"name": "shop"}], "users": [{"name": "mailer", "password": "secret", "tags": ["management"]}]}"#,
    ),
];

#[test]
fn released_fields_are_printed_with_values_of_the_same_type() {
    let (folder, node) = started();
    let mut facts = BTreeSet::new();
    for (name, text) in FILES {
        std::fs::write(folder.path().join(name), text).expect("the folder exists");
    }
    for command in COMMANDS {
        facts.extend(of_command(&node, folder.path(), command));
        if command.starts_with("topic alter") {
            let args = ["produce", "orders", "--print-acks", "--quiet", "--output", "json"];
            let produced = node.feed(&args, b"a\nb\n");
            assert!(produced.status.success(), "{}", stderr(&produced));
            facts.extend(of_lines("produce --print-acks", &produced.stdout));
            let args = ["consume", "orders", "--group", "billing", "--from", "earliest", "--count", "2"];
            let consumed = node.stdout(&[&args[..], &["--format", "json"]].concat());
            facts.extend(of_lines("consume --format json", consumed.as_bytes()));
        }
    }
    drop(node);
    let data = folder.path().join("data");
    let inspected = of_command_without_node(&["inspect", &data.display().to_string()]);
    facts.extend(of_lines("inspect", &inspected));
    facts.extend(of_lines(
        "serve --check",
        &of_command_without_node(&["serve", "--check", "--node-id", "1", "--data-dir", "data"]),
    ));
    // The examples cover output that a single node cannot produce, such as moves. The `views` tests keep them
    // up to date.
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tools/admin-cli/src/views/scenarios");
    for file in std::fs::read_dir(examples).expect("the examples").map(|file| file.expect("a file").path()) {
        if file.extension().is_some_and(|end| end == "json") {
            let name = file.file_stem().expect("a name").display().to_string();
            facts.extend(of_lines(&format!("example {name}"), &std::fs::read(&file).expect("an example")));
        }
    }
    assert_released_facts_hold("output.txt", &facts);
    assert_documented(&facts);
}

/// Some fields appear only on a machine with a fault. The table is therefore not compared as a whole.
fn assert_documented(facts: &BTreeSet<String>) {
    let mut fields: BTreeMap<(&str, &str), BTreeSet<&str>> = BTreeMap::new();
    for (command, path) in facts.iter().filter_map(|fact| fact.split_once(" prints ")) {
        let is_field = path.starts_with(['.', '[']) && !command.starts_with("`example");
        // The keys of these objects are data.
        let is_in_map =
            [".configs.", ".definition.", ".limits.", ".counts."].iter().any(|map| path.contains(map));
        if let Some((object, name)) = path.rsplit_once('.').filter(|_| is_field && !is_in_map) {
            fields.entry((command, object)).or_default().insert(name);
        }
    }
    if updates_reference() {
        let rows = fields.iter().map(|(&(command, object), names)| {
            let names: Vec<_> = names.iter().map(|name| format!("`{name}`")).collect();
            [command.to_owned(), format!("`.{}`", object.trim_start_matches('.')), names.join(", ")]
        });
        return assert_generated(
            "json-output.md",
            "fields",
            &markdown_table(["command", "object", "fields"], rows),
        );
    }
    let page = include_str!("../../../../docs/reference/json-output.md");
    let missing: Vec<_> =
        fields.values().flatten().filter(|name| !page.contains(&format!("`{name}`"))).collect();
    assert!(missing.is_empty(), "json-output.md lacks {missing:?}: run this test with UPDATE_REFERENCE=1");
}

/// Returns the names and types of the fields in a command's JSON output, regardless of the exit code.
fn of_command(node: &Node, folder: &Path, command: &str) -> BTreeSet<String> {
    let args: Vec<&str> = command.split(' ').chain(["--output", "json"]).collect();
    let output = node.command(&args).current_dir(folder).output().expect("the binary runs");
    assert!(!output.stdout.is_empty(), "{command}: {}", stderr(&output));
    let words = if args[0] == "rabbitmq" && args[1] != "import" { 3 } else { 2 };
    of_lines(&args[..words].join(" "), &output.stdout)
}

fn of_command_without_node(args: &[&str]) -> Vec<u8> {
    let output = program(BINARY).args(args).args(["--output", "json"]).output().expect("the binary runs");
    assert!(output.status.success(), "{args:?}: {}", stderr(&output));
    output.stdout
}

/// Returns the names and types of the fields in all JSON documents in `text`.
fn of_lines(command: &str, text: &[u8]) -> BTreeSet<String> {
    let mut facts = BTreeSet::new();
    for document in serde_json::Deserializer::from_slice(text).into_iter::<Value>() {
        add(&mut facts, command, "", &document.unwrap_or_else(|error| panic!("{command}: {error}")));
    }
    facts
}

fn add(facts: &mut BTreeSet<String>, command: &str, path: &str, value: &Value) {
    let kind = match value {
        // The field exists, but its type is unknown.
        Value::Null => return,
        Value::Bool(_) => "true or false",
        Value::Number(_) => "a number",
        Value::String(_) => "a text",
        Value::Array(elements) => {
            elements.iter().for_each(|element| add(facts, command, &format!("{path}[]"), element));
            "an array"
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                facts.insert(format!("`{command}` prints {path}.{name}"));
                add(facts, command, &format!("{path}.{name}"), field);
            }
            "an object"
        }
    };
    facts.insert(format!("`{command}` prints {kind} as {}", if path.is_empty() { "the whole" } else { path }));
}
