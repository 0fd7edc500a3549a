//! Tests a node that is flooded with connections from strangers: clients that never log in. Clients that have logged in
//! keep working, new clients can still log in, no leader changes, and memory use stays bounded.
//!
//! The test measures the memory of its process, so it runs in a process of its own. The long form has
//! ten thousand strangers: see tests/README.md.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use highwater_client::{Client as HighwaterClient, ClientConfig, Producer, ProducerConfig, ProducerRecord};
use highwater_harness::{eventually, skip, soon, until};
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::metadata::{MetadataRequest, MetadataResponse};
use highwater_server::NodeConfig;
use highwater_tls::TlsConnector;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::support::TestNode;
use crate::support::kafka_client::KafkaClient;
use crate::support::own_process::passed_in_own_process;
use crate::support::secure_node::{ADMIN, Client, SecureNode};

/// Variable with the number of strangers on each port.
const STRANGERS: &str = "HIGHWATER_STRANGERS";
/// Number of strangers in the short form.
const STRANGERS_DEFAULT: usize = 300;
/// Open files per stranger. Each stranger connects to two ports, and both ends of a connection are in this process.
const FILES_PER_STRANGER: usize = 4;
/// Open files for everything else.
const OTHER_FILES: usize = 4096;
/// Maximum response time for logged-in clients during a flood. On a busy machine, `DELAY_RATIO_MAX` allows more.
const DELAY_MAX: Duration = Duration::from_secs(5);
/// On a busy machine, a response during a flood may take this many times as long as the slowest one before it.
const DELAY_RATIO_MAX: u32 = 10;
/// Only one in this many strangers sends a large message. The test encrypts these messages itself, so more of them
/// would slow it down.
const MESSAGES_ONE_IN: usize = 10;
/// In the short form, other tests keep the machine busy, so a leader can change even without strangers. Each flood is then
/// repeated up to this many times, until no leader changes. In the long form, none may change at all.
const FLOODS_MAX: usize = 5;
/// Maximum memory for one of a stranger's two connections. This includes the buffers at both ends, because the test
/// runs in the same process as the node.
const BYTES_PER_STRANGER_MAX: usize = 256 << 10;
/// Maximum memory for serving all other clients during a flood.
const OTHER_BYTES_MAX: usize = 64 << 20;

/// What strangers send before they fall silent.
#[derive(Debug, Clone, Copy)]
enum Flood {
    /// Nothing.
    Silence,
    /// The beginning of a TLS handshake.
    Handshakes,
    /// The beginning of a message of the maximum size. The TLS handshake comes first, because the node reads no
    /// messages before it.
    Messages,
}

/// Returns the value of the field `name` in `/proc/self/status`, in bytes.
fn memory(name: &str) -> usize {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let line = status.lines().find(|line| line.starts_with(name)).expect("known");
    let kib: usize = line.split_whitespace().nth(1).and_then(|number| number.parse().ok()).expect("a number");
    kib << 10
}

/// Returns how many strangers this process can simulate, at most `wanted`. Raises the limit on open files if permitted.
fn strangers_possible(wanted: usize) -> usize {
    let files = wanted * FILES_PER_STRANGER + OTHER_FILES;
    let raised = Command::new("prlimit")
        .args(["--pid", &std::process::id().to_string(), &format!("--nofile={files}:{files}")])
        .status();
    let limits = std::fs::read_to_string("/proc/self/limits").expect("Linux");
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files")).expect("known");
    let allowed: usize = line.split_whitespace().nth(1).and_then(|hard| hard.parse().ok()).expect("a number");
    let possible = wanted.min(allowed.saturating_sub(OTHER_FILES) / FILES_PER_STRANGER);
    if possible < wanted {
        skip(&format!(
            "only {possible} of {wanted} strangers: raise `ulimit -n` from {allowed} to {files} ({raised:?})"
        ));
    }
    possible
}

/// Three nodes with a replicated topic.
struct Cluster {
    first: SecureNode,
    others: Vec<TestNode>,
}

impl Cluster {
    async fn start(connections_max: usize) -> Self {
        let limited = |config: &mut NodeConfig| config.connections_max = connections_max;
        let first = SecureNode::start_with(&[], limited).await;
        let others = vec![first.join(2, limited).await, first.join(3, limited).await];
        let cluster = Self { first, others };
        let admin = cluster.client().admin();
        let request = highwater_client::v1::CreateTopicRequest {
            name: "orders".to_owned(),
            partitions: 3,
            replication_factor: 3,
            ..Default::default()
        };
        eventually("three nodes have the topic", async || admin.create_topic(request.clone()).await.is_ok())
            .await;
        cluster
    }

