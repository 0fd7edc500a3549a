//! Tests upgrades to this build: node by node from the last release, with its clients running throughout, and as a whole
//! from every release.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Output, Stdio};
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Duration;

use highwater_client::{Client, ClientError, ProducerRecord, TransactionConfig};
use highwater_harness::{
    Machines, Process, TestNode, free_address, is_quick, program, skip_outside_ci, wait_for,
};
use serde_json::Value;

use crate::released::classic_groups;
use crate::support::node::{BINARY, stderr};

const NODES: usize = 3;
/// Feature level of version 0.1.0, which has no queues.
const FIRST_RELEASE_LEVEL: u64 = 3;
const LAST_RELEASE_LEVEL: u64 = highwater_server::FEATURE_LEVEL_OLDEST as u64;

const PRODUCE: &[&str] = &["produce", "orders", "--quiet", "--rate", "500"];
const CONSUME: &[&str] = &["consume", "orders", "--group", "billing"];
const PUT: &[&str] = &["queue", "put", "emails"];
const TAKE: &[&str] = &["queue", "take", "emails"];
/// Time between two numbers that a producing program gets. `queue put` has no rate limit of its own.
const NUMBER_INTERVAL: Duration = Duration::from_millis(2);

/// Returns the binaries that `tests/released/build` has built of the `count` newest releases.
fn released_binaries(count: usize) -> Vec<PathBuf> {
    let beside = Path::new(BINARY).ancestors().nth(2).expect("the target directory").join("released");
    let newest_first = include_str!("../../../../tests/released/versions.txt").lines().rev();
    let mut binaries = Vec::new();
    for line in newest_first.take(count) {
        let (version, commit) = line.split_once(' ').expect("a version and its commit");
        let binary = beside.join(commit).join("highwater");
        if binary.exists() {
            binaries.push(binary);
        } else {
            skip_outside_ci(&format!("version {version} is not built: tests/released/build builds it"));
        }
    }
    binaries
}

#[test]
fn a_cluster_is_upgraded_node_by_node_while_released_programs_produce_and_consume() {
    released_binaries(1).iter().for_each(|released| upgrade(released));
}

#[test]
fn a_cluster_with_a_held_feature_level_goes_back_after_its_last_node_was_upgraded() {
    released_binaries(1).iter().for_each(|released| upgrade_and_go_back(released));
}

#[test]
fn a_stopped_cluster_of_any_release_starts_with_all_its_data_although_a_node_stays_down() {
    for released in released_binaries(if is_quick() { 1 } else { usize::MAX }) {
        eprintln!("from {}", released.display());
        stop_and_upgrade(&released);
    }
}

fn stop_and_upgrade(released: &Path) {
    let (cluster, binary) = (Cluster::new(), Path::new(BINARY));
    let nodes: Vec<TestNode> = (1..=NODES).map(|node| cluster.start(released, node)).collect();
    // Only the release's own commands are sure to work with it.
    let cluster = Cluster { commands: released.to_owned(), ..cluster };
    cluster.wait_until_healthy();
    let level = cluster.feature_level();
    cluster.stdout(&["topic", "create", "orders", "--partitions", "3", "--replication-factor", "3"]);
    cluster.produce_numbers("orders", 0..100, &[]);
    cluster.stdout(&["consume", "orders", "--group", "billing", "--from", "earliest", "--count", "60"]);
    let has_queues = level > FIRST_RELEASE_LEVEL;
    if has_queues {
        cluster.stdout(&["queue", "create", "emails"]);
        ["a", "b", "c"].into_iter().for_each(|body| drop(cluster.stdout(&["queue", "put", "emails", body])));
        assert_eq!(cluster.stdout(&["queue", "take", "emails", "--count", "1"]), "a\n");
    }
    cluster.wait_until_healthy();
    let check = program(binary)
        .args(["cluster", "may-upgrade", "--server", &cluster.servers()])
        .output()
        .expect("it runs");
    assert_eq!(stderr(&check).contains("stop all nodes"), level < LAST_RELEASE_LEVEL, "{}", stderr(&check));
    drop(nodes);

    let cluster = Cluster { commands: binary.to_owned(), ..cluster };
    let _majority = [1, 2].map(|node| cluster.start(binary, node));
    wait_for("the majority serves", || cluster.run(&["topic", "list"], &cluster.servers()).status.success());
    assert_eq!(cluster.feature_level(), LAST_RELEASE_LEVEL);
    cluster.produce_numbers("orders", 100..110, &[]);
    assert_eq!(cluster.numbers("orders"), (0..110).collect::<Vec<u64>>());
    assert_eq!(cluster.stdout(&["consume", "orders", "--group", "billing", "--until-end"]).lines().count(), 50);
    if has_queues {
        assert_eq!(cluster.stdout(&["queue", "take", "emails", "--count", "2"]), "b\nc\n");
    }

    if level < LAST_RELEASE_LEVEL {
        let old = cluster.start(released, NODES);
        wait_for("the old node names the upgrade step", || {
            ["stop all nodes", "with the version of the others"].iter().any(|step| old.stderr().contains(step))
        });
    }
    let _last = cluster.start(binary, NODES);
    cluster.wait_until_healthy();
    wait_for("the level rises", || cluster.feature_level() > LAST_RELEASE_LEVEL);
}

