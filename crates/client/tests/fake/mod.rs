//! Fake nodes for testing the client. They serve the API over TCP or in memory, detect duplicates and
//! sequence gaps like real nodes, and fail on demand. The nodes of a cluster share the committed data, and
//! each serves the partitions it leads.

mod admin;
pub(crate) mod coordination;
mod groups;
mod in_memory;
mod log;
mod partition;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use highwater_client::{Client, ClientConfig, Dial};
use highwater_harness::in_time;
use highwater_proto::v1::admin_service_server::AdminServiceServer;
use highwater_proto::v1::group_service_server::GroupServiceServer;
use highwater_proto::v1::log_service_server::LogServiceServer;
use highwater_proto::v1::{ErrorDetail, LeaderHint};
use highwater_types::ErrorCode;
use tokio::io::DuplexStream;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::server::{Router, Server};

pub(crate) use coordination::Groups;
pub(crate) use partition::Partition;

/// A fault to inject into a produce request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Append the batch, then break the stream before responding.
    LoseAck,
    /// Break the stream without appending the batch.
    LoseRequest,
    /// Reject the batch with this error.
    Refuse(ErrorCode),
    /// Append the batch, but respond with a TIMEOUT error.
    AppendAndTimeOut,
    /// Never respond.
    NoAnswer,
}

/// Data shared by all nodes, and the faults injected into the nodes.
#[derive(Default)]
pub(crate) struct State {
    pub(crate) partitions: Vec<Partition>,
    pub(crate) topic_id: String,
    /// The topic's `max.message.bytes` config, if set.
    pub(crate) batch_bytes_max: Option<usize>,
    /// Number of batches received that were larger than `batch_bytes_max`.
    pub(crate) too_large: u64,
    /// Leader and leader epoch of each partition.
    pub(crate) leaders: Vec<(Option<u64>, u64)>,
    /// Addresses of all started nodes.
    pub(crate) addresses: BTreeMap<u64, String>,
    /// Where the nodes that run in memory accept connections, by address.
    ports: BTreeMap<String, mpsc::UnboundedSender<DuplexStream>>,
    /// Nodes that accept produce and subscribe requests but never respond.
    pub(crate) frozen: BTreeSet<u64>,
    /// Nodes that never respond to metadata requests, although their connections work.
    pub(crate) silent: BTreeSet<u64>,
    /// Whether nodes omit the leader from their "not leader" errors.
    pub(crate) gives_no_hints: bool,
    /// Number of produce requests forwarded to the leader. `None` if forwarding is disabled.
    pub(crate) forwarded: Option<u64>,
    /// How many versions each node's metadata is behind. Decremented with each response.
    pub(crate) metadata_lag: BTreeMap<u64, u64>,
    pub(crate) metadata_version: u64,
    /// Number of metadata requests received by each node.
    pub(crate) calls: BTreeMap<u64, u64>,
    /// Injected produce faults, by request number.
    pub(crate) produce_faults: BTreeMap<u64, Fault>,
    pub(crate) produce_requests: u64,
    pub(crate) produce_streams: u64,
    /// Whether nodes refuse new produce streams because of the client's login.
    pub(crate) refuses_login: bool,
    pub(crate) producers: i64,
    /// How many more partitions to reject as unknown in subscribe requests, as a node with stale metadata would
    /// do.
    pub(crate) unknown_partitions: u64,
    /// For each of the next subscriptions, the number of pushes before its stream breaks. Once the list is
    /// empty, streams no longer break.
    pub(crate) subscribe_cuts: Vec<u64>,
    pub(crate) subscriptions: u64,
    pub(crate) pushed_bytes: u64,
    pub(crate) groups: Groups,
}

/// A fake node. Its data survives restarts.
#[derive(Clone)]
pub(crate) struct FakeNode {
    pub(crate) id: u64,
    pub(crate) state: Arc<Mutex<State>>,
    pub(crate) changed: Arc<Notify>,
}

/// A running node.
pub(crate) struct Running {
    pub(crate) address: SocketAddr,
    host: Host,
}

/// What runs the tasks of a node.
enum Host {
    /// A runtime of its own, until the node stops.
    Runtime(Option<Runtime>),
    /// The test's runtime. Dropping the tasks stops the node.
    Memory { dial: Dial, _tasks: JoinSet<()> },
}

impl FakeNode {
    pub(crate) fn new(partitions: usize) -> Self {
        let leaders = vec![(Some(1), 1); partitions];
        let partitions = std::iter::repeat_with(Partition::default).take(partitions).collect();
        let topic_id = "11111111-2222-4333-8444-555555555555".to_owned();
        let state = State { partitions, topic_id, leaders, metadata_version: 1, ..State::default() };
        Self { id: 1, state: Arc::new(Mutex::new(state)), changed: Arc::new(Notify::new()) }
    }

    /// Starts a cluster. Returns its first node, which leads all partitions, and the handles of all nodes.
    pub(crate) async fn cluster(nodes: u64, partitions: usize) -> (Self, BTreeMap<u64, Running>) {
        let first = Self::new(partitions);
        let mut running = BTreeMap::new();
        for id in 1..=nodes {
            running.insert(id, first.with_id(id).start().await);
        }
        (first, running)
    }

