//! A simulated machine with its disk, clock and node.
//!
//! The machine runs the node once. If the node exits, the simulator restarts it, as a service manager would.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use highwater_archive::SimBucket;
use highwater_consumer_groups::GroupsConfig;
use highwater_server::{
    FirstVoter, Listener, Node, NodeConfig, NodeData, NodeEnvironment, NodeFailure, StartError,
};
use highwater_storage::disk::{Disk as _, SimDisk};
use highwater_storage::inspect::inspect;
use highwater_storage::journal::JournalOptions;
use highwater_tls::{Application, PlainClients};
use highwater_types::NodeId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::certificates::NodeCertificate;
use crate::clock::MachineClock;
use crate::network::{AMQP_PORT, GRPC_PORT, Identity, KAFKA_PORT, PEER_PORT, SimNetwork, SimStream};
use crate::seeded_random::SeededRandom;
use crate::trace::Trace;

/// Small journal files, so that the node recycles them often.
pub(crate) const JOURNAL: JournalOptions = JournalOptions {
    file_bytes: 64 << 10,
    first_file_bytes: 32 << 10,
    checkpoint_bytes: 128 << 10,
    bytes_max: 4 << 20,
    reserve_bytes: 16 << 10,
};
/// Number of initial voters, which bootstrap the cluster. Nodes with higher numbers join later.
const FIRST_VOTERS: u64 = 3;
/// Number of parts of the internal topic for groups. The leader of a part coordinates its groups and queues.
pub(crate) const GROUP_SHARDS: u32 = 2;
/// Where the files of a disk are while it counts as not mounted. A node ignores a directory of this name.
const UNMOUNTED: &str = "lost+found";
/// Timeout for a node to start.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(60);

/// State of a machine's node. The variant names are part of the trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NodeState {
    /// The machine is down, so no process is running.
    Down,
    /// The node is recovering its data or waiting for other nodes.
    Starting,
    /// The node serves clients.
    Running,
    /// The node exited with this error.
    Failed(String),
    /// The node exited after a graceful shutdown.
    Stopped,
    /// The node exited because it no longer belongs to the cluster. Contains the reason.
    ShutOut(String),
}

/// A simulated machine.
pub(crate) struct Machine {
    pub(crate) node: NodeId,
    pub(crate) name: String,
    pub(crate) disk: SimDisk,
    pub(crate) clock: Arc<MachineClock>,
    random: Arc<SeededRandom>,
    pub(crate) network: SimNetwork,
    /// Session timeout of consumer groups, which is the same on all machines.
    session_timeout: Duration,

    /// Certificate of the node. `None` if the cluster does not use TLS.
    certificate: Option<NodeCertificate>,
    pub(crate) bucket: Option<Arc<SimBucket>>,
    state: Mutex<NodeState>,
    /// True once the node has exited because its disk is an old copy.
    pub(crate) was_refused_as_old: Mutex<bool>,
    stop: Notify,
    trace: Arc<Trace>,
}

/// Returns the host name of a node's machine.
pub(crate) fn name_of(node: u64) -> String {
    format!("node{node}")
}

/// Returns the session timeout of group members.
pub(crate) fn session_timeout(seed: u64) -> Duration {
    Duration::from_millis(SeededRandom::new(seed, "session").within(1500..4000))
}

impl Machine {
    /// Creates the machine of a node without starting a process. Nodes are numbered from 1.
    pub(crate) fn new(
        seed: u64,
        node: u64,
        certificate: Option<NodeCertificate>,
        bucket: Option<Arc<SimBucket>>,
        trace: Arc<Trace>,
    ) -> Self {
        let name = name_of(node);
        let chance = |purpose: &str| Arc::new(SeededRandom::new(seed, &format!("{name} {purpose}")));
        let identity =
            certificate.as_ref().map_or(Identity::None, |certificate| Identity::Node(certificate.tls.clone()));
        Self {
            node: NodeId(node),
            disk: SimDisk::new(highwater_types::Random::next_u64(&*chance("disk"))),
            clock: Arc::default(),
            random: chance("random"),
            network: SimNetwork::new(chance("network"), identity),
            session_timeout: session_timeout(seed),

            bucket,
            certificate,
            state: Mutex::new(NodeState::Down),
            was_refused_as_old: Mutex::default(),
            stop: Notify::new(),
            trace,
            name,
        }
    }