fn upgrade_and_go_back(released: &Path) {
    let cluster = Cluster::new();
    let mut nodes: Vec<TestNode> = (1..=NODES).map(|node| cluster.start(released, node)).collect();
    cluster.wait_until_healthy();
    let level = cluster.feature_level();
    cluster.stdout(&["topic", "create", "orders", "--partitions", "3", "--replication-factor", "3"]);
    cluster.produce_numbers("orders", 0..100, &[]);

    cluster.restart_each(&mut nodes, Path::new(BINARY), Some(level));
    cluster.produce_numbers("orders", 100..200, &[]);
    cluster.stdout(&["consume", "orders", "--group", "billing", "--from", "earliest", "--count", "150"]);
    cluster.stdout(&["topic", "create", "large", "--partitions", "1", "--replication-factor", "3"]);
    produce_large_records(&cluster);
    cluster.assert_level_is_held(level);

    cluster.restart_each(&mut nodes, released, None);
    cluster.produce_numbers("orders", 200..300, &[]);
    assert_eq!(cluster.numbers("orders"), (0..300).collect::<Vec<u64>>());
    assert_eq!(cluster.stdout(&["consume", "large", "--until-end"]).lines().count(), 20);
    let billing = cluster.stdout(&["group", "describe", "billing", "--output", "json"]);
    let billing: Value = serde_json::from_str(&billing).expect("JSON");
    let partitions = billing["partitions"].as_array().expect("partitions").iter();
    assert_eq!(partitions.filter_map(|partition| partition["committed_offset"].as_u64()).sum::<u64>(), 150);
}

#[test]
fn a_new_cluster_starts_at_the_held_level_and_rises_when_released() {
    let (cluster, binary) = (Cluster::new(), Path::new(BINARY));
    let mut nodes: Vec<TestNode> =
        (1..=NODES).map(|node| cluster.start_with_hold(binary, node, Some(LAST_RELEASE_LEVEL))).collect();
    cluster.wait_until_healthy();
    cluster.assert_level_is_held(LAST_RELEASE_LEVEL);

    cluster.restart_each(&mut nodes, binary, None);
    wait_for("the level rises", || cluster.feature_level() > LAST_RELEASE_LEVEL);
}

