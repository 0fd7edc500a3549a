//! Tests the instructions in `docs/operate/security.md` for adding TLS to a cluster, and for replacing its certificates and its
//! certificate authority, while clients write and read. No record may be lost, and no change may cause a longer pause than
//! a rolling restart.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use highwater_client::{ClientConfig, Profile};
use highwater_harness::wait_for;

use crate::support::load::{Load, PARTITIONS};
use crate::support::node::stderr;
use crate::support::secure_cluster::SecureCluster;

const NODES: u8 = 3;
const HEALTHY: [&str; 6] = ["cluster", "status", "--wait", "healthy", "--timeout", "90s"];
/// Pauses up to this length are always allowed. On a busy machine, they can occur at any time, for example because of
/// an election.
const PAUSE_OF_MACHINE: Duration = Duration::from_secs(5);

fn create_topic(cluster: &SecureCluster, profile: Option<&Path>, servers: &str) {
    let partitions = PARTITIONS.to_string();
    let create = ["topic", "create", "orders", "--replication-factor", "3", "--partitions", &partitions];
    cluster.done(profile, &[&create[..], &["--server", servers]].concat());
}

/// Creates a user for the load, and returns the client configuration. The client also trusts the authorities in
/// `more_ca`.
fn login(cluster: &SecureCluster, more_ca: &str) -> ClientConfig {
    cluster.admin(&[
        "user",
        "create",
        "worker",
        "--read",
        "orders",
        "--write",
        "orders",
        "--out",
        "worker.toml",
    ]);
    let path = cluster.folder.path().join("worker.toml");
    for server in cluster.servers(NODES) {
        let describe = ["topic", "describe", "orders", "--server", &server];
        wait_for("the node knows the user", || cluster.run(Some(&path), &describe).status.success());
    }
    let ca = fs::read_to_string(cluster.file("ca.pem")).expect("readable");
    let text = fs::read_to_string(&path).expect("readable");
    fs::write(&path, text.replace(&ca, &format!("{ca}{more_ca}"))).expect("written");
    ClientConfig::from_profile(&Profile::read(&path).expect("a valid profile"))
}

/// Fails the test if a step has interrupted a partition for longer than restarts without a change do.
#[allow(clippy::print_stdout, reason = "a test may print what it measures")]
fn check_pauses(pauses: &[(&str, Duration)], restarts: Duration) {
    println!("longest pauses: {pauses:.2?}, one restart after another {restarts:.2?}");
    for (step, pause) in pauses {
        assert!(*pause <= restarts.max(PAUSE_OF_MACHINE), "{step}: {pause:?}, and {restarts:?} with restarts");
    }
}

