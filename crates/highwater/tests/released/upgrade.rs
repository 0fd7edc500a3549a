//! Tests rolling upgrades from released builds to this build, with released clients running throughout.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Output, Stdio};
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Duration;

use highwater_client::{Client, ClientError, ProducerRecord, TransactionConfig};
use highwater_launcher::{NodeProcess, free_address};
use serde_json::Value;

use crate::released::classic_groups::{self, Joined};
use crate::released::metrics;
use crate::support::node::{BINARY, program, stderr};
use crate::support::waiting::wait_for;

const NODES: usize = 3;
/// Feature level of version 0.1.0, which has neither queues nor a listener for Kafka's clients.
const FIRST_RELEASE_LEVEL: u64 = 3;
/// Feature level of version 0.2.0, which has neither transactions nor a compressed journal.
const SECOND_RELEASE_LEVEL: u64 = 12;

const PRODUCE: &[&str] = &["produce", "orders", "--quiet", "--rate", "500"];
const CONSUME: &[&str] = &["consume", "orders", "--group", "billing"];
const PUT: &[&str] = &["queue", "put", "emails"];
const TAKE: &[&str] = &["queue", "take", "emails"];
/// Time between two numbers that a producing program gets. `queue put` has no rate limit of its own.
const NUMBER_INTERVAL: Duration = Duration::from_millis(2);

/// Returns the binaries built by `tests/released/build`.
fn released_binaries() -> Vec<PathBuf> {
    let beside = Path::new(BINARY).ancestors().nth(2).expect("the target directory").join("released");
    let states = std::fs::read_dir(beside).into_iter().flatten().map(|state| state.expect("a state").path());
    states.map(|state| state.join("highwater")).filter(|binary| binary.exists()).collect()
}

#[test]
fn a_cluster_is_upgraded_node_by_node_while_released_programs_produce_and_consume() {
    let binaries = released_binaries();
    if binaries.is_empty() {
        eprintln!("skipped: tests/released/build has built no released node");
    }
    for released in binaries {
        eprintln!("from {}", released.display());
        upgrade(&released);
    }
}

#[test]
fn a_cluster_with_a_held_feature_level_goes_back_after_its_last_node_was_upgraded() {
    let binaries = released_binaries();
    if binaries.is_empty() {
        eprintln!("skipped: tests/released/build has built no released node");
    }
    // Version 0.2.0 lacks six of this build's levels, so it would refuse the data without the hold.
    for released in binaries.iter().filter(|path| !path.ends_with("b874332/highwater")) {
        eprintln!("back to {}", released.display());
        upgrade_and_go_back(released);
    }
}

fn upgrade_and_go_back(released: &Path) {
    let machines = Machines::new();
    let mut nodes: Vec<NodeProcess> = (0..NODES).map(|node| machines.start(released, node)).collect();
    machines.wait_until_healthy();
    let level = machines.feature_level();
    machines.stdout(&["topic", "create", "orders", "--partitions", "3", "--replication-factor", "3"]);
    machines.produce_numbers("orders", 0..100, &[]);

    machines.restart_each(&mut nodes, Path::new(BINARY), Some(level));
    machines.produce_numbers("orders", 100..200, &[]);
    machines.stdout(&["consume", "orders", "--group", "billing", "--from", "earliest", "--count", "150"]);
    machines.stdout(&["topic", "create", "large", "--partitions", "1", "--replication-factor", "3"]);
    if level <= SECOND_RELEASE_LEVEL {
        check_journal_is_not_compressed(&machines, 0);
    } else {
        produce_large_records(&machines);
    }
    machines.assert_level_is_held(level);

    machines.restart_each(&mut nodes, released, None);
    machines.produce_numbers("orders", 200..300, &[]);
    assert_eq!(machines.numbers("orders"), (0..300).collect::<Vec<u64>>());
    assert_eq!(machines.stdout(&["consume", "large", "--until-end"]).lines().count(), 20);
    let billing = machines.stdout(&["group", "describe", "billing", "--output", "json"]);
    let billing: Value = serde_json::from_str(&billing).expect("JSON");
    let partitions = billing["partitions"].as_array().expect("partitions").iter();
    assert_eq!(partitions.filter_map(|partition| partition["committed_offset"].as_u64()).sum::<u64>(), 150);
}

