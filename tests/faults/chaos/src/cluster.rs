//! The nodes under test. Each node is a `highwater serve` process with its own network namespace, disk and
//! clock.
//!
//! If a node exits unexpectedly, the run reports this and restarts the node after a delay, as a service
//! manager would.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_crash::TestError;
use highwater_crash::binary::binary;
use highwater_crash::faults::clock_jump::FakeClock;
use highwater_crash::loop_disk::LoopDisk;
use highwater_crash::node::Node;
use highwater_harness::TestNode;
use highwater_types::exit_code;
use tokio::time::{Instant, sleep, timeout};

use crate::clients::Clients;
use crate::group::{GROUP, SESSION_TIMEOUT};
use crate::network::{Network, Party};
use crate::readiness::ReadinessProbe;
use crate::secrets::{Secrets, User};
use crate::test_partition::TestPartition;
use crate::topics::TOPICS;

/// IDs of the nodes.
pub const NODES: [u8; 3] = [1, 2, 3];
/// Delay before an exited node is restarted.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// Interval between checks for exited nodes.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Timeout for a request to a node.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// A node with its disk and clock.
pub struct Machine {
    /// Node ID.
    pub id: u8,
    /// The node's process.
    pub node: Node,
    /// Disk with the node's data directory.
    pub disk: LoopDisk,
    /// Fake clock of the node, or `None` if the run has no clock faults.
    pub clock: Option<FakeClock>,
    /// True if the node is restarted when it exits. Cleared by faults that stop the node.
    pub is_supervised: bool,
    /// While this is `Some`, the node may exit with the code for a failed disk. Collects the end of its log at each
    /// such exit.
    pub expected_ends: Option<Vec<String>>,
    ended_at: Option<Instant>,
}

/// The nodes under test and their network.
pub struct Cluster {
    /// Nodes in order of their IDs.
    pub machines: Vec<Machine>,
    /// Network between the nodes and the clients.
    pub network: Network,
    /// Certificates and logins. `None` in a run without TLS.
    pub secrets: Option<Secrets>,
    /// Clients with all permissions.
    pub clients: Clients,
    readiness: ReadinessProbe,
    /// Descriptions of node exits that no fault explains.
    unexpected_ends: Vec<String>,
}

impl Cluster {
    /// Creates the network and the disks, without starting any node. `faketime` is the path of the library
    /// that fakes the clocks. If `has_tls` is set, the nodes get certificates and serve only clients that log in.
    ///
    /// # Errors
    /// Returns an error if the network or a disk cannot be created.
    pub fn create(
        directory: &Path,
        disk_mib: u64,
        faketime: Option<&str>,
        has_tls: bool,
    ) -> Result<Self, TestError> {
        let network = Network::create()?;
        let secrets = if has_tls { Some(Secrets::prepare(directory)?) } else { None };
        let (clients, readiness) = match &secrets {
            Some(secrets) => (secrets.administrators()?, ReadinessProbe::with_tls(&secrets.authority())?),
            None => (Clients::without_tls(), ReadinessProbe::without_tls()),
        };
        let machines = NODES.into_iter().map(|id| {
            let file = secrets.as_ref().map(|secrets| secrets.node_file(id));
            create_machine(directory, id, disk_mib, faketime, file)
        });
        let machines = machines.collect::<Result<_, _>>()?;
        Ok(Self { machines, network, secrets, clients, readiness, unexpected_ends: Vec::new() })
    }

    /// Returns the machine that the node runs on.
    pub fn machine(&mut self, id: u8) -> &mut Machine {
        &mut self.machines[usize::from(id - 1)]
    }

    /// Starts every node that is not running.
    ///
    /// # Errors
    /// Returns an error if a process cannot be started.
    pub fn start_all(&mut self) -> Result<(), TestError> {
        self.machines.iter_mut().try_for_each(Machine::start)
    }

    /// Returns a factory for clients that log in as the given user. In a run without TLS, the clients do not
    /// log in.
    ///
    /// # Errors
    /// Returns an error if the login cannot be read.
    pub fn clients_of(&self, user: User) -> Result<Clients, TestError> {
        match &self.secrets {
            Some(secrets) => Clients::with_profile(&secrets.login(user)),
            None => Ok(Clients::without_tls()),
        }
    }

