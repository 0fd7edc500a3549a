//! Tests a cluster with TLS as an operator uses it, from `cluster prepare` to the renewal of the
//! certificates.

use std::fs;
use std::io::BufRead as _;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use highwater_harness::{PATIENCE, TestNode, wait_for};

use crate::support::node;
use crate::support::node::stderr;
use crate::support::secure_cluster::SecureCluster;
use crate::support::slow_link;

/// Returns the lines of all private keys in a configuration.
fn key_lines(configuration: &str) -> Vec<&str> {
    let (_, key) = configuration.split_once("-----BEGIN PRIVATE KEY-----").expect("a private key");
    key.lines().take_while(|line| !line.starts_with("-----")).filter(|line| !line.is_empty()).collect()
}

#[test]
fn a_prepared_cluster_serves_its_administrator_and_nobody_else() {
    let cluster = SecureCluster::start(3);
    cluster.admin(&["cluster", "status", "--wait", "healthy", "--timeout", "90s"]);
    cluster.admin(&["topic", "create", "orders", "--partitions", "3", "--replication-factor", "3"]);
    let records = cluster.folder.path().join("records");
    fs::write(&records, "one\ntwo\nthree\n").expect("written");
    cluster.admin(&["produce", "orders", records.to_str().expect("UTF-8")]);
    assert_eq!(cluster.admin(&["consume", "orders", "--from", "earliest", "--until-end"]).lines().count(), 3);

    let server = format!("{}:7400", cluster.host(1));
    let output = cluster.run(None, &["topic", "list", "--server", &server]);
    assert!(!output.status.success() && stderr(&output).contains("--profile"), "{}", stderr(&output));
    // A client that trusts the cluster but has no client certificate.
    let profile = fs::read_to_string(cluster.file("admin.toml")).expect("readable");
    let stranger = cluster.folder.path().join("stranger.toml");
    fs::write(&stranger, profile.split("certificate = ").next().expect("a part")).expect("written");
    for command in [&["topic", "list"][..], &["cluster", "status"], &["topic", "create", "mine"]] {
        let output = cluster.run(Some(&stranger), command);
        assert!(!output.status.success(), "{command:?} was allowed");
        assert!(stderr(&output).contains("UNAUTHENTICATED"), "{command:?}: {}", stderr(&output));
    }

    // The files with private keys are readable only by their owner, and the keys appear nowhere else.
    let shown = cluster.done(None, &["serve", "--check", "--config", "highwater-secrets/node-1.toml"]);
    let shown = shown + &fs::read_to_string(cluster.log(1)).expect("readable");
    for name in ["ca.key", "admin.toml", "node-1.toml"] {
        let metadata = fs::metadata(cluster.file(name)).expect("it exists");
        assert_eq!(metadata.permissions().mode() & 0o777, 0o600, "{name}");
        let text = fs::read_to_string(cluster.file(name)).expect("readable");
        assert!(key_lines(&text).iter().all(|line| !shown.contains(line)), "the key in {name} was shown");
    }
}