    fn nodes(&self) -> impl Iterator<Item = &TestNode> {
        [&self.first.node].into_iter().chain(&self.others)
    }

    /// Returns the addresses that strangers can reach.
    fn ports(&self) -> Vec<SocketAddr> {
        let kafka = self.first.node.node.kafka_address().expect("it has a Kafka listener");
        vec![self.first.node.node.grpc_address(), kafka]
    }

    /// Returns a client that logs in with a certificate, on a connection of its own.
    fn client(&self) -> HighwaterClient {
        let connector = TlsConnector::of_client(self.first.tls(ADMIN, b"h2"));
        let servers = self.nodes().map(|node| node.node.grpc_address().to_string());
        let dial =
            move |endpoint: tonic::transport::Endpoint| endpoint.connect_with_connector_lazy(connector.clone());
        let config = ClientConfig { dial: Arc::new(dial), ..ClientConfig::new(servers) };
        HighwaterClient::with_config(config).expect("valid addresses")
    }

    /// Returns the leader of each partition, with its epoch.
    async fn leaders(&self) -> Vec<(Option<u64>, u64)> {
        let topic = self.client().admin().describe_topic("orders", false).await.expect("described");
        topic.partitions.iter().map(|partition| (partition.leader_node_id, partition.leader_epoch)).collect()
    }

    /// Returns the number of connections to the first node's ports.
    async fn connections(&self) -> usize {
        let (_, metrics) = self.first.node.http("/metrics").await;
        let counts = metrics.lines().filter_map(|line| line.strip_prefix("highwater_connections{"));
        let counts = counts.filter(|line| !line.contains("http"));
        counts.map(|line| line.rsplit(' ').next().expect("a value").parse::<usize>().expect("a number")).sum()
    }

    /// Opens this many connections to each port. They stay open until the returned list is dropped.
    async fn flood(&self, flood: Flood, strangers: usize) -> Vec<Box<dyn Send>> {
        let mut opening = JoinSet::new();
        for address in self.ports() {
            let is_grpc = address == self.first.node.node.grpc_address();
            let tls = self.first.tls(Client::Stranger, if is_grpc { b"h2" } else { b"kafka" });
            let message: Arc<[u8]> = unfinished_message(is_grpc).into();
            for _ in 0..strangers {
                let (tls, message) = (tls.clone(), Arc::clone(&message));
                opening.spawn(async move {
                    // The node may close the connection at any time.
                    let mut stream = TcpStream::connect(address).await.ok()?;
                    match flood {
                        Flood::Silence => {}
                        Flood::Handshakes => write(&mut stream, &[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3]).await,
                        Flood::Messages => {
                            let mut stream = tls.connect(stream, "127.0.0.1").await.ok()?;
                            write(&mut stream, &message).await;
                            return Some(Box::new(stream) as Box<dyn Send>);
                        }
                    }
                    Some(Box::new(stream) as Box<dyn Send>)
                });
            }
        }
        soon("the connections are open", opening.join_all()).await.into_iter().flatten().collect()
    }
}

async fn write(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) {
    // Ignore errors, because the node may close the connection at any time.
    let _ = stream.write_all(bytes).await;
    let _ = stream.flush().await;
}

/// Returns the beginning of the largest message that the node accepts from a stranger.
fn unfinished_message(is_grpc: bool) -> Vec<u8> {
    if !is_grpc {
        let mut message = 0x1_0000_u32.to_be_bytes().to_vec();
        message.resize(0x1_0000, 0);
        return message;
    }
    // The preface, empty settings, and headers that never end.
    let mut message = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0".to_vec();
    message.extend([0, 0x40, 0, 1, 0, 0, 0, 0, 1]);
    message.resize(message.len() + 0x4000, 0);
    for _ in 0..64 {
        message.extend([0, 0x40, 0, 9, 0, 0, 0, 0, 1]);
        message.resize(message.len() + 0x4000, 0);
    }
    message
}

/// Clients that logged in before the flood.
struct Work {
    tasks: JoinSet<()>,
    /// Longest time that a client waited for a response, in milliseconds.
    delay_max_ms: Arc<AtomicU64>,
    answers: Arc<AtomicU64>,
}