#[test]
fn a_new_cluster_starts_at_the_held_level_admits_nodes_with_a_lower_one_and_rises_when_released() {
    let (machines, binary) = (Machines::new(), Path::new(BINARY));
    let holds = [SECOND_RELEASE_LEVEL, FIRST_RELEASE_LEVEL, SECOND_RELEASE_LEVEL];
    let mut nodes: Vec<NodeProcess> =
        (0..NODES).map(|node| machines.start_with_hold(binary, node, Some(holds[node]))).collect();
    machines.wait_until_healthy();
    machines.assert_level_is_held(SECOND_RELEASE_LEVEL);

    machines.restart_each(&mut nodes, binary, None);
    wait_for("the level rises", || machines.feature_level() > SECOND_RELEASE_LEVEL);
}

fn upgrade(released: &Path) {
    let machines = Machines::new();
    let mut nodes: Vec<NodeProcess> = (0..NODES).map(|node| machines.start(released, node)).collect();
    machines.wait_until_healthy();
    machines.stdout(&["topic", "create", "orders", "--partitions", "4", "--replication-factor", "3"]);
    machines.stdout(&["topic", "create", "large", "--partitions", "1", "--replication-factor", "3"]);

    let level = machines.feature_level();
    let is_first_release = level == FIRST_RELEASE_LEVEL;

    if !is_first_release {
        fill_table(&machines);
    }

    let producer = Producing::start(released, PRODUCE, &machines.servers());
    let mut consumer = Consuming::start(released, CONSUME, &machines.servers());
    let queue_load = (!is_first_release).then(|| {
        machines.stdout(&["queue", "create", "emails"]);
        let sender = Producing::start(released, PUT, &machines.servers());
        let mut worker = Consuming::start(released, TAKE, &machines.servers());
        worker.wait_for(&BTreeSet::from([0]));
        (sender, worker)
    });
    // Wait until the consumer reads records before restarting any node. A client from a released build exits if
    // the first node that it contacts is still starting.
    consumer.wait_for(&BTreeSet::from([0]));
    for node in 0..NODES {
        drop(nodes.remove(node));
        nodes.insert(node, machines.start(Path::new(BINARY), node));
        machines.wait_until_healthy();
        if node < NODES - 1 {
            check_mixed_cluster(&machines, node, level);
        }
    }
    let produced = producer.finish();
    assert!(produced > 0);

    let all: Vec<u64> = (0..produced).collect();
    let stored = machines.numbers("orders");
    assert!(stored == all, "{produced} were acknowledged, {} are stored", stored.len());
    consumer.wait_for(&all.into_iter().collect());

    if let Some((sender, worker)) = queue_load {
        // The released `queue take` exits if its node dies while it finishes a message, so start it again.
        let printed = worker.stop();
        let mut worker = Consuming { printed, ..Consuming::start(released, TAKE, &machines.servers()) };
        worker.wait_for(&(0..sender.finish()).collect());
    }

    wait_for("the cluster uses what all of its nodes support", || {
        let status = machines.status();
        let supported =
            status["nodes"].as_array().expect("nodes").iter().map(|node| &node["feature_level_supported"]);
        supported.into_iter().all(|level| *level == status["feature_level"])
    });
    wait_for("Kafka's classic groups work", || {
        classic_groups::join(&machines.kafka(0)) == Some(Joined::Accepted)
    });

    if is_first_release {
        fill_table(&machines);
    }
    read_compacted_table(released, &machines);
    read_transactions(released, &machines);
}