    /// Returns another node of the same cluster.
    pub(crate) fn with_id(&self, id: u64) -> Self {
        Self { id, ..self.clone() }
    }

    /// Sets the leader of a partition. `None` leaves the partition without a leader.
    pub(crate) fn lead(&self, partition: usize, leader: Option<u64>) {
        let mut state = self.state();
        let epoch = state.leaders[partition].1 + 1;
        state.leaders[partition] = (leader, epoch);
        drop(state);
        self.changed.notify_waiters();
    }

    pub(crate) fn with_faults(partitions: usize, faults: impl IntoIterator<Item = (u64, Fault)>) -> Self {
        let node = Self::new(partitions);
        node.state().produce_faults.extend(faults);
        node
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no test panics while it holds the state")
    }

    pub(crate) async fn start(&self) -> Running {
        self.start_at("127.0.0.1:0".parse().expect("an address")).await
    }

    /// Starts the node on its own runtime, so that stopping it breaks all connections, as if its process had
    /// exited.
    pub(crate) async fn start_at(&self, address: SocketAddr) -> Running {
        let listener = in_time(async {
            loop {
                match TcpListener::bind(address).await {
                    Ok(listener) => return listener.into_std().expect("a listener"),
                    Err(_) => tokio::task::yield_now().await,
                }
            }
        })
        .await;
        let address = listener.local_addr().expect("a bound port");
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        self.state().addresses.insert(self.id, address.to_string());
        let node = self.clone();
        runtime.spawn(self.clone().tick());
        runtime.spawn(async move {
            let listener = TcpListener::from_std(listener).expect("a listener");
            node.router()
                .serve_with_incoming(TcpListenerStream::new(listener))
                .await
                .expect("the fake node serves");
        });
        Running { address, host: Host::Runtime(Some(runtime)) }
    }

    fn router(&self) -> Router {
        Server::builder()
            .add_service(LogServiceServer::new(self.clone()))
            .add_service(GroupServiceServer::new(self.clone()))
            .add_service(AdminServiceServer::new(highwater_proto::Dispatch(self.clone())))
    }

    /// Returns the values in a partition, in order.
    pub(crate) fn values(&self, partition: usize) -> Vec<String> {
        self.state().partitions[partition].values()
    }

    pub(crate) fn all_values(&self) -> Vec<String> {
        let state = self.state();
        state.partitions.iter().flat_map(Partition::values).collect()
    }
}

impl Running {
    /// Stops the node immediately and breaks all of its connections.
    pub(crate) fn stop(self) -> SocketAddr {
        self.address
    }

    /// Returns a client that initially knows only this node.
    pub(crate) fn client(&self) -> Client {
        let mut config = ClientConfig::new([self.address.to_string()]);
        config.backoff_min = Duration::from_millis(1);
        config.backoff_max = Duration::from_millis(20);
        config.leader_retry = Duration::from_millis(5);
        config.stall_timeout = Duration::from_millis(50);
        if let Host::Memory { dial, .. } = &self.host {
            config.dial = Arc::clone(dial);
        }
        Client::with_config(config).expect("a client")
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Host::Runtime(runtime) = &mut self.host
            && let Some(runtime) = runtime.take()
        {
            runtime.shutdown_background();
        }
    }
}

impl State {
    pub(crate) fn leads(&self, id: u64, partition: u32) -> bool {
        self.leaders[usize::try_from(partition).expect("small")].0 == Some(id)
    }

    /// Returns the error with which a node rejects requests for a partition that it does not lead.
    pub(crate) fn not_leader(&self, partition: u32) -> ErrorDetail {
        let leader = self.leaders[usize::try_from(partition).expect("small")].0;
        let code = if leader.is_some() { ErrorCode::NotLeader } else { ErrorCode::LeaderNotAvailable };
        let mut detail = ErrorDetail::new(code, "another one does").with_partition(partition);
        let address = |node_id: u64| self.addresses.get(&node_id).cloned().unwrap_or_default();
        detail.leader = leader
            .filter(|_| !self.gives_no_hints)
            .map(|node_id| LeaderHint { node_id, address: address(node_id) });
        detail
    }

    /// Returns the metadata version reported by this node.
    pub(crate) fn version_at(&mut self, id: u64) -> u64 {
        let lag = self.metadata_lag.entry(id).or_default();
        let version = self.metadata_version - (*lag).min(self.metadata_version);
        *lag = lag.saturating_sub(1);
        version
    }
}

impl FakeNode {
    /// Waits forever if the node is silent.
    pub(crate) async fn until_not_silent(&self) {
        if self.state().silent.contains(&self.id) {
            std::future::pending::<()>().await;
        }
    }
}

/// Waits until a condition holds, and looks again whenever the node changes. A failure names the line of the call.
#[track_caller]
pub(crate) fn until(node: &FakeNode, mut is_so: impl FnMut(&FakeNode) -> bool) -> impl Future<Output = ()> {
    in_time(async move {
        loop {
            let changed = node.changed.notified();
            if is_so(node) {
                return;
            }
            changed.await;
        }
    })
}