    /// Returns the addresses of all nodes' Kafka listeners, in the format of Kafka's `bootstrap.servers`
    /// setting.
    pub fn kafka_servers() -> String {
        NODES.map(kafka).join(",")
    }

    /// Returns the leader of a partition, or `None` if no node reports one.
    pub async fn leader(&self, partition: TestPartition) -> Option<u8> {
        for machine in &self.machines {
            let Ok(client) = self.clients.of_node(machine.id) else { continue };
            let admin = client.admin();
            let name = TOPICS[partition.topic].name;
            let Ok(Ok(topic)) = timeout(ANSWER_TIMEOUT, admin.describe_topic(name, false)).await else {
                continue;
            };
            let described =
                topic.partitions.iter().find(|described| described.partition == partition.partition);
            let leader = described.and_then(|described| described.leader_node_id);
            if let Some(leader) = leader.and_then(|leader| u8::try_from(leader).ok()) {
                return Some(leader);
            }
        }
        None
    }

    /// Returns the coordinator of the consumer group, or `None` if no node reports one.
    pub async fn coordinator(&self) -> Option<u8> {
        let admin = self.clients.of_all().ok()?.admin();
        let described = timeout(ANSWER_TIMEOUT, admin.describe_group(GROUP, false)).await;
        u8::try_from(described.ok()?.ok()?.coordinator.0).ok()
    }

    /// Restarts exited nodes after a delay, as a service manager would.
    ///
    /// # Errors
    /// Returns an error if a process cannot be monitored or started.
    pub fn supervise(&mut self) -> Result<(), TestError> {
        for machine in self.machines.iter_mut().filter(|machine| machine.is_supervised) {
            if let Some(status) = machine.node.take_exit_status()? {
                machine.ended_at = Some(Instant::now());
                let log = machine.node.log_tail();
                match &mut machine.expected_ends {
                    Some(ends) if status.code() == Some(exit_code::DISK_FAILED) => ends.push(log),
                    _ => self.unexpected_ends.push(format!("node {} ended with {status}:\n{log}", machine.id)),
                }
            }
            if machine.ended_at.is_some_and(|ended| ended.elapsed() >= RESTART_DELAY) {
                machine.start()?;
            }
        }
        Ok(())
    }

    /// Supervises the nodes for the given time.
    ///
    /// # Errors
    /// Returns an error if [`Cluster::supervise`] fails.
    pub async fn wait(&mut self, time: Duration) -> Result<(), TestError> {
        let until = Instant::now() + time;
        loop {
            self.supervise()?;
            if Instant::now() >= until {
                return Ok(());
            }
            sleep(POLL_INTERVAL.min(until - Instant::now())).await;
        }
    }

    /// Returns a second process with a node's id, on the same machine but with other ports and an empty data directory.
    ///
    /// # Errors
    /// Returns an error if the binary cannot be built.
    pub fn twin(&mut self, id: u8) -> Result<Node, TestError> {
        let configuration = self.secrets.as_ref().map(|secrets| secrets.node_file(id));
        let beside = self.machine(id).disk.mounted_at().with_file_name("twin");
        let mut twin = create_node(id, beside, configuration)?;
        for (listener, port) in [
            ("GRPC", 7500),
            ("PEER", 7501),
            ("HTTP", 7502),
            ("KAFKA", 7503),
            ("AMQP", 7504),
            ("MANAGEMENT", 7505),
        ] {
            twin.set_environment(
                format!("HIGHWATER_LISTEN_{listener}"),
                format!("{}:{port}", Party::Node(id).address()),
            );
        }
        Ok(twin)
    }

    /// Returns the unexpected node exits since the previous call.
    pub fn take_unexpected_ends(&mut self) -> Vec<String> {
        std::mem::take(&mut self.unexpected_ends)
    }

