//! Tests `apply`, `diff` and `export`, and the setting `apply.file`.

use std::fs;
use std::path::Path;

use highwater_harness::program;

use crate::support::node::{BINARY, Node, started, stderr};
use crate::support::secure_cluster::SecureCluster;
use crate::support::text;

const SHOP: &str = r#"
topics.orders = { partitions = 2, config = { "retention.ms" = -1, segment.bytes = "64MiB" } }
queues.mail = { delivery_limit = 5, dead_letter_queue = "mail.failed" }
queues."mail.failed" = { message_ttl = "7d" }
queues.ping = { dead_letter_queue = "pong" }
queues."pong" = { dead_letter_queue = "ping", max_bytes = "1GiB", overflow = "reject-new" }
queues."a \"quoted\" größe\u001b" = { order_by = "header:tenant" }
client_ids.batch = { quota = { consume = "1MB" } }

[users.billing]
password_file = "billing.password"
allow = [{ topic = "orders", to = ["read", "describe-configs"] }, { group = "billing*", to = ["read"] }]
deny = [{ cluster = true, to = ["alter"], host = "::1" }, { topic = "a*", to = ["all"] }]
quota = { produce = "10MiB" }
"#;

/// Writes a file with its password beside it, and returns its path.
fn file(folder: &Path, contents: impl AsRef<[u8]>) -> String {
    fs::write(folder.join("billing.password"), "\u{feff}secret\r\n").unwrap();
    fs::write(folder.join("shop.toml"), contents).unwrap();
    folder.join("shop.toml").display().to_string()
}

/// Returns the exit code and the output of `diff`.
fn diff(node: &Node, path: &str) -> (i32, String) {
    let output = node.run(&["diff", path]);
    (output.status.code().unwrap(), text(&output.stdout))
}

fn refusal(node: &Node, arguments: &[&str]) -> String {
    let (before, output) = (node.stdout(&["export"]), node.run(arguments));
    assert_eq!(output.status.code(), Some(1), "{}", text(&output.stdout));
    assert_eq!(node.stdout(&["export"]), before, "nothing is changed");
    stderr(&output)
}

#[test]
fn a_file_from_windows_and_an_export_both_equal_the_applied_file() {
    let (folder, node) = started();
    let path = file(folder.path(), SHOP);
    assert_eq!((diff(&node, &path).0, node.stdout(&["export"])), (3, String::new()));
    assert!(node.stdout(&["apply", &path]).ends_with("applied 8 changes\n"));
    assert_eq!(node.stdout(&["apply", &path]), "nothing to change\n");

    let windows = format!("\u{feff}{}", SHOP.replace('\n', "\r\n"));
    file(folder.path(), windows.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
    assert_eq!(diff(&node, &path), (0, String::new()));

    // A policy is no part of a queue's own settings.
    node.stdout(&["queue", "policy", "set", "all", "--queues", "*", "--max-messages", "9"]);
    // A file cannot describe a queue that takes its own dead letters.
    let definitions = folder.path().join("definitions.json");
    let queue = r#"{"queues": [{"name": "again", "vhost": "/", "durable": true, "auto_delete": false,
        "arguments": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "again"}}]}"#;
    fs::write(&definitions, queue).unwrap();
    node.stdout(&["rabbitmq", "import", definitions.to_str().unwrap()]);
    let exported = node.stdout(&["export"]);
    assert!(
        !exported.contains("secret") && !exported.contains("topics.mail") && !exported.contains('\u{1b}'),
        "{exported}"
    );
    assert!(!exported.contains("replicas"), "the factor grows with the cluster: {exported}");
    file(folder.path(), &exported);
    assert_eq!(diff(&node, &path), (0, String::new()));
    let (_other_folder, other) = started();
    other.stdout(&["apply", &path]);
    assert_eq!(
        other.stdout(&["export"]),
        exported.replace("# Has a password: add password_file or password_env.\n", "")
    );
}

#[test]
fn a_listed_object_is_owned_whole_and_others_stay() {
    let (folder, node) = started();
    node.stdout(&["apply", &file(folder.path(), SHOP)]);
    let path = file(
        folder.path(),
        "queues.mail = { dead_letter_queue = 'mail.failed' }\nusers.billing.password_env = 'PATH'",
    );
    let (code, shown) = diff(&node, &path);
    for line in
        ["- delivery_limit: 5", "- rule: billing may read topic orders", "- quota.produce: 10MiB", "~ password"]
    {
        assert!(code == 3 && shown.contains(line), "{line} is not in {shown}");
    }
    assert!(refusal(&node, &["apply", &path]).contains("without its deny rule"));
    node.stdout(&["apply", "--allow-destructive", &path]);
    assert!(!node.stdout(&["acl", "list"]).contains("billing"));
    let unlisted = node.stdout(&["diff", "--unlisted", &path]);
    assert!(unlisted.starts_with("? topic orders\n") && !unlisted.contains("mail"), "{unlisted}");
}