/// `node` has just been upgraded, and the nodes after it have not.
fn check_mixed_cluster(machines: &Machines, node: usize, level: u64) {
    let is_first_release = level == FIRST_RELEASE_LEVEL;
    let status = machines.status();
    let versions =
        status["nodes"].as_array().expect("nodes").iter().map(|node| node["server_version"].as_str());
    assert_eq!(versions.collect::<BTreeSet<_>>().len(), 2, "the status tells the builds apart");
    if level <= SECOND_RELEASE_LEVEL {
        let refused = machines.run(&["produce", "orders", "--atomic"], &machines.grpc(node));
        assert!(stderr(&refused).contains("finish the upgrade"), "{}", stderr(&refused));
        check_journal_is_not_compressed(machines, node);
    } else {
        check_transaction_commits(machines, node);
    }
    // Old nodes do not know every call that a new one makes for a new queue.
    if !is_first_release {
        let create = machines.run(&["queue", "create", &format!("new-{node}")], &machines.grpc(node));
        assert!(create.status.success(), "{}", String::from_utf8_lossy(&create.stderr));
    }
    if is_first_release {
        // The new node must reject classic groups, because nodes running the released version could not
        // decode the log entries of such groups.
        wait_for("the new node coordinates groups", || match classic_groups::join(&machines.kafka(node)) {
            None => false,
            Some(joined) => {
                assert_eq!(joined, Joined::Unsupported);
                true
            }
        });
        machines.wait_until_healthy();
    }
}

/// The topic has a partition for each node, so that leaders of both builds can take part.
fn check_transaction_commits(machines: &Machines, node: usize) {
    let topic = format!("mixed-{node}");
    machines.stdout(&["topic", "create", &topic, "--partitions", "3"]);
    machines.produce_numbers(&topic, 0..30, &["--atomic"]);
    wait_for("the transaction is visible", || machines.numbers(&topic).into_iter().eq(0..30_u64));
}

fn produce_large_records(machines: &Machines) {
    let lines = machines.folder.path().join("large.txt");
    std::fs::write(&lines, format!("{}\n", "x".repeat(300_000)).repeat(20)).expect("the folder exists");
    machines.stdout(&["produce", "large", &lines.display().to_string()]);
}

/// The node may still go back to the released build, which could not read such a journal.
fn check_journal_is_not_compressed(machines: &Machines, node: usize) {
    produce_large_records(machines);
    assert!(metrics::page(&machines.http(node)).contains("\nhighwater_journal_saved_bytes_total 0\n"));
}

fn fill_table(machines: &Machines) {
    let lines = machines.folder.path().join("table.txt");
    std::fs::write(&lines, "x:1\na:2\nx:3\nb:4\nx:5\n").expect("the folder exists");
    machines.stdout(&["topic", "create", "table", "--partitions", "1", "--config", "cleanup.policy=compact"]);
    machines.stdout(&["produce", "table", "-K", ":", &lines.display().to_string()]);
}

fn read_compacted_table(released: &Path, machines: &Machines) {
    wait_for("every node knows the feature level", || {
        machines.run(&["topic", "compact", "table"], &machines.servers()).status.success()
    });
    let read = program(released)
        .args(["consume", "table", "--from", "earliest", "--until-end", "--server", &machines.servers()])
        .output();
    assert_eq!(
        read.expect("the binary runs").stdout,
        b"2\n4\n5\n",
        "a released client reads a batch with gaps"
    );
}

