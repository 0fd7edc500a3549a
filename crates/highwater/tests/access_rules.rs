//! Tests that no command leads around an access rule.

use std::io::Write as _;
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use crate::support::node::stderr;
use crate::support::secure_cluster::SecureCluster;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Creates a user with these options, and returns its profile.
fn create_user(cluster: &SecureCluster, name: &str, options: &str) -> PathBuf {
    let profile = cluster.file(&format!("{name}.toml"));
    cluster
        .admin(&[&["user", "create", name, "--out", profile.to_str().unwrap()][..], &words(options)].concat());
    profile
}

#[track_caller]
fn assert_refused(cluster: &SecureCluster, profile: &Path, command: &[&str], reason: &str) {
    let refused = cluster.run(Some(profile), command);
    assert!(
        !refused.status.success() && stderr(&refused).contains(reason),
        "{command:?}: {}",
        stderr(&refused)
    );
}

fn started() -> SecureCluster {
    let cluster = SecureCluster::start(1);
    cluster.admin(&["cluster", "status", "--wait", "healthy", "--timeout", "90s"]);
    cluster
}

#[test]
fn the_cluster_copies_records_only_for_a_user_who_may_read_them() {
    let cluster = started();
    let mailer = create_user(&cluster, "mailer", "--read * --write mine");
    for command in [
        "topic create payroll",
        "queue create mine",
        "queue create salaries --dead-letter-queue mine",
        "queue put salaries later --delay 1h",
        "acl add mailer create --cluster",
        "acl add mailer alter-configs --topic *",
        "acl add mailer read --topic payroll --deny",
        "acl add mailer read --topic salaries --deny",
    ] {
        cluster.admin(&words(command));
    }
    for command in [
        "queue create payroll --message-ttl 1ms --dead-letter-queue mine",
        "queue create payroll --message-ttl 1ms",
        "queue alter salaries --message-ttl 1ms",
        "consume __highwater_delayed --until-end",
    ] {
        assert_refused(&cluster, &mailer, &words(command), "no right to read");
    }
    cluster.done(Some(&mailer), &words("queue create drafts --dead-letter-queue mine"));

    cluster.admin(&words("acl add mailer alter --cluster"));
    assert_refused(&cluster, &mailer, &words("topic restore payroll --as copy"), "no right to read");
    cluster.admin(&words("queue policy set generous --queues sal* --max-messages 1000"));
    for command in [
        "queue policy set leak --queues pay* --dead-letter-queue mine",
        "queue policy set leak --queues future --message-ttl 1ms",
        "queue policy delete generous",
        "rabbitmq policy delete generous",
    ] {
        assert_refused(&cluster, &mailer, &words(command), "a rule denies `read`");
    }
    let operator = create_user(&cluster, "operator", "--read mine --write mine");
    cluster.admin(&words("acl add operator alter --cluster"));
    for command in [
        "queue policy set leak --queues pay* --dead-letter-queue mine",
        "queue policy set leak --queues sal* --message-ttl 1ms",
    ] {
        assert_refused(&cluster, &operator, &words(command), "no right to read");
    }
    cluster.done(Some(&operator), &words("queue policy set short --queues mine --message-ttl 1h"));
}

#[test]
fn a_deny_rule_closes_a_queue_whose_topic_has_another_name() {
    let cluster = started();
    let reader = create_user(&cluster, "reader", "--read *");
    for command in
        ["acl add reader read --topic pay/roll --deny", "queue create pay/roll", "queue put pay/roll secret"]
    {
        cluster.admin(&words(command));
    }
    for command in ["queue take pay/roll --count 1", "consume _queue.pay-2froll --until-end"] {
        assert_refused(&cluster, &reader, &words(command), "no right to read");
    }
}

#[test]
fn a_deny_rule_closes_a_queue_whose_name_is_too_long_for_a_topic() {
    let cluster = started();
    let reader = create_user(&cluster, "reader", "--read *");
    let queue = format!("pay{}", "給与".repeat(15));
    for command in ["acl add reader create --topic *", "acl add reader all --topic pay* --deny"] {
        cluster.admin(&words(command));
    }
    assert_refused(&cluster, &reader, &["queue", "create", &queue], "no right to create");
    cluster.admin(&["queue", "create", &queue]);
    cluster.admin(&["queue", "put", &queue, "secret"]);
    let topics = cluster.admin(&["topic", "list"]);
    let topic = topics.split_whitespace().find(|word| word.starts_with("_queue.--")).expect(&topics);
    assert_refused(&cluster, &reader, &["queue", "take", &queue, "--count", "1"], "no right to");
    assert_refused(&cluster, &reader, &["consume", topic, "--until-end"], "no right to");
}

