//! A complete node in a simulated environment: the test controls the disk, clock, randomness and network, and
//! waiting takes no real time.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_client::{Client, ClientConfig};
use highwater_harness::{HttpRequest, PATIENCE, start_in_process};
use highwater_proto::v1::CreateTopicRequest;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_server::{Node, NodeConfig, NodeData, NodeEnvironment};
use highwater_storage::disk::SimDisk;
use highwater_types::{Clock, Random, TimestampMs};
use parking_lot::Mutex;
use tokio::io::{DuplexStream, copy_bidirectional};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;
use tonic::transport::{Channel, Endpoint};

use super::AnyNode;
use super::amqp_client::AmqpClient;
use super::kafka_client::KafkaClient;
use super::memory_network::{MemoryNetwork, Port};

/// Time of the simulated clock: 14 November 2023.
pub(crate) const NOW: TimestampMs = TimestampMs(1_700_000_000_000);

/// Random numbers from a seed (SplitMix64).
struct Seeded(Mutex<u64>);

impl Random for Seeded {
    fn fill(&self, out: &mut [u8]) {
        let mut state = self.0.lock();
        for chunk in out.chunks_mut(8) {
            *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mut mixed = *state;
            mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            mixed ^= mixed >> 31;
            chunk.copy_from_slice(&mixed.to_le_bytes()[..chunk.len()]);
        }
    }
}

pub(crate) fn seeded(seed: u64) -> Arc<dyn Random> {
    Arc::new(Seeded(Mutex::new(seed)))
}

/// A clock that always returns [`NOW`].
struct Stopped;

impl Clock for Stopped {
    fn now(&self) -> TimestampMs {
        NOW
    }
}

/// A clock that shows [`NOW`] at the given instant, and follows the simulated time.
pub(super) struct Running(pub(super) Instant);

impl Clock for Running {
    fn now(&self) -> TimestampMs {
        TimestampMs(NOW.0 + i64::try_from(self.0.elapsed().as_millis()).expect("a short test"))
    }
}

/// A node and its client ports.
pub(crate) struct Simulated {
    pub(crate) node: Node,
    grpc: Port,
    kafka: Port,
    amqp: Port,
    peer: Port,
    http: Port,
    clock: Arc<dyn Clock>,
}

impl Simulated {
    /// Starts a node whose wall clock stands still.
    pub(crate) async fn start(disk: &SimDisk, random: Arc<dyn Random>) -> Self {
        Self::start_on(MemoryNetwork::default(), disk, random, Arc::new(Stopped), |config| config).await
    }

    /// Starts a node with an empty disk and a wall clock that runs. `change` modifies its configuration.
    pub(crate) async fn with_running_clock(change: impl FnOnce(NodeConfig) -> NodeConfig) -> Self {
        Self::with_running_clock_on(&SimDisk::new(1), change).await
    }

    /// Like [`Self::with_running_clock`], on the given disk.
    pub(crate) async fn with_running_clock_on(
        disk: &SimDisk,
        change: impl FnOnce(NodeConfig) -> NodeConfig,
    ) -> Self {
        Self::start_on(MemoryNetwork::default(), disk, seeded(1), Arc::new(Running(Instant::now())), change)
            .await
    }

    /// Shuts the node down, and starts it again on its disk. The wall clock goes on.
    pub(crate) async fn restart(self, disk: &SimDisk, change: impl FnOnce(NodeConfig) -> NodeConfig) -> Self {
        self.node.shutdown().await.expect("a clean shutdown");
        // With the seed of the first start, the node would draw the same ids again.
        Self::start_on(MemoryNetwork::default(), disk, seeded(u64::MAX), self.clock, change).await
    }

    pub(super) async fn start_on(
        network: MemoryNetwork,
        disk: &SimDisk,
        random: Arc<dyn Random>,
        clock: Arc<dyn Clock>,
        change: impl FnOnce(NodeConfig) -> NodeConfig,
    ) -> Self {
        let config = change(NodeConfig { http_api: true, ..NodeConfig::local(PathBuf::from("simulated")) });
        let (grpc, grpc_listener) = network.listen(config.grpc);
        let (http, http_listener) = network.listen(config.http);
        let (peer, peer_listener) = network.listen(config.peer);
        let (kafka, kafka_listener) = network.listen(SocketAddr::from(([127, 0, 0, 1], 9092)));
        let (amqp, amqp_listener) = network.listen(SocketAddr::from(([127, 0, 0, 1], 5672)));
        let parts = NodeEnvironment {
            clock: Arc::clone(&clock),
            random,
            data: NodeData::Disk(Arc::new(disk.for_process())),
            grpc: grpc_listener,
            http: http_listener,
            peer: peer_listener,
            kafka: Some(kafka_listener),
            amqp: Some(amqp_listener),
            dialer: Arc::new(network.clone()),
            dial: Arc::new(move |endpoint| endpoint.connect_with_connector_lazy(network.clone())),
            tls: None,
            own_thread: false,
        };
        let node = start_in_process(Node::start_with(config, parts)).await;
        Self { node, grpc, kafka, amqp, peer, http, clock }
    }