fn upgrade(released: &Path) {
    let cluster = Cluster::new();
    let mut nodes: Vec<TestNode> = (1..=NODES).map(|node| cluster.start(released, node)).collect();
    cluster.wait_until_healthy();
    cluster.stdout(&["topic", "create", "orders", "--partitions", "4", "--replication-factor", "3"]);
    cluster.stdout(&["topic", "create", "large", "--partitions", "1", "--replication-factor", "3"]);

    fill_table(&cluster);

    let producer = Producing::start(released, PRODUCE, &cluster.servers());
    let consumer = Consuming::start(released, CONSUME, &cluster.servers());
    cluster.stdout(&["queue", "create", "emails"]);
    let sender = Producing::start(released, PUT, &cluster.servers());
    let worker = Consuming::start(released, TAKE, &cluster.servers());
    worker.wait_for(&BTreeSet::from([0]));
    // Wait until the consumer reads records before restarting any node. A client from a released build exits if
    // the first node that it contacts is still starting.
    consumer.wait_for(&BTreeSet::from([0]));
    for node in 1..=NODES {
        drop(nodes.remove(node - 1));
        nodes.insert(node - 1, cluster.start(Path::new(BINARY), node));
        cluster.wait_until_healthy();
        if node < NODES {
            check_mixed_cluster(&cluster, node);
        }
    }
    let produced = producer.finish();
    assert!(produced > 0);

    let all: Vec<u64> = (0..produced).collect();
    let stored = cluster.numbers("orders");
    assert!(stored == all, "{produced} were acknowledged, {} are stored", stored.len());
    consumer.wait_for(&all.into_iter().collect());

    // The released `queue take` exits if its node dies while it finishes a message, so start it again.
    let printed = worker.stop();
    let worker = Consuming { printed, ..Consuming::start(released, TAKE, &cluster.servers()) };
    worker.wait_for(&(0..sender.finish()).collect());

    wait_for("the cluster uses what all of its nodes support", || {
        let status = cluster.status();
        let supported =
            status["nodes"].as_array().expect("nodes").iter().map(|node| &node["feature_level_supported"]);
        supported.into_iter().all(|level| *level == status["feature_level"])
    });
    wait_for("Kafka's classic groups work", || classic_groups::join(&cluster.kafka(1)));

    read_compacted_table(released, &cluster);
    read_transactions(released, &cluster);
}

/// `node` has just been upgraded, and the nodes after it have not.
fn check_mixed_cluster(cluster: &Cluster, node: usize) {
    let status = cluster.status();
    let versions =
        status["nodes"].as_array().expect("nodes").iter().map(|node| node["server_version"].as_str());
    assert_eq!(versions.collect::<BTreeSet<_>>().len(), 2, "the status tells the builds apart");
    check_transaction_commits(cluster, node);
    let create = cluster.run(&["queue", "create", &format!("new-{node}")], &cluster.machines.grpc(node));
    assert!(create.status.success(), "{}", stderr(&create));
}

/// The topic has a partition for each node, so that leaders of both builds can take part.
fn check_transaction_commits(cluster: &Cluster, node: usize) {
    let topic = format!("mixed-{node}");
    cluster.stdout(&["topic", "create", &topic, "--partitions", "3"]);
    cluster.produce_numbers(&topic, 0..30, &["--atomic"]);
    wait_for("the transaction is visible", || cluster.numbers(&topic).into_iter().eq(0..30_u64));
}

fn produce_large_records(cluster: &Cluster) {
    let lines = cluster.machines.file("large.txt");
    std::fs::write(&lines, format!("{}\n", "x".repeat(300_000)).repeat(20)).expect("the folder exists");
    cluster.stdout(&["produce", "large", &lines.display().to_string()]);
}

fn fill_table(cluster: &Cluster) {
    let lines = cluster.machines.file("table.txt");
    std::fs::write(&lines, "x:1\na:2\nx:3\nb:4\nx:5\n").expect("the folder exists");
    cluster.stdout(&["topic", "create", "table", "--partitions", "1", "--config", "cleanup.policy=compact"]);
    cluster.stdout(&["produce", "table", "-K", ":", &lines.display().to_string()]);
}

fn read_compacted_table(released: &Path, cluster: &Cluster) {
    wait_for("every node knows the feature level", || {
        cluster.run(&["topic", "compact", "table"], &cluster.servers()).status.success()
    });
    let read = program(released)
        .args(["consume", "table", "--from", "earliest", "--until-end", "--server", &cluster.servers()])
        .output();
    assert_eq!(
        read.expect("the binary runs").stdout,
        b"2\n4\n5\n",
        "a released client reads a batch with gaps"
    );
}

