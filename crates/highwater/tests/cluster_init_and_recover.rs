//! Tests `cluster init` and `recover` with real node processes.

use std::path::Path;
use std::process::{Child, Output, Stdio};

use highwater_client::{ClientConfig, Contact};
use highwater_harness::{Machines, TestNode, program, wait_for};

use crate::support::BINARY;

/// Nodes that are run by `highwater serve`, and the commands that concern one of them.
struct Cluster {
    machines: Machines,
}

impl Cluster {
    fn new(nodes: usize) -> Self {
        Self { machines: Machines::new(nodes) }
    }

    /// Starts a node with the given seeds.
    fn start(&self, node: usize, seeds: &[usize]) -> TestNode {
        let mut serve = self.machines.node(BINARY, node);
        if !seeds.is_empty() {
            serve = serve.option("--cluster-seeds", self.machines.servers(seeds.iter().copied()));
        }
        serve.spawned()
    }

    /// Returns the response from the node's `/readyz` endpoint.
    fn readyz(&self, node: usize) -> String {
        let url = format!("http://{}/readyz", self.machines.http(node));
        text(&program(BINARY).args(["health", "--url", &url]).output().expect("the binary runs"))
    }

    fn wait_until_listening(&self, node: usize) {
        wait_for("the node listens", || self.readyz(node).contains("cluster init"));
    }

    fn wait_until_ready(&self, node: usize) {
        wait_for("the node is ready", || self.readyz(node).trim() == "ready");
    }

    /// Waits until all voters have joined and all replicas are in sync. A ready node may not vote yet.
    fn wait_until_healthy(&self, node: usize) {
        let status = self.run(node, &["cluster", "status", "--wait", "healthy", "--timeout", "120s"]);
        assert!(status.status.success(), "{}", text(&status));
    }

    /// Runs `cluster describe` against a node and returns the output.
    fn describe(&self, node: usize) -> serde_json::Value {
        let output = self.run(node, &["cluster", "describe", "--output", "json"]);
        serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {}", text(&output)))
    }

    fn cluster_id(&self, node: usize) -> String {
        self.describe(node)["cluster_id"].as_str().expect("an id").to_owned()
    }

    fn run(&self, node: usize, args: &[&str]) -> Output {
        let server = self.machines.grpc(node);
        program(BINARY).args(args).args(["--server", &server]).output().expect("the binary runs")
    }
}

fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// Starts three nodes that list each other as seeds and wait for `cluster init`.
fn three_waiting(cluster: &Cluster) -> Vec<TestNode> {
    let nodes: Vec<TestNode> = (1..=3)
        .map(|node| {
            let seeds: Vec<usize> = (1..=3).filter(|seed| *seed != node).collect();
            cluster.start(node, &seeds)
        })
        .collect();
    (1..=3).for_each(|node| cluster.wait_until_listening(node));
    nodes
}