    pub(crate) async fn stop(self) {
        self.node.shutdown().await.expect("a clean shutdown");
    }

    /// Ends the node without another write to its disk, as `kill -9` does.
    pub(crate) async fn kill(self, disk: &SimDisk) {
        disk.kill();
        // The last checkpoint fails.
        let _ = self.node.shutdown().await;
    }

    pub(crate) fn log(&self) -> LogServiceClient<Channel> {
        LogServiceClient::new(self.channel())
    }

    pub(crate) fn admin(&self) -> AdminServiceClient<Channel> {
        AdminServiceClient::new(self.channel())
    }

    /// Creates a topic with the default configuration.
    pub(crate) async fn create(&self, name: &str, partitions: u32) {
        self.create_replicated(name, partitions, 0).await;
    }

    pub(crate) async fn create_replicated(&self, name: &str, partitions: u32, replication_factor: u32) {
        let topic =
            CreateTopicRequest { name: name.to_owned(), partitions, replication_factor, ..Default::default() };
        self.admin().create_topic(topic).await.expect("created");
    }

    /// Sends a GET request to the HTTP listener. Returns the status and the body.
    pub(crate) async fn http(&self, path: &str) -> (u16, String) {
        self.send(HttpRequest::get(path)).await
    }

    /// Like [`Self::http`], for any request. Dropping the future closes the connection.
    pub(crate) async fn send(&self, request: HttpRequest) -> (u16, String) {
        let (stream, host) =
            (self.http.connect().expect("the node listens"), self.node.http_address().to_string());
        let response = request.send_over(stream, &host).await.expect("the node responds");
        (response.status, response.body)
    }

    pub(crate) fn client(&self, random: Arc<dyn Random>) -> Client {
        self.client_at(self.grpc.clone(), random)
    }

    /// Returns a client, and the task that carries its connections. Aborting the task cuts the client off for good. To
    /// the node, that looks like a killed process.
    pub(crate) fn client_with_link(&self, random: Arc<dyn Random>) -> (Client, JoinHandle<()>) {
        let (sender, mut arrivals) = mpsc::unbounded_channel::<DuplexStream>();
        let grpc = self.grpc.clone();
        let link = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Some(mut near) = arrivals.recv().await {
                let mut far = grpc.connect().expect("the node listens");
                connections.spawn(async move { copy_bidirectional(&mut near, &mut far).await });
            }
        });
        (self.client_at(Port(sender), random), link)
    }

    fn client_at(&self, port: Port, random: Arc<dyn Random>) -> Client {
        let dial = move |endpoint: Endpoint| endpoint.connect_with_connector_lazy(port.clone());
        let servers = [self.node.grpc_address().to_string()];
        let config = ClientConfig {
            clock: Arc::clone(&self.clock),
            random,
            dial: Arc::new(dial),
            ..ClientConfig::new(servers)
        };
        Client::with_config(config).expect("an address")
    }

    /// Returns a new gRPC connection.
    pub(crate) fn channel(&self) -> Channel {
        Endpoint::from_static("http://simulated").connect_with_connector_lazy(self.grpc.clone())
    }

    /// Returns a new connection for calls between nodes.
    pub(crate) fn channel_of_node(&self) -> Channel {
        Endpoint::from_static("http://simulated").connect_with_connector_lazy(self.peer.clone())
    }

    /// Opens a connection to the Kafka listener.
    pub(crate) fn kafka_client(&self) -> KafkaClient {
        KafkaClient::over(self.kafka.connect().expect("the node listens"))
    }

    /// Connects to the AMQP listener, logs in and opens a channel.
    pub(crate) async fn amqp_client(&self) -> AmqpClient {
        AmqpClient::start(self.connect_to_amqp()).await.enter_as_guest().await
    }

    /// Opens a connection to the AMQP listener.
    pub(crate) fn connect_to_amqp(&self) -> DuplexStream {
        self.amqp.connect().expect("the node listens")
    }
}

impl AnyNode for Simulated {
    async fn grpc(&self) -> Channel {
        self.channel()
    }
}

/// Runs a node on a single thread, in simulated time. At the end, drops all running tasks, as a power loss
/// would.
pub(crate) fn live<T>(life: impl Future<Output = T>) -> T {
    live_for(Duration::ZERO, life)
}

/// Like [`live`], for a scenario in which `planned` time passes on purpose.
pub(crate) fn live_for<T>(planned: Duration, life: impl Future<Output = T>) -> T {
    let has_threads = Arc::new(AtomicBool::new(false));
    let seen = Arc::clone(&has_threads);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .on_thread_start(move || seen.store(true, Ordering::Relaxed))
        .build()
        .expect("a runtime");
    let told =
        runtime.block_on(async { tokio::time::timeout(planned + PATIENCE, life).await.expect("in time") });
    drop(runtime);
    assert!(!has_threads.load(Ordering::Relaxed), "work went to another thread");
    told
}