#[test]
fn new_certificates_and_a_new_authority_interrupt_no_client() {
    let mut cluster = SecureCluster::start(NODES);
    cluster.admin(&HEALTHY);
    create_topic(&cluster, Some(&cluster.file("admin.toml")), &cluster.servers(NODES).join(","));
    let hosts: Vec<String> = (1..=NODES).map(|node| cluster.host(node)).collect();
    let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
    cluster.done(None, &[&["cluster", "prepare", "--out", "second"][..], &hosts].concat());
    let second = cluster.folder.path().join("second");
    let read = |path: &Path| fs::read_to_string(path).expect("readable");
    let (old_ca, new_ca) = (read(&cluster.file("ca.pem")), read(&second.join("ca.pem")));
    let both = format!("{old_ca}{new_ca}");

    let load = Load::new();
    let client = load.start(1, login(&cluster, &new_ca));
    load.take_pause_max();
    let mut pauses = Vec::new();

    cluster.done(None, &["cluster", "prepare", "--renew"]);
    for node in 1..=NODES {
        cluster.reload_certificates(node, 1);
    }
    pauses.push(("new certificates", load.take_pause_max()));

    let old_files: Vec<String> =
        (1..=NODES).map(|node| read(&cluster.file(&format!("node-{node}.toml")))).collect();
    let new_files: Vec<String> =
        (1..=NODES).map(|node| read(&second.join(format!("node-{node}.toml")))).collect();
    for (step, files, from, to) in [
        ("both authorities are known", &old_files, &old_ca, &both),
        ("certificates of the new authority", &new_files, &new_ca, &both),
        ("only the new authority is known", &new_files, &new_ca, &new_ca),
    ] {
        for (node, file) in (1..=NODES).zip(files) {
            cluster.replace_certificates(node, &file.replace(from.as_str(), to));
            // Open a new connection to the node. To describe the topic, the node also connects to the other
            // nodes, some of which may still use their previous certificates.
            let profile = cluster.folder.path().join("worker.toml");
            let server = format!("{}:7400", cluster.host(node));
            cluster.done(Some(&profile), &["topic", "describe", "orders", "--server", &server]);
        }
        pauses.push((step, load.take_pause_max()));
    }
    let refused = cluster.run(Some(&cluster.file("admin.toml")), &["topic", "list"]);
    assert!(!refused.status.success(), "the old authority's certificates are still accepted");

    // The nodes may still use connections that were opened with the old certificates. Restart the nodes to
    // close them.
    for node in 1..=NODES {
        cluster.run_node(node, &cluster.file(&format!("node-{node}.toml")));
        cluster.done(Some(&second.join("admin.toml")), &HEALTHY);
    }
    let restarts = load.take_pause_max();
    load.finish(client);
    check_pauses(&pauses, restarts);
}

#[test]
fn a_plain_cluster_becomes_secure_while_clients_write_and_read() {
    let mut cluster = SecureCluster::prepare(NODES);
    let servers = cluster.servers(NODES);
    let list = servers.join(",");
    for node in 1..=NODES {
        let secure = fs::read_to_string(cluster.file(&format!("node-{node}.toml"))).expect("readable");
        let (plain, _) = secure.split_once("[tls]").expect("a section with certificates");
        for (name, configuration) in [("plain", plain), ("both", &secure)] {
            let path = cluster.file(&format!("{name}-{node}.toml"));
            fs::copy(cluster.file(&format!("node-{node}.toml")), &path).expect("copied with its permissions");
            fs::write(path, format!("insecure = true\n{configuration}")).expect("written");
        }
        cluster.run_node(node, &cluster.file(&format!("plain-{node}.toml")));
    }
    let healthy = [&HEALTHY[..], &["--server", &list]].concat();
    cluster.done(None, &healthy);
    create_topic(&cluster, None, &list);
    let load = Load::new();
    let plain = load.start(1, ClientConfig::new(&servers));

    for node in 1..=NODES {
        cluster.run_node(node, &cluster.file(&format!("both-{node}.toml")));
        cluster.done(None, &healthy);
    }
    // The command itself connects without TLS, so the status reports at least one such connection.
    let status = cluster.status(None, &["--server", &list]);
    assert!(status.contains("without TLS"), "{status}");
    let mut pauses = vec![("TLS is possible", load.take_pause_max())];

    let secure = load.start(2, login(&cluster, ""));
    load.stop(plain);
    let admin = cluster.file("admin.toml");
    wait_for("all nodes and clients use TLS", || !cluster.status(Some(&admin), &[]).contains("without TLS"));
    // The second round changes nothing. It shows how long restarts interrupt the clients anyway.
    for step in ["TLS is required", "restarts"] {
        for node in 1..=NODES {
            cluster.run_node(node, &cluster.file(&format!("node-{node}.toml")));
            cluster.admin(&HEALTHY);
        }
        pauses.push((step, load.take_pause_max()));
    }
    let (_, restarts) = pauses.pop().expect("there were three steps");
    load.finish(secure);
    check_pauses(&pauses, restarts);

    let refused = cluster.run(None, &["topic", "list", "--server", &list]);
    assert!(!refused.status.success(), "{}", stderr(&refused));
    let data = fs::metadata(cluster.folder.path().join("data-1")).expect("a data directory");
    assert_eq!(data.permissions().mode() & 0o077, 0, "other users of the machine can read the data");
}