    /// Makes this a second machine with a copy of the node's configuration.
    pub(crate) fn become_twin(&mut self, seed: u64) {
        self.name = "twin".to_owned();
        self.random = Arc::new(SeededRandom::new(seed, "twin"));
    }

    /// Returns the current state of the node.
    pub(crate) fn state(&self) -> NodeState {
        self.state.lock().clone()
    }

    pub(crate) fn set_state(&self, state: NodeState) {
        *self.state.lock() = state;
    }

    /// Requests a graceful shutdown of the node.
    pub(crate) fn ask_to_stop(&self) {
        self.stop.notify_one();
    }

    /// Durably deletes all files. Clears any pending disk faults first, because a power cut or a failed sync
    /// could undo the deletion.
    pub(crate) fn empty_disk(&self) {
        if self.disk.is_cut_ordered() {
            self.disk.crash();
        }
        self.disk.clear_faults();
        self.remove_all_but("");
    }

    fn remove_all_but(&self, kept: &str) {
        let root = Path::new("");
        for name in self.disk.list(root).unwrap_or_default().into_iter().filter(|name| name != kept) {
            let path = Path::new(&name);
            if self.disk.remove_file(path).is_err() {
                // The path is a directory.
                let _ = self.disk.remove_dir_all(path);
            }
        }
        self.disk.sync_dir(root).expect("the disk has no faults any more");
    }

    /// Hides all files, so that the node finds an empty directory.
    pub(crate) fn unmount(&self) {
        let names = self.disk.list(Path::new("")).expect("the disk has no faults");
        self.disk.create_dir_all(Path::new(UNMOUNTED)).expect("the disk has no faults");
        for name in names {
            self.disk
                .rename(Path::new(&name), &Path::new(UNMOUNTED).join(&name))
                .expect("the disk has no faults");
        }
    }

    /// Replaces the files with those that were hidden.
    pub(crate) fn mount(&self) {
        self.remove_all_but(UNMOUNTED);
        for name in self.disk.list(Path::new(UNMOUNTED)).expect("the disk was unmounted") {
            self.disk
                .rename(&Path::new(UNMOUNTED).join(&name), Path::new(&name))
                .expect("the disk has no faults");
        }
        self.discard_unmounted();
    }

    /// Deletes the files that were hidden.
    pub(crate) fn discard_unmounted(&self) {
        self.disk.remove_dir_all(Path::new(UNMOUNTED)).expect("the disk was unmounted");
        self.disk.sync_dir(Path::new("")).expect("the disk has no faults");
    }

    /// Flips one or two bits in a random file. Returns the path and the byte position, or `None` if there is no
    /// suitable file.
    pub(crate) fn flip_bit(&self, chance: &SeededRandom) -> Option<(String, u64)> {
        let files = self.disk.files();
        let kinds = ["journal/", "topics/", "checkpoint/"];
        let kind = *chance.pick(&kinds);
        let files: Vec<String> = files.into_iter().filter(|path| path.starts_with(kind)).collect();
        let path = (!files.is_empty()).then(|| chance.pick(&files).clone())?;
        // Ignore trailing zeros, which were never written.
        let bytes = self.disk.read_cached(&path).unwrap_or_default();
        let written = bytes.iter().rposition(|byte| *byte != 0)? as u64 + 1;
        let position = chance.below(written);
        let bit = u8::try_from(chance.below(8)).unwrap_or(0);
        self.disk.flip_bit(&path, position, bit).ok()?;
        // The journal corrects a single bit.
        if path.starts_with("journal/") && !position.is_multiple_of(3) {
            self.disk.flip_bit(&path, position, bit ^ 1).ok()?;
        }
        Some((path, position))
    }

    /// Describes a history file that the newest checkpoint lists, but that is missing or damaged.
    pub(crate) fn lost_history(&self) -> Option<String> {
        let is_history = |text: &String| text.contains("/history/");
        if self.disk.is_power_cut() || !self.disk.files().iter().any(is_history) {
            return None;
        }
        let inspection = inspect(&(Arc::new(self.disk.clone()) as _), Path::new(&self.name)).ok()?;
        inspection.findings.into_iter().find(is_history).map(|finding| format!("{}: {finding}", self.name))
    }