fn read_transactions(released: &Path, cluster: &Cluster) {
    cluster.stdout(&["topic", "create", "atomic", "--partitions", "1"]);
    tokio::runtime::Runtime::new()
        .expect("a runtime")
        .block_on(async {
            let client = Client::connect([cluster.machines.grpc(1)])?;
            let mut producer = client.transactional_producer(TransactionConfig::new("upgraded")).await?;
            for number in 0..5 {
                let mut transaction = producer.begin().await?;
                transaction.send("atomic", ProducerRecord::value(number.to_string())).await?.await?;
                if number % 2 == 1 { transaction.commit().await? } else { transaction.abort().await? }
            }
            Ok::<_, ClientError>(())
        })
        .expect("all nodes have transactions");
    let read = program(released)
        .args(["consume", "atomic", "--from", "earliest", "--until-end", "--server", &cluster.servers()])
        .output();
    assert_eq!(read.expect("the binary runs").stdout, b"1\n3\n");
    let member = Consuming::start(released, &["consume", "atomic", "--group", "auditors"], &cluster.servers());
    member.wait_for(&BTreeSet::from([3]));
    assert_eq!(member.stop(), BTreeSet::from([1, 3]));
}

/// The nodes, regardless of which build runs them.
struct Cluster {
    machines: Machines,
    kafka: [SocketAddr; NODES],
    /// The build that runs commands.
    commands: PathBuf,
}

impl Cluster {
    fn new() -> Self {
        Self {
            machines: Machines::new(NODES),
            kafka: [(); NODES].map(|()| free_address()),
            commands: BINARY.into(),
        }
    }

    fn kafka(&self, node: usize) -> String {
        self.kafka[node - 1].to_string()
    }

    fn servers(&self) -> String {
        self.machines.servers(1..=NODES)
    }

    fn start(&self, binary: &Path, node: usize) -> TestNode {
        self.start_with_hold(binary, node, None)
    }

    fn start_with_hold(&self, binary: &Path, node: usize, level_max: Option<u64>) -> TestNode {
        let mut serve = self.machines.voter(binary, node);
        if binary == Path::new(BINARY) {
            serve = serve.listen(&["kafka"], &self.kafka(node));
        }
        if let Some(level) = level_max {
            serve = serve.option("--cluster-feature-level-max", level.to_string());
        }
        serve.spawned()
    }

    /// Restarts one node at a time. The first is killed and the others stop cleanly, so that `binary` has to read
    /// both a journal and a final checkpoint.
    fn restart_each(&self, nodes: &mut [TestNode], binary: &Path, level_max: Option<u64>) {
        for (node, process) in (1..).zip(nodes) {
            process.stop(if node == 1 { "KILL" } else { "TERM" }).expect("the node ends");
            *process = self.start_with_hold(binary, node, level_max);
            self.wait_until_healthy();
        }
    }

    fn feature_level(&self) -> u64 {
        self.status()["feature_level"].as_u64().expect("a feature level")
    }

    /// Also checks the nodes' registrations, because they decide whether the level rises a moment later.
    fn assert_level_is_held(&self, level: u64) {
        let status = self.status();
        assert_eq!(status["feature_level"], level);
        for node in status["nodes"].as_array().expect("nodes") {
            assert_eq!(node["feature_level_supported"], level);
        }
    }

    /// Each number is also its record's key, which spreads the records over the partitions.
    fn produce_numbers(&self, topic: &str, numbers: Range<u64>, options: &[&str]) {
        let file = self.machines.file("numbers.txt").display().to_string();
        let lines: Vec<String> = numbers.map(|number| format!("{number}:{number}\n")).collect();
        std::fs::write(&file, lines.concat()).expect("the folder exists");
        self.stdout(&[&["produce", topic, "-K", ":", file.as_str()][..], options].concat());
    }