#[test]
fn a_user_may_do_what_his_rules_allow_on_every_node() {
    let cluster = SecureCluster::start(3);
    cluster.admin(&["cluster", "status", "--wait", "healthy", "--timeout", "90s"]);
    for topic in ["orders", "salaries"] {
        cluster.admin(&["topic", "create", topic, "--partitions", "3", "--replication-factor", "3"]);
    }
    let rights = ["--read", "ord*", "--write", "orders", "--group", "billing"];
    cluster.admin(&[&["user", "create", "billing", "--out", "billing.toml"][..], &rights].concat());
    let profile = cluster.folder.path().join("billing.toml");
    assert_eq!(fs::metadata(&profile).expect("written").permissions().mode() & 0o777, 0o600);
    let login = fs::read_to_string(&profile).expect("readable");
    let password = login.lines().find_map(|line| line.strip_prefix("password = ")).expect("a password");

    let records = cluster.folder.path().join("records");
    fs::write(&records, "one\ntwo\nthree\n").expect("written");
    let records = records.to_str().expect("UTF-8");
    let billing = Some(profile.as_path());
    cluster.done(billing, &["produce", "orders", records]);
    let read = cluster.done(billing, &["consume", "orders", "--group", "billing", "--until-end"]);
    assert_eq!(read.lines().count(), 3);
    let server = |node| format!("{}:7400", cluster.host(node));
    for server in (1..=3).map(server) {
        // To describe the topic, the node queries the leaders of the other partitions on behalf of the user.
        let described = cluster.done(billing, &["topic", "describe", "orders", "--server", &server]);
        assert!(!described.contains("ACCESS_DENIED"), "{described}");
        assert!(!cluster.done(billing, &["topic", "list", "--server", &server]).contains("salaries"));
        for denied in [
            &["produce", "salaries", records][..],
            &["consume", "salaries", "--until-end"],
            &["consume", "orders", "--group", "other", "--until-end"],
            &["topic", "delete", "orders"],
            &["topic", "create", "mine"],
            &["group", "describe", "other"],
            &["user", "create", "billing"],
            &["acl", "add", "billing", "all", "--topic", "*"],
        ] {
            let output = cluster.run(billing, &[denied, &["--server", &server]].concat());
            assert!(!output.status.success(), "{denied:?} was allowed");
            assert!(stderr(&output).contains("ACCESS_DENIED"), "{denied:?}: {}", stderr(&output));
        }
    }

    // If the login cannot be saved, for example because the file exists or its directory is missing, the user
    // keeps the old password.
    for out in ["billing.toml", "nowhere/billing.toml"] {
        let output =
            cluster.run(Some(&cluster.file("admin.toml")), &["user", "create", "billing", "--out", out]);
        assert!(stderr(&output).contains("nothing was changed"), "{}", stderr(&output));
        cluster.done(billing, &["topic", "list"]);
    }

    cluster.admin(&["acl", "add", "billing", "read", "--topic", "orders", "--deny"]);
    wait_for("the denial reaches the node", || {
        let output = cluster.run(billing, &["consume", "orders", "--until-end"]);
        stderr(&output).contains("ACCESS_DENIED")
    });
    cluster.admin(&["user", "delete", "billing"]);
    let rules = cluster.admin(&["acl", "list"]);
    let left: Vec<&str> = rules.lines().filter(|rule| rule.contains("billing")).collect();
    assert!(matches!(left[..], [rule] if rule.contains("deny")), "{rules}");
    wait_for("the deletion reaches the node", || {
        stderr(&cluster.run(billing, &["topic", "list"])).contains("UNAUTHENTICATED")
    });
    let password = password.trim_matches('"');
    for node in 1..=3 {
        let log = fs::read_to_string(cluster.log(node)).expect("readable");
        assert!(!log.contains(password), "node {node} logged a password");
    }
}

#[test]
fn certificates_are_renewed_and_a_node_is_added_without_a_restart() {
    let mut cluster = SecureCluster::start(1);
    cluster.admin(&["cluster", "status", "--wait", "healthy", "--timeout", "90s"]);
    let node = &cluster.nodes[0].1;
    let profile = cluster.file("admin.toml");
    // Without a signal, the node finds the new file when it next looks for one.
    for (days, is_warned, is_signalled) in [("20", true, true), ("900", false, false)] {
        cluster.done(None, &["cluster", "prepare", "--renew", "--days", days]);
        if is_signalled {
            node.signal("HUP").expect("it runs");
        }
        wait_for("the node uses its new certificate", || {
            cluster.status(Some(&profile), &[]).contains("certificate of node 1 expires in") == is_warned
        });
    }
    cluster.admin(&["topic", "create", "orders"]);

    // The node keeps its certificates if the new file is invalid or belongs to another node.
    let path = cluster.file("node-1.toml");
    let configuration = fs::read_to_string(&path).expect("readable");
    fs::write(&path, configuration.replace("PRIVATE KEY", "NOTHING")).expect("written");
    node.signal("HUP").expect("it runs");
    wait_for("the node names the problem", || node.log_tail(5).contains("private key"));
    cluster.admin(&["topic", "describe", "orders"]);
    let checked = cluster.run(None, &["serve", "--check", "--config", path.to_str().expect("UTF-8")]);
    assert!(stderr(&checked).contains("private key"), "{}", stderr(&checked));

    cluster.done(None, &["cluster", "prepare", "--add", &cluster.host(2)]);
    fs::copy(cluster.file("node-2.toml"), &path).expect("copied");
    node.signal("HUP").expect("it runs");
    wait_for("the node names the problem", || node.log_tail(5).contains("belongs to another node"));
    fs::write(&path, configuration).expect("written");
    cluster.run_node(2, &cluster.file("node-2.toml"));
    cluster.admin(&["cluster", "status", "--wait", "healthy", "--timeout", "90s"]);
    wait_for("both nodes are members", || {
        cluster.admin(&["cluster", "describe", "--output", "json"]).matches("node_id").count() >= 2
    });
}