#[test]
fn new_nodes_wait_for_init_which_may_be_repeated() {
    let cluster = Cluster::new(3);
    let _nodes = three_waiting(&cluster);
    let refused = cluster.run(2, &["topic", "list"]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(text(&refused).contains("highwater cluster init --server"), "{}", text(&refused));

    let founded = cluster.run(2, &["cluster", "init"]);
    assert!(founded.status.success(), "{}", text(&founded));
    assert!(text(&founded).contains("node 1 at "), "{}", text(&founded));
    (1..=3).for_each(|node| cluster.wait_until_ready(node));
    let id = cluster.cluster_id(1);
    assert!(text(&founded).contains(&id), "{}", text(&founded));
    for node in 2..=3 {
        assert_eq!(cluster.cluster_id(node), id);
    }
    let again = cluster.run(3, &["cluster", "init"]);
    assert!(again.status.success(), "{}", text(&again));
    assert!(text(&again).contains(&format!("cluster {id} is already initialized")), "{}", text(&again));
}

#[test]
fn init_changes_nothing_if_a_seed_is_missing_or_a_node_is_unreachable() {
    let cluster = Cluster::new(4);
    let _nodes = three_waiting(&cluster);
    let short = cluster.run(1, &["cluster", "init", "--voters", &cluster.machines.grpc(1)]);
    assert_eq!(short.status.code(), Some(1));
    assert!(text(&short).contains("not among --voters"), "{}", text(&short));
    let list = cluster.machines.servers(1..=4);
    let absent = cluster.run(1, &["cluster", "init", "--voters", &list]);
    assert_eq!(absent.status.code(), Some(1));
    assert!(text(&absent).contains(&cluster.machines.grpc(4)), "{}", text(&absent));
    assert!(text(&absent).contains("nothing was changed"), "{}", text(&absent));
    assert!(cluster.readyz(1).contains("belongs to no cluster yet"), "{}", cluster.readyz(1));
}

#[test]
fn concurrent_inits_create_one_cluster() {
    let cluster = Cluster::new(3);
    let _nodes = three_waiting(&cluster);
    let racing: Vec<Child> = [1, 2, 3, 3, 2, 1]
        .iter()
        .map(|node| {
            let mut command = program(BINARY);
            command.args(["cluster", "init", "--server", &cluster.machines.grpc(*node)]);
            command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary runs")
        })
        .collect();
    for process in racing {
        let output = process.wait_with_output().expect("it ends");
        assert!(output.status.success(), "{}", text(&output));
    }
    (1..=3).for_each(|node| cluster.wait_until_ready(node));
    let id = cluster.cluster_id(1);
    assert_eq!([2, 3].map(|node| cluster.cluster_id(node)), [id.clone(), id]);
}

#[tokio::test]
async fn no_topic_gets_fewer_replicas_because_nodes_of_init_are_late() {
    let cluster = Cluster::new(3);
    let _founder = cluster.start(1, &[]);
    cluster.wait_until_listening(1);
    // The last step of `cluster init`, after the other nodes have got their assignments and died.
    let contact =
        Contact::with_config(&cluster.machines.grpc(1), ClientConfig::new([cluster.machines.grpc(1)]))
            .expect("an address");
    let who = contact.identify().await.expect("it answers");
    contact
        .give_birth(&who, who.would_found, true, &[2, 3].map(|node| cluster.machines.grpc(node)))
        .await
        .expect("founded");
    cluster.wait_until_ready(1);
    let refused = text(&cluster.run(1, &["topic", "create", "orders"]));
    assert!(refused.contains("one of the 3 nodes of `cluster init` has not joined"), "{refused}");
}

#[test]
fn init_rejects_nodes_of_two_clusters() {
    let cluster = Cluster::new(2);
    let _nodes = [cluster.start(1, &[]), cluster.start(2, &[])];
    for node in [1, 2] {
        cluster.wait_until_listening(node);
        let founded = cluster.run(node, &["cluster", "init"]);
        assert!(founded.status.success(), "{}", text(&founded));
        cluster.wait_until_ready(node);
    }
    let before = [1, 2].map(|node| cluster.cluster_id(node));
    let list = cluster.machines.servers(1..=2);
    let refused = cluster.run(1, &["cluster", "init", "--voters", &list]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(text(&refused).contains("different clusters"), "{}", text(&refused));
    assert_eq!([1, 2].map(|node| cluster.cluster_id(node)), before);
}

fn recover(data: &Path, args: &[&str]) -> Output {
    program(BINARY).arg("recover").arg("--data").arg(data).args(args).output().expect("the binary runs")
}

#[test]
fn recover_restores_the_cluster_from_one_survivor_and_excludes_the_lost_nodes() {
    let cluster = Cluster::new(3);
    let mut nodes = three_waiting(&cluster);
    let founded = cluster.run(1, &["cluster", "init"]);
    assert!(founded.status.success(), "{}", text(&founded));
    (1..=3).for_each(|node| cluster.wait_until_ready(node));
    let before = cluster.cluster_id(1);
    wait_for("three replicas can be placed", || {
        cluster.run(1, &["topic", "create", "orders", "--replication-factor", "3"]).status.success()
            || text(&cluster.run(1, &["topic", "list"])).contains("orders")
    });
    cluster.wait_until_healthy(1);
    // With node 3 down, every acknowledged record is on both node 1 and node 2. Node 1 will be the survivor.
    nodes.remove(2).kill().expect("killed");
    let input = cluster.machines.file("records");
    let records: Vec<String> = (0..200).map(|number| format!("record-{number}")).collect();
    std::fs::write(&input, records.join("\n") + "\n").expect("written");
    let produced = cluster.run(1, &["produce", "orders", input.to_str().expect("UTF-8")]);
    assert!(produced.status.success(), "{}", text(&produced));

    let running = recover(&cluster.machines.data(1), &["--inspect"]);
    assert!(text(&running).contains("in use by process"), "{}", text(&running));
    for node in &mut nodes {
        node.kill().expect("killed");
    }

    let inspected = recover(&cluster.machines.data(1), &["--inspect", "--output", "json"]);
    let inspected: serde_json::Value = serde_json::from_slice(&inspected.stdout)
        .unwrap_or_else(|error| panic!("{error}: {}", text(&inspected)));
    assert_eq!(inspected["groups"][0]["group"], "metadata");
    assert_eq!(inspected["groups"][1]["voters"], serde_json::json!([1, 2, 3]));
    let unconfirmed = program(BINARY)
        .args(["recover", "--unsafe", "--data"])
        .arg(cluster.machines.data(1))
        .stdin(Stdio::null())
        .output()
        .expect("the binary runs");
    assert_eq!(unconfirmed.status.code(), Some(2));
    assert!(text(&unconfirmed).contains("nothing was changed"), "{}", text(&unconfirmed));
    let recovered = recover(&cluster.machines.data(1), &["--unsafe", "--yes"]);
    assert!(recovered.status.success(), "{}", text(&recovered));
    assert!(text(&recovered).contains("Nodes given up: 2, 3"), "{}", text(&recovered));

    let _survivor = cluster.start(1, &[]);
    cluster.wait_until_ready(1);
    let described = cluster.describe(1);
    assert_ne!(described["cluster_id"], before.as_str());
    assert_eq!(described["recoveries"][0]["cluster_id_before"], before.as_str());
    assert_eq!(described["recoveries"][0]["node_id"], 1);
    wait_for("everything that the survivor had is there", || {
        let consumed = cluster.run(1, &["consume", "orders", "--from", "earliest", "--until-end"]);
        records.iter().all(|record| text(&consumed).lines().any(|line| line.ends_with(record.as_str())))
    });
    let produced = cluster.run(1, &["produce", "orders", input.to_str().expect("UTF-8")]);
    assert!(produced.status.success(), "{}", text(&produced));

    for mut lost in [cluster.start(2, &[1, 3]), cluster.start(3, &[1, 2])] {
        assert_eq!(lost.wait_until_ended().expect("it is refused").code(), Some(77));
        let error = lost.stderr();
        assert!(error.contains("goes on without this node") && error.contains("lost its majority"), "{error}");
    }
    std::fs::remove_dir_all(cluster.machines.data(2)).expect("emptied");
    let _again = cluster.start(2, &[1]);
    cluster.wait_until_ready(2);
    assert_eq!(cluster.cluster_id(2), cluster.cluster_id(1));
}

/// Each node lags by one acknowledged record when its snapshot is taken. Node 4 has no vote, and its snapshot alone
/// knows of a later topic.
#[test]
fn snapshots_of_all_nodes_come_back_with_the_records_that_any_of_them_has() {
    let cluster = Cluster::new(4);
    let mut nodes = three_waiting(&cluster);
    let ok = |node, line: &str| {
        let output = cluster.run(node, &line.split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{line}: {}", text(&output));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let snapshot = |node| cluster.machines.file(&format!("snapshot-{node}"));
    let input = cluster.machines.file("record");
    std::fs::write(&input, "one\n").expect("written");
    ok(1, "cluster init");
    ok(1, "topic create orders");
    ok(1, "cluster set balance.enable=false");
    cluster.wait_until_healthy(1);
    nodes.push(cluster.start(4, &[1]));
    cluster.wait_until_ready(4);
    for node in 1..=3 {
        let other = node % 3 + 1;
        cluster.wait_until_healthy(other);
        nodes[node - 1].kill().expect("killed");
        ok(other, &format!("produce orders {}", input.display()));
        let copied = program("cp").arg("-a").arg(cluster.machines.data(node)).arg(snapshot(node)).status();
        assert!(copied.expect("cp runs").success());
        nodes[node - 1] = cluster.start(node, &[]);
    }
    cluster.wait_until_healthy(1);
    ok(4, "topic create late");
    drop(nodes);
    for node in 1..=3 {
        std::fs::remove_dir_all(cluster.machines.data(node)).expect("removed");
        std::fs::rename(snapshot(node), cluster.machines.data(node)).expect("restored");
    }

    let (newest, mut oldest) = (cluster.start(3, &[]), cluster.start(1, &[]));
    assert_eq!(oldest.wait_until_ended().expect("it is refused").code(), Some(74));
    wait_for("the status names the way", || {
        text(&cluster.run(3, &["cluster", "status"])).contains("recover --snapshot")
    });
    drop(newest);
    for node in 1..=4 {
        let accepted = recover(&cluster.machines.data(node), &["--snapshot"]);
        assert!(accepted.status.success(), "{}", text(&accepted));
    }
    // These two are a majority, but lack the second record.
    let older = [1, 2].map(|node| cluster.start(node, &[]));
    wait_for("they wait for the third", || older[1].stderr().contains("waits for the nodes that are away"));
    let _newer = [cluster.start(3, &[]), cluster.start(4, &[1])];
    cluster.wait_until_healthy(1);
    ok(1, &format!("produce orders {}", input.display()));
    assert_eq!(ok(1, "consume orders --from earliest --until-end"), "one\n".repeat(3));
    assert_eq!(ok(4, "topic list"), ok(1, "topic list"));
}