    /// Returns the values of a topic in ascending order.
    fn numbers(&self, topic: &str) -> Vec<u64> {
        let read = self.stdout(&["consume", topic, "--until-end"]);
        let mut numbers: Vec<u64> = read.lines().map(|line| line.parse().expect("a number")).collect();
        numbers.sort_unstable();
        numbers
    }

    /// Waits until every node reports that the cluster is healthy. Asking one node is not enough, because
    /// another node may still be starting and would reject commands.
    fn wait_until_healthy(&self) {
        let is_well = |node| {
            let output = self.run(&["cluster", "status", "--output", "json"], &self.machines.grpc(node));
            let status: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
            status["is_healthy"] == true && status["nodes"].as_array().is_some_and(|nodes| nodes.len() == NODES)
        };
        wait_for("all nodes are there and well", || (1..=NODES).all(is_well));
    }

    /// Returns the cluster's status, whether it is healthy at this moment or not.
    fn status(&self) -> Value {
        let output = self.run(&["cluster", "status", "--output", "json"], &self.servers());
        serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&output.stderr)))
    }

    fn run(&self, args: &[&str], servers: &str) -> Output {
        let output = Command::new(&self.commands).args(args).args(["--server", servers]).output();
        output.expect("the binary runs")
    }

    /// Runs a command that must succeed, and returns its stdout.
    fn stdout(&self, args: &[&str]) -> String {
        let output = self.run(args, &self.servers());
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{args:?}: {text}{}", String::from_utf8_lossy(&output.stderr));
        text
    }
}

/// A `produce` or `queue put` process from a released build, fed consecutive numbers until `finish` is called.
struct Producing {
    process: Child,
    stop: mpsc::Sender<()>,
    typing: JoinHandle<u64>,
}

impl Producing {
    fn start(binary: &Path, args: &[&str], servers: &str) -> Self {
        let mut process = Command::new(binary)
            .args(args)
            .args(["--server", servers])
            .stdin(Stdio::piped())
            .spawn()
            .expect("the binary runs");
        let mut input: ChildStdin = process.stdin.take().expect("stdin is piped");
        let (stop, stopped) = mpsc::channel();
        let typing = std::thread::spawn(move || {
            let numbers = (0..).take_while(|_| stopped.recv_timeout(NUMBER_INTERVAL).is_err());
            numbers.inspect(|number| writeln!(input, "{number}").expect("it goes on reading")).count() as u64
        });
        Self { process, stop, typing }
    }

    /// Stops producing and returns the number of delivered records.
    fn finish(mut self) -> u64 {
        self.stop.send(()).expect("the numbers go on");
        let produced = self.typing.join().expect("it took all numbers");
        assert!(self.process.wait().expect("it ends").success(), "some were not delivered");
        produced
    }
}

/// A `consume --group` or `queue take` process from a released build.
struct Consuming {
    process: Process,
    /// The numbers that an earlier process has printed.
    printed: BTreeSet<u64>,
}

impl Consuming {
    fn start(binary: &Path, args: &[&str], servers: &str) -> Self {
        let process = Process::capture(Command::new(binary).args(args).args(["--server", servers]));
        Self { process: process.expect("the binary runs"), printed: BTreeSet::new() }
    }

    /// Returns all numbers that were printed so far. The last line may be unfinished.
    fn numbers(&self) -> BTreeSet<u64> {
        let stdout = self.process.stdout();
        let lines = stdout.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
        lines.map(|line| line.parse::<u64>().expect("a number")).chain(self.printed.iter().copied()).collect()
    }

    /// Kills the process and returns all numbers that it has printed.
    fn stop(mut self) -> BTreeSet<u64> {
        self.process.kill().expect("killed");
        self.numbers()
    }

    /// Waits until the process has printed all numbers in `all`.
    fn wait_for(&self, all: &BTreeSet<u64>) {
        wait_for("the group has every record", || self.numbers().is_superset(all));
    }
}