#[test]
fn root_on_a_node_needs_no_login_and_appears_in_its_log() {
    let cluster = SecureCluster::start(3);
    for node in 1..=3 {
        let socket =
            format!("unix:{}", cluster.folder.path().join(format!("data-{node}/admin.sock")).display());
        wait_for("the node serves", || {
            cluster.run(None, &["cluster", "status", "--server", &socket]).status.success()
        });
        let topic = format!("topic-{node}");
        cluster.done(None, &["topic", "create", &topic, "--replication-factor", "3", "--server", &socket]);
        let log = fs::read_to_string(cluster.log(node)).expect("readable");
        let line =
            log.lines().find(|line| line.contains("highwater::audit")).unwrap_or_else(|| panic!("{log}"));
        assert!(line.contains("admin") && line.contains(&format!("create topic {topic}")), "{line}");
    }
}

#[test]
fn all_messages_are_taken_through_the_unix_socket_of_a_slow_node() {
    let cluster = SecureCluster::start(1);
    cluster.admin(&["cluster", "status", "--wait", "healthy", "--timeout", "90s"]);
    cluster.admin(&["queue", "create", "jobs"]);
    // Large enough that the messages are still on their way when the queue has no waiting ones any more.
    for number in 1..=8 {
        cluster.admin(&["queue", "put", "jobs", &format!("{number}{}", " ".repeat(50_000))]);
    }
    let socket = format!("unix:{}", cluster.folder.path().join("data-1/admin.sock").display());
    let slow = slow_link::to(&socket, Duration::from_millis(150));
    let taken = cluster.done(None, &["queue", "take", "jobs", "--until-empty", "--server", &slow]);
    assert_eq!(Vec::from_iter(taken.split_whitespace()), ["1", "2", "3", "4", "5", "6", "7", "8"]);
}

#[test]
fn the_certificate_on_a_stolen_laptop_loses_its_rights_on_every_node() {
    let cluster = SecureCluster::start(3);
    cluster.admin(&["cluster", "status", "--wait", "healthy", "--timeout", "90s"]);
    let stolen = cluster.folder.path().join("stolen.toml");
    fs::copy(cluster.file("admin.toml"), &stolen).expect("copied");
    cluster.done(None, &["cluster", "prepare", "--admin"]);
    let revoked = cluster.admin(&["cluster", "revoke-certificates", "admin", "--output", "json"]);
    let revoked: serde_json::Value = serde_json::from_str(&revoked).expect("JSON");
    assert!(revoked["user"] == "admin" && revoked["issued_before_ms"].is_i64(), "{revoked}");
    for node in 1..=3 {
        let server = format!("{}:7400", cluster.host(node));
        wait_for("the node refuses the stolen certificate", || {
            let refused = cluster.run(Some(&stolen), &["topic", "list", "--server", &server]);
            stderr(&refused).contains("was revoked")
        });
        cluster.admin(&["topic", "list", "--server", &server]);
    }
}

#[test]
fn a_node_does_not_start_with_the_certificate_of_another_one() {
    let cluster = SecureCluster::start(1);
    let output = cluster.run(
        None,
        &["serve", "--config", "highwater-secrets/node-1.toml", "--node-id", "2", "--data-dir", "other"],
    );
    assert!(!output.status.success());
    assert!(stderr(&output).contains("certificate of node 1"), "{}", stderr(&output));
}