impl Work {
    async fn start(cluster: &Cluster) -> Self {
        let mut work = Self { tasks: JoinSet::new(), delay_max_ms: Arc::default(), answers: Arc::default() };
        let producer = cluster.client().producer(ProducerConfig::default()).expect("valid settings");
        let (delay, answers) = (Arc::clone(&work.delay_max_ms), Arc::clone(&work.answers));
        work.tasks.spawn(async move {
            loop {
                let since = Instant::now();
                send(&producer).await;
                note(&delay, &answers, since);
            }
        });
        let mut kafka = KafkaClient::connect_as(&cluster.first, ADMIN).await;
        let (delay, answers) = (Arc::clone(&work.delay_max_ms), Arc::clone(&work.answers));
        work.tasks.spawn(async move {
            loop {
                let since = Instant::now();
                let _: MetadataResponse = kafka.call(Api::Metadata, &MetadataRequest::default()).await;
                note(&delay, &answers, since);
                sleep(Duration::from_millis(5)).await;
            }
        });
        work.goes_on().await;
        work
    }

    /// Waits until the clients have received another 200 responses.
    async fn goes_on(&mut self) {
        let wanted = self.answers.load(Ordering::Relaxed) + 200;
        until("clients get answers", || self.answers.load(Ordering::Relaxed) >= wanted).await;
        assert!(self.tasks.try_join_next().is_none(), "a client has lost its connection");
    }

    fn take_delay_max(&self) -> Duration {
        Duration::from_millis(self.delay_max_ms.swap(0, Ordering::Relaxed))
    }
}

fn note(delay_max_ms: &AtomicU64, answers: &AtomicU64, since: Instant) {
    delay_max_ms.fetch_max(u64::try_from(since.elapsed().as_millis()).expect("short"), Ordering::Relaxed);
    answers.fetch_add(1, Ordering::Relaxed);
}

async fn send(producer: &Producer) {
    let sent = producer.send("orders", ProducerRecord::value("work")).await.expect("buffered");
    sent.wait().await.expect("acknowledged");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strangers_keep_no_client_from_its_work() {
    if passed_in_own_process(strangers_keep_no_client_from_its_work) {
        return;
    }
    let wanted = std::env::var(STRANGERS).map_or(STRANGERS_DEFAULT, |text| text.parse().expect("a number"));
    let strangers = strangers_possible(wanted);
    // There are twice as many strangers as connection slots.
    let cluster = Cluster::start(strangers / 2).await;
    let mut work = Work::start(&cluster).await;
    let idle = cluster.connections().await;
    let delay_max = DELAY_MAX.max(work.take_delay_max() * DELAY_RATIO_MAX);
    let floods_max = if wanted > STRANGERS_DEFAULT { 1 } else { FLOODS_MAX };
    for (flood, strangers) in [
        (Flood::Silence, strangers),
        (Flood::Handshakes, strangers),
        (Flood::Messages, strangers / MESSAGES_ONE_IN),
    ] {
        let mut floods = 0;
        let mut leaders = None;
        while leaders != Some(cluster.leaders().await) {
            assert!(floods < floods_max, "{flood:?}: leaders have changed from {leaders:?} {floods} times");
            floods += 1;
            leaders = Some(cluster.leaders().await);
            endure(&cluster, &mut work, flood, strangers, delay_max).await;
            eventually("the slots are free again", async || cluster.connections().await <= idle + 8).await;
        }
    }
}

/// Floods the cluster once, and checks that it serves all other clients and uses little memory.
#[allow(clippy::print_stdout, reason = "a test may print what it measures")]
async fn endure(cluster: &Cluster, work: &mut Work, flood: Flood, strangers: usize, delay_max: Duration) {
    work.take_delay_max();
    let before = memory("VmRSS");
    let began = Instant::now();
    let connections = cluster.flood(flood, strangers).await;
    work.goes_on().await;
    let grown = memory("VmRSS").saturating_sub(before);
    let known = cluster.client();
    let listed = soon("a new client gets in", known.admin().describe_topic("orders", false)).await;
    listed.expect("it is served");
    let mut known = soon("a new Kafka client gets in", KafkaClient::connect_as(&cluster.first, ADMIN)).await;
    let _: MetadataResponse =
        soon("it is served", known.call(Api::Metadata, &MetadataRequest::default())).await;
    let delay = work.take_delay_max();
    println!(
        "{flood:?}: {} connections after {:.1?}, {} KiB for each, a client waited up to {delay:?}",
        connections.len(),
        began.elapsed(),
        (grown >> 10) / connections.len().max(1),
    );
    assert!(delay < delay_max, "{flood:?}: a client waited for {delay:?}");
    let most = OTHER_BYTES_MAX + 2 * strangers * BYTES_PER_STRANGER_MAX;
    assert!(grown < most, "{flood:?}: {} MiB", grown >> 20);
}