#[test]
fn a_keyed_topic_keeps_its_setting_its_partitions_and_its_records() {
    let (folder, node) = started();
    let both =
        "topics.accounts = { partitions = 2, config.keyed = true }\ntopics.plain = { config.keyed = false }";
    let path = file(folder.path(), both);
    node.stdout(&["apply", &path]);
    assert_eq!(node.stdout(&["apply", "--allow-destructive", &path]), "nothing to change\n");
    let exported = node.stdout(&["export"]);
    assert!(exported.contains("config.\"retention.ms\" = -1"), "{exported}");
    for same in [&exported, "topics.plain = {}"] {
        assert_eq!(diff(&node, &file(folder.path(), same)), (0, String::new()));
    }
    for (object, cause) in [
        ("topics.accounts = {}", "is keyed, and that cannot change"),
        ("topics.plain.config.keyed = true", "is not keyed"),
        ("topics.accounts = { partitions = 3, config.keyed = true }", "keeps its 2 partitions"),
    ] {
        let path = file(folder.path(), format!("topics.other = {{}}\n{object}"));
        for command in [&["diff", &path][..], &["apply", "--allow-destructive", &path]] {
            let refused = refusal(&node, command);
            assert!(refused.contains(cause), "{refused}");
        }
    }

    node.stdout(&["topic", "alter", "accounts", "--set", "retention.ms=1d"]);
    node.stdout(&["apply", &file(folder.path(), both)]);
    assert_eq!(node.stdout(&["export"]), exported);
}

#[test]
fn whatever_can_delete_records_needs_a_flag() {
    let (folder, node) = started();
    node.stdout(&["apply", &file(folder.path(), SHOP)]);
    node.stdout(&["queue", "create", "capped", "--overflow", "reject-new"]);
    let forever = "config = { 'retention.ms' = -1 }";
    for (object, danger) in [
        (format!("topics.orders = {{ partitions = 3, {forever} }}"), "keys move"),
        ("topics.orders = {}".to_owned(), "a shorter retention"),
        ("topics.orders.config.cleanup.policy = 'compact'".to_owned(), "another cleanup policy"),
        (
            "topics.orders.config = { cleanup.policy = 'compact', max.compaction.lag.ms = '1d' }".to_owned(),
            "sooner",
        ),
        ("topics.orders.absent = true".to_owned(), "its records are deleted"),
        ("queues.mail = { delivery_limit = 5 }".to_owned(), "dead letters are deleted"),
        ("queues.'mail.failed'.message_ttl = '1d'".to_owned(), "a shorter time to live"),
        (
            "queues.pong = { dead_letter_queue = 'ping', max_bytes = '1GiB', overflow = 'drop-oldest' }"
                .to_owned(),
            "a lower maximum length",
        ),
        ("queues.capped = {}".to_owned(), "a policy's limit"),
        ("queues.mail.absent = true".to_owned(), "its messages are deleted"),
        ("users.billing.absent = true".to_owned(), "lose their access"),
    ] {
        let path = file(folder.path(), format!("topics.harmless = {{}}\n{object}"));
        let said = refusal(&node, &["apply", &path]);
        assert!(
            said.contains("shop.toml:2: ") && said.contains(danger) && said.contains("--allow-destructive"),
            "{said}"
        );
        node.stdout(&["apply", "--allow-destructive", &path]);
        assert_eq!(diff(&node, &path), (0, String::new()), "{object}");
    }
}

#[test]
fn a_bad_file_changes_nothing_and_each_cause_has_its_line() {
    let (folder, node) = started();
    node.stdout(&["apply", &file(folder.path(), SHOP)]);
    let lines = [
        ("topics.orders.partitions = 1", "cannot get fewer"),
        ("topics.typo.partitons = 1", "did you mean partitions?"),
        ("topics.unit.config.'retention.ms' = 'soon'", "soon"),
        ("topics.large.replicas = 3", "topic large: "),
        ("topics.shop.orders.partitions = 1", "needs quotes"),
        ("topics.mail = {}", "belongs to queue mail"),
        ("users.c.allow = [{ topic = 'orders', to = [] }]", "at least one operation"),
        ("queues.mail.max_priority = 3", "cannot change"),
        ("queues.orders = {}", "several partitions"),
        ("queues.late.message_ttl = 5", "with its unit"),
        ("queues.gone = { absent = true, max_messages = 1 }", "cannot have other keys"),
        ("users.a.password_env = 'NO_SUCH_VARIABLE'", "NO_SUCH_VARIABLE"),
        ("users.b.allow = [{ topic = 'orders', to = ['eat'] }]", "not \"eat\""),
        ("users.d.deny = [{ topic = '*-secret', to = ['all'] }]", "would match nothing"),
        ("users.'e,f'.deny = [{ topic = 'orders', to = ['all'] }]", "would match nobody"),
        ("users.twice = {}", "is also in"),
    ];
    file(folder.path(), format!("{}\ntopics.fine = {{}}", lines.map(|(line, _)| line).join("\n")));
    fs::write(folder.path().join("first.toml"), "users.twice = {}").unwrap();
    let said = refusal(&node, &["apply", "--allow-destructive", folder.path().to_str().unwrap()]);
    for (number, (_, cause)) in (1..).zip(lines) {
        let is_named = |line: &str| line.contains(&format!("shop.toml:{number}: ")) && line.contains(cause);
        assert!(said.lines().any(is_named), "{number}: {cause} is not in {said}");
    }
    let other = file(folder.path(), "cluster = 'shop'\ntopics.fine = {}");
    assert!(refusal(&node, &["apply", &other]).contains("shop.toml:1: the file is for the cluster shop"));
    node.stdout(&["cluster", "set", "cluster.name=shop"]);
    node.stdout(&["apply", &other]);
}