#[test]
fn a_deleted_user_loses_its_password_and_its_rights_but_no_denial_even_if_it_deletes_itself() {
    let cluster = started();
    let intern = create_user(&cluster, "intern", "--read news");
    for command in [
        "acl add intern alter --cluster",
        "acl add User:intern all --topic payroll --deny",
        "quota set intern --produce 1MiB",
    ] {
        cluster.admin(&words(command));
    }
    let deleted = cluster.run(Some(&intern), &words("user delete intern"));
    assert!(deleted.status.success() && stderr(&deleted).contains("kept 1 deny rule"), "{}", stderr(&deleted));
    let list = |kind| {
        serde_json::from_str::<Vec<serde_json::Value>>(&cluster.admin(&[kind, "list", "-o", "json"])).unwrap()
    };
    assert_eq!((list("user"), list("quota")), (vec![], vec![]));
    assert!(matches!(&list("acl")[..], [rule] if rule["deny"] == true), "{:?}", list("acl"));
}

#[test]
fn a_name_that_would_match_nothing_is_refused() {
    let cluster = started();
    let admin = cluster.file("admin.toml");
    for name in
        ["*-secret", "orders ", " orders", "a,b", "a*b*", "orders?", "^orders$", "\"orders\"", "orders\u{200b}"]
    {
        for kind in ["--topic", "--group", "--transactional-id", "--subject"] {
            assert_refused(
                &cluster,
                &admin,
                &["acl", "add", "ada", "all", kind, name, "--deny"],
                "would match nothing",
            );
        }
        assert_refused(
            &cluster,
            &admin,
            &["acl", "add", name, "read", "--topic", "orders", "--deny"],
            "would match nobody",
        );
        assert_refused(&cluster, &admin, &["user", "create", name], "would match nobody");
    }
    assert_refused(
        &cluster,
        &admin,
        &["acl", "add", "CN=ada, O=Shop", "read", "--topic", "orders"],
        "the spaces",
    );
    for (command, reason) in [
        ("acl add /O=Shop/CN=ada read --topic orders --deny", "CN=bob,O=Shop"),
        ("acl add admin read --topic orders --deny", "a user of their own"),
        ("acl add ada read --topic pay/roll", "queue describe"),
        ("user create * --read orders", "several users"),
        ("user create Group:devs", "several users"),
        ("quota set Group:devs --produce 1MiB", "would match nobody"),
        ("quota set a,b --produce 1MiB", "would match nobody"),
        ("quota set app-* --client-id --produce 1MiB", "would match nobody"),
        ("queue policy set short --queues *.failed --message-ttl 1h", "would match nothing"),
    ] {
        assert_refused(&cluster, &admin, &words(command), reason);
    }
    cluster.admin(&words("acl add CN=ada,O=Shop read --topic orders-*"));
}

#[test]
fn a_login_that_is_created_over_the_unix_socket_uses_tls() {
    let cluster = started();
    let socket = format!("unix:{}", cluster.data(1).join("admin.sock").display());
    let login = cluster.done(None, &["user", "create", "billing", "--server", &socket]);
    let authority = std::fs::read_to_string(cluster.file("ca.pem")).unwrap();
    assert!(login.contains(&format!("ca = '''\n{authority}'''")), "{login}");
}

#[test]
fn metrics_need_a_login_behind_a_proxy_on_the_nodes_machine() {
    let cluster = started();
    let status = |version: &str, headers: &str| {
        let mut connection = TcpStream::connect((cluster.host(1), 7402)).unwrap();
        write!(connection, "GET /metrics HTTP/{version}\r\n{headers}\r\nConnection: close\r\n\r\n").unwrap();
        std::io::read_to_string(connection).unwrap().split(' ').nth(1).unwrap().to_owned()
    };
    for host in ["localhost:7402", "127.0.0.1", "[::1]:7402"] {
        assert_eq!(status("1.1", &format!("Host: {host}")), "200", "{host}");
    }
    for (version, headers) in [
        ("1.1", "Host: localhost\r\nX-Forwarded-For: 203.0.113.9"),
        ("1.1", "Host: localhost\r\nForwarded: for=203.0.113.9"),
        ("1.1", "Host: localhost\r\nCF-Connecting-IP: 203.0.113.9"),
        ("1.1", "Host: console.example.com"),
        ("1.0", "Host: 127.0.0.1:7402"),
    ] {
        assert_eq!(status(version, headers), "401", "{version} {headers}");
    }
}