#[test]
fn secrets_that_everybody_on_the_machine_can_read_are_refused_with_the_command_to_type() {
    let cluster = SecureCluster::prepare(1);
    let (node, admin) = (cluster.file("node-1.toml"), cluster.file("admin.toml"));
    let configuration = node.to_str().expect("UTF-8");
    let key = cluster.folder.path().join("node.key");
    let with_file = fs::read_to_string(&node).expect("readable");
    let (before, pem) = with_file.split_once("key = '''\n").expect("a key");
    fs::write(&key, pem.trim_end_matches("'''\n")).expect("written");
    let separate = cluster.folder.path().join("separate.toml");
    fs::write(&separate, format!("{before}key = {:?}\n", key.to_str().expect("UTF-8"))).expect("written");
    for (secret, command) in [
        (&node, &["serve", "--config", configuration][..]),
        (&key, &["serve", "--config", separate.to_str().expect("UTF-8")]),
        (&admin, &["topic", "list"]),
    ] {
        fs::set_permissions(secret, fs::Permissions::from_mode(0o644)).expect("it is ours");
        let refused = cluster.run(Some(&admin), command);
        let expected = format!("(mode 0644): type `chmod 640 {}`", secret.display());
        assert!(!refused.status.success() && stderr(&refused).contains(&expected), "{}", stderr(&refused));
        // Packages and Kubernetes install the files with these permissions.
        fs::set_permissions(secret, fs::Permissions::from_mode(0o440)).expect("it is ours");
    }
    for configuration in [&node, &separate] {
        cluster.done(None, &["serve", "--check", "--config", configuration.to_str().expect("UTF-8")]);
    }
}

#[test]
fn a_node_warns_of_a_data_directory_that_everybody_on_the_machine_can_read() {
    let mut cluster = SecureCluster::prepare(1);
    let data = cluster.folder.path().join("data-1");
    fs::create_dir(&data).expect("created");
    fs::set_permissions(&data, fs::Permissions::from_mode(0o755)).expect("it is ours");
    cluster.run_node(1, &cluster.file("node-1.toml"));
    let expected = format!("(mode 0755): type `chmod o= {}`", data.display());
    wait_for("the node names the command", || {
        fs::read_to_string(cluster.log(1)).expect("readable").contains(&expected)
    });
}

#[test]
fn prepare_never_overwrites_a_clusters_secrets() {
    let cluster = SecureCluster::start(1);
    let key = fs::read(cluster.file("ca.key")).expect("readable");
    let again = cluster.done(None, &["cluster", "prepare", &cluster.host(1)]);
    assert!(again.contains("already has the files of these nodes"), "{again}");
    let output = cluster.run(None, &["cluster", "prepare", &cluster.host(2)]);
    assert!(!output.status.success() && stderr(&output).contains("--renew"), "{}", stderr(&output));
    assert_eq!(fs::read(cluster.file("ca.key")).expect("readable"), key);
}

#[test]
fn the_keys_of_an_identity_provider_are_fetched_through_the_proxy_in_the_environment() {
    let proxy = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let cluster = SecureCluster::prepare(1);
    let mut serve = TestNode::serve(node::BINARY)
        .args(["--oidc-issuer", "https://127.0.0.1:1", "--oidc-audience", "highwater"])
        .option("--config", cluster.file("node-1.toml"))
        .without_variables(["ALL_PROXY", "all_proxy", "NO_PROXY", "no_proxy"]);
    // Any file with a certificate will do, because the proxy never answers.
    serve.set_environment("HIGHWATER_OIDC_CA", cluster.file("admin.toml"));
    serve.set_environment("HTTPS_PROXY", format!("http://{}", proxy.local_addr().expect("an address")));
    let _node = serve.spawned();
    let (sender, request) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        sender.send(std::io::BufReader::new(proxy.accept().expect("a client").0).lines().next())
    });
    let request = request.recv_timeout(PATIENCE).expect("the node uses the proxy");
    assert_eq!(request.expect("a request").expect("text"), "CONNECT 127.0.0.1:1 HTTP/1.1");
}