    /// Runs the node's process until it exits, and then never completes. The simulator detects the exit through
    /// the node's state, and ends this task by crashing the machine.
    pub(crate) async fn run(self: Arc<Self>) {
        self.enter(NodeState::Starting);
        let end = self.run_node().await;
        // Prevent tasks that are still running from writing.
        self.disk.kill();
        *self.was_refused_as_old.lock() |=
            matches!(&end, NodeState::Failed(error) if error.contains("old copy"));
        self.enter(end);
        std::future::pending().await
    }

    fn enter(&self, state: NodeState) {
        self.trace.note(format_args!("{} {state:?}, {} disk operations", self.name, self.disk.op_count()));
        self.set_state(state);
    }

    async fn run_node(&self) -> NodeState {
        let failed = |error: &dyn std::fmt::Display| NodeState::Failed(error.to_string());
        let parts = match self.parts().await {
            Ok(parts) => parts,
            Err(error) => return failed(&error),
        };
        let node =
            match Node::start_with_bucket(self.config(), parts, self.bucket.clone().map(|bucket| bucket as _))
                .await
            {
                Ok(node) => node,
                Err(StartError::Failed(failure)) => return state_after(&failure),
                Err(error) => return failed(&error),
            };
        self.enter(NodeState::Running);
        tokio::select! {
            biased;
            failure = node.failed() => state_after(&failure),
            () = self.stop.notified() => match node.shutdown().await {
                Ok(()) => NodeState::Stopped,
                Err(error) => failed(&error),
            }
        }
    }

    async fn parts(&self) -> std::io::Result<NodeEnvironment> {
        let tls = self.certificate.as_ref().map(|certificate| certificate.tls.clone());
        let listen = async |port, application| {
            let listener = self.network.listen(port).await?;
            Ok::<_, std::io::Error>(match &tls {
                Some(tls) => listener.secured(tls.clone(), application, PlainClients::Refused),
                None => listener,
            })
        };
        Ok(NodeEnvironment {
            clock: self.clock.clone(),
            random: self.random.clone(),
            data: NodeData::Disk(Arc::new(self.disk.for_process())),
            grpc: listen(GRPC_PORT, Application::Grpc).await?,
            // No simulated client uses HTTP.
            http: Listener::new(
                std::net::SocketAddr::from(([127, 0, 0, 1], 7402)),
                futures_util::stream::pending::<std::io::Result<SimStream>>(),
            ),
            peer: listen(PEER_PORT, Application::Peer).await?,
            kafka: Some(listen(KAFKA_PORT, Application::Kafka).await?),
            amqp: Some(listen(AMQP_PORT, Application::Kafka).await?),
            dialer: Arc::new(self.network.clone()),
            dial: self.network.dial(),
            tls: tls.clone(),
            own_thread: false,
        })
    }

    fn config(&self) -> NodeConfig {
        let at = |node: u64, port: u16| format!("{}:{port}", name_of(node));
        let voter = |node| FirstVoter { node: NodeId(node), address: at(node, GRPC_PORT) };
        NodeConfig {
            node: self.node,
            advertised_grpc: Some(at(self.node.0, GRPC_PORT)),
            advertised_peer: Some(at(self.node.0, PEER_PORT)),
            advertised_kafka: Some(at(self.node.0, KAFKA_PORT)),
            first_voters: (1..=FIRST_VOTERS).map(voter).filter(|_| self.node.0 <= FIRST_VOTERS).collect(),
            seeds: (1..=FIRST_VOTERS)
                .map(|node| at(node, GRPC_PORT))
                .filter(|_| self.node.0 > FIRST_VOTERS)
                .collect(),
            tls: self.certificate.as_ref().map(|certificate| certificate.config.clone()).unwrap_or_default(),
            insecure: self.certificate.is_none(),
            shutdown_deadline: Duration::from_secs(2),
            maintenance_interval: Duration::from_secs(1),
            journal: JOURNAL,
            group_shards: GROUP_SHARDS,
            groups: GroupsConfig {
                classic_session_timeout_min: self.session_timeout,
                ..GroupsConfig::default().with_session_timeout(self.session_timeout)
            },
            ..NodeConfig::local(PathBuf::from("simulated"))
        }
    }
}

fn state_after(failure: &NodeFailure) -> NodeState {
    match failure {
        NodeFailure::ShutOut { reason } => NodeState::ShutOut(reason.clone()),
        failure => NodeState::Failed(failure.to_string()),
    }
}