#[test]
fn a_missing_queue_for_dead_letters_is_a_difference() {
    let (folder, node) = started();
    let path = file(folder.path(), "queues.mail.dead_letter_queue = 'failed'");
    node.stdout(&["apply", &path]);
    node.stdout(&["queue", "delete", "failed"]);
    assert_eq!(diff(&node, &path), (3, "+ queue failed\n".to_owned()));
    assert_eq!(node.stdout(&["export"]), "");
    node.stdout(&["apply", &path]);
    node.stdout(&["queue", "describe", "failed"]);
}

#[test]
fn topic_create_can_accept_an_existing_topic() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "t", "--if-not-exists"]);
    let again =
        node.stdout(&["topic", "create", "t", "--if-not-exists", "--partitions", "9", "--output", "json"]);
    assert!(again.contains("\"is_new\": false") && again.contains("\"partitions\": 1,"), "{again}");
}

#[test]
fn new_nodes_create_what_is_missing_before_they_are_ready_and_revert_nothing() {
    let mut cluster = SecureCluster::prepare(3);
    let path = file(cluster.folder.path(), SHOP);
    for node in 1..=3 {
        let configuration = cluster.file(&format!("node-{node}.toml"));
        let settings = fs::read_to_string(&configuration).unwrap();
        fs::write(&configuration, format!("apply.file = {path:?}\n{settings}")).unwrap();
        cluster.run_node(node, &configuration);
    }
    cluster.wait_until_ready(3);
    assert_eq!(cluster.admin(&["diff", &path]), "");
    assert!(cluster.admin(&["export"]).contains("replicas = 3"));

    let (profile, absent) = (cluster.file("reader.toml"), cluster.file("absent.toml"));
    let password = cluster.file("reader.password");
    fs::write(&password, "\u{feff}saved on Windows\r\n").unwrap();
    let (out, password) = (profile.to_str().unwrap(), password.to_str().unwrap());
    cluster.admin(&["user", "create", "reader", "--read", "other", "--out", out, "--password-file", password]);
    assert!(fs::read_to_string(&profile).unwrap().contains("password = \"saved on Windows\""));
    for hidden in ["topics.orders", "queues.mail"] {
        fs::write(&absent, format!("{hidden}.absent = true")).unwrap();
        let compared = program(BINARY).arg("--profile").arg(&profile).arg("diff").arg(&absent).output();
        let said = stderr(&compared.unwrap());
        assert!(said.contains("ACCESS_DENIED"), "{hidden} is hidden, not gone: {said}");
    }

    cluster.admin(&["topic", "alter", "orders", "--set", "retention.ms=1d"]);
    cluster.admin(&["quota", "remove", "billing"]);
    let changed = cluster.admin(&["export"]);
    cluster.admin(&["queue", "delete", "mail"]);
    cluster.run_node(3, &cluster.file("node-3.toml"));
    cluster.wait_until_ready(3);
    assert_eq!(cluster.admin(&["export"]), changed);

    file(cluster.folder.path(), "\ntopics.orders.partitions = 0");
    let checked =
        program(BINARY).args(["serve", "--check", "--config"]).arg(cluster.file("node-3.toml")).output();
    assert!(stderr(&checked.unwrap()).contains("shop.toml:2: partitions takes"));
}

#[test]
fn a_large_file_is_read_in_pieces_and_each_cause_keeps_its_line() {
    let (folder, node) = started();
    let topics: String = (0..5000).map(|number| format!("t{number} = {{ absent = true }}\n")).collect();
    let path = file(folder.path(), format!("[topics]\n{topics}orders = {{ partition = 1 }}\n"));
    assert!(refusal(&node, &["diff", &path]).contains(":5002: unknown key partition"));
    let path = file(folder.path(), format!("[topics]\n{topics}t7 = {{}}\n"));
    assert!(refusal(&node, &["diff", &path]).contains(":5002: duplicate key"));
    let path = file(folder.path(), format!("topics = {{\n{}}}\n", topics.replace('\n', ",\n").repeat(10)));
    assert!(refusal(&node, &["diff", &path]).contains("more than 1 MiB"));
}