/// A client before version 0.3.0 knows nothing of transactions, so the nodes must hide aborted records and markers.
fn read_transactions(released: &Path, machines: &Machines) {
    machines.stdout(&["topic", "create", "atomic", "--partitions", "1"]);
    tokio::runtime::Runtime::new()
        .expect("a runtime")
        .block_on(async {
            let client = Client::connect([machines.grpc(0)])?;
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
        .args(["consume", "atomic", "--from", "earliest", "--until-end", "--server", &machines.servers()])
        .output();
    assert_eq!(read.expect("the binary runs").stdout, b"1\n3\n");
    let mut member =
        Consuming::start(released, &["consume", "atomic", "--group", "auditors"], &machines.servers());
    member.wait_for(&BTreeSet::from([3]));
    assert_eq!(member.stop(), BTreeSet::from([1, 3]));
}

/// Addresses and data directories of the nodes, regardless of which build runs them.
struct Machines {
    folder: tempfile::TempDir,
    ports: Vec<u16>,
}

impl Machines {
    fn new() -> Self {
        let ports = (0..NODES * 4).map(|_| free_address().expect("a free port").port()).collect();
        Self { folder: tempfile::tempdir().expect("a temporary folder"), ports }
    }

    fn grpc(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.ports[node])
    }

    fn kafka(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.ports[2 * NODES + node])
    }

    fn http(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.ports[3 * NODES + node])
    }

    fn servers(&self) -> String {
        (0..NODES).map(|node| self.grpc(node)).collect::<Vec<_>>().join(",")
    }

    fn start(&self, binary: &Path, node: usize) -> NodeProcess {
        self.start_with_hold(binary, node, None)
    }

    fn start_with_hold(&self, binary: &Path, node: usize, level_max: Option<u64>) -> NodeProcess {
        let id = node + 1;
        let voters: Vec<String> = (0..NODES).map(|node| format!("{}@{}", node + 1, self.grpc(node))).collect();
        let peer = format!("127.0.0.1:{}", self.ports[NODES + node]);
        let mut command = program(binary);
        command.args(["serve", "--node-id", &id.to_string(), "--cluster-first-voters", &voters.join(",")]);
        command.args([
            "--listen-grpc",
            &self.grpc(node),
            "--listen-peer",
            &peer,
            "--listen-http",
            &self.http(node),
        ]);
        if binary == Path::new(BINARY) {
            command.args(["--listen-kafka", &self.kafka(node)]);
        }
        if let Some(level) = level_max {
            command.args(["--cluster-feature-level-max", &level.to_string()]);
        }
        let data = self.folder.path().join(format!("node-{id}"));
        command.arg("--data-dir").arg(&data);
        NodeProcess::start(&mut command, data.with_extension("log")).expect("the binary runs")
    }

    /// Restarts one node at a time. The first is killed and the others stop cleanly, so that `binary` has to read
    /// both a journal and a final checkpoint.
    fn restart_each(&self, nodes: &mut [NodeProcess], binary: &Path, level_max: Option<u64>) {
        for (node, process) in nodes.iter_mut().enumerate() {
            process.signal(if node == 0 { "KILL" } else { "TERM" }).expect("the node runs");
            wait_for("the node ends", || process.exit_status().expect("the node can be watched").is_some());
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
        let file = self.folder.path().join("numbers.txt").display().to_string();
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
            let output = self.run(&["cluster", "status", "--output", "json"], &self.grpc(node));
            let status: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
            status["is_healthy"] == true && status["nodes"].as_array().is_some_and(|nodes| nodes.len() == NODES)
        };
        wait_for("all nodes are there and well", || (0..NODES).all(is_well));
    }

    /// Returns the cluster's status, whether it is healthy at this moment or not.
    fn status(&self) -> Value {
        let output = self.run(&["cluster", "status", "--output", "json"], &self.servers());
        serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&output.stderr)))
    }

    /// Runs a command with this build.
    fn run(&self, args: &[&str], servers: &str) -> Output {
        let output = Command::new(BINARY).args(args).args(["--server", servers]).output();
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

/// A process that is killed on drop.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // Ignore errors, because the process may already have exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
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
    process: Running,
    lines: mpsc::Receiver<u64>,
    printed: BTreeSet<u64>,
}

impl Consuming {
    fn start(binary: &Path, args: &[&str], servers: &str) -> Self {
        let mut process = Command::new(binary)
            .args(args)
            .args(["--server", servers])
            .stdout(Stdio::piped())
            .spawn()
            .expect("the binary runs");
        let stdout = BufReader::new(process.stdout.take().expect("stdout is piped"));
        let (seen, lines) = mpsc::channel();
        std::thread::spawn(move || {
            for line in stdout.lines().map_while(Result::ok) {
                // Ignore errors, because the test may already have ended.
                let _ = seen.send(line.parse().expect("a number"));
            }
        });
        Self { process: Running(process), lines, printed: BTreeSet::new() }
    }

    /// Kills the process and returns all numbers that it has printed.
    fn stop(self) -> BTreeSet<u64> {
        drop(self.process);
        self.printed.into_iter().chain(self.lines).collect()
    }

    /// Waits until the process has printed all numbers in `all`.
    fn wait_for(&mut self, all: &BTreeSet<u64>) {
        wait_for("the group has every record", || {
            self.printed.extend(self.lines.try_iter());
            self.printed.is_superset(all)
        });
    }
}