    /// Describes each node that is not ready, including the last lines of its output.
    pub async fn not_ready(&self) -> Vec<String> {
        let mut not_ready = Vec::new();
        for machine in &self.machines {
            if !self.readiness.is_ready(http(machine.id)).await {
                not_ready.push(format!(
                    "node {} is not ready; its log:\n{}",
                    machine.id,
                    machine.node.log_tail()
                ));
            }
        }
        not_ready
    }
}

impl Machine {
    /// Starts the node if it is not running, and supervises it from then on.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started.
    pub fn start(&mut self) -> Result<(), TestError> {
        self.is_supervised = true;
        self.ended_at = None;
        if self.node.process_id().is_ok() { Ok(()) } else { Ok(self.node.spawn()?) }
    }

    /// Sets the clock's difference from the real time, such as `+1y`.
    pub(crate) fn set_clock(&self, difference: &str) -> Result<(), TestError> {
        match &self.clock {
            Some(clock) => clock.set(difference),
            None => Err(TestError::Broken("this run has no fake clocks".to_owned())),
        }
    }

    /// Kills the node, which stays down until [`Machine::start`] is called.
    ///
    /// # Errors
    /// Returns an error if the process cannot be killed.
    pub fn kill(&mut self) -> Result<(), TestError> {
        self.is_supervised = false;
        Ok(self.node.kill()?)
    }
}

fn create_machine(
    directory: &Path,
    id: u8,
    disk_mib: u64,
    faketime: Option<&str>,
    configuration: Option<PathBuf>,
) -> Result<Machine, TestError> {
    let own = directory.join(format!("machine-{id}"));
    std::fs::create_dir_all(&own).map_err(TestError::io("creating a machine's directory"))?;
    let disk = LoopDisk::with_size(&own, disk_mib)?;
    let mut node = create_node(id, disk.mounted_at().join("node"), configuration)?;
    node.set_log(directory.join(format!("node-{id}.log")));
    let clock = faketime.map(|library| FakeClock::install(&mut node, library, own.join("time"))).transpose()?;
    Ok(Machine { id, node, disk, clock, is_supervised: false, expected_ends: None, ended_at: None })
}

fn create_node(id: u8, data: PathBuf, configuration: Option<PathBuf>) -> Result<Node, TestError> {
    let mut node = TestNode::serve(binary()?);
    if let Some(file) = &configuration {
        node = node.option("--config", file);
    }
    node.set_wrapper(Network::run_as(Party::Node(id)));
    let voters: Vec<String> = NODES.iter().map(|id| format!("{id}@{}", grpc(*id))).collect();
    let others: Vec<String> = NODES.iter().filter(|other| **other != id).map(|id| grpc(*id)).collect();
    let settings = [
        ("NODE_ID", id.to_string()),
        ("INSECURE", configuration.is_none().to_string()),
        ("LISTEN_GRPC", grpc(id)),
        ("LISTEN_KAFKA", kafka(id)),
        ("LISTEN_PEER", format!("{}:7401", Party::Node(id).address())),
        ("LISTEN_HTTP", http(id).to_string()),
        ("CLUSTER_FIRST_VOTERS", voters.join(",")),
        ("CLUSTER_SEEDS", others.join(",")),
        // Small values, so that even this light load triggers checkpoints, new segments and retention.
        ("JOURNAL_FILE_BYTES", "32MiB".to_owned()),
        ("JOURNAL_CHECKPOINT_BYTES", "16MiB".to_owned()),
        ("MAINTENANCE_INTERVAL", "500ms".to_owned()),
        ("GROUPS_SESSION_TIMEOUT", format!("{}s", SESSION_TIMEOUT.as_secs())),
    ];
    for (name, value) in settings {
        node.set_environment(format!("HIGHWATER_{name}"), value);
    }
    node.set_environment("HIGHWATER_DATA_DIR", &data);
    Ok(Node::run_by(node, data, grpc(id)))
}

pub(crate) fn grpc(id: u8) -> String {
    format!("{}:7400", Party::Node(id).address())
}

fn kafka(id: u8) -> String {
    format!("{}:9092", Party::Node(id).address())
}

fn http(id: u8) -> SocketAddr {
    SocketAddr::new(Party::Node(id).ip(), 7402)
}
