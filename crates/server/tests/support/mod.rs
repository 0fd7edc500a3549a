//! In-process nodes with temporary directories, and gRPC clients for them.

pub(crate) mod amqp_client;
pub(crate) mod broker_on_store;
pub(crate) mod captured_log;
pub(crate) mod clusters;
pub(crate) mod gated_disk;
pub(crate) mod identity_provider;
pub(crate) mod kafka_client;
mod memory_network;
pub(crate) mod own_process;
pub(crate) mod peer_link;
pub(crate) mod promql;
pub(crate) mod secure_node;
pub(crate) mod share_member;
pub(crate) mod simulated;
pub(crate) mod simulated_cluster;
pub(crate) mod stragglers;
pub(crate) mod work_queues;

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_harness::{HttpRequest, PATIENCE, eventually, eventually_some, soon, start_in_process};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_records::{Batch, BatchBuilder};
use highwater_server::{Node, NodeConfig, NodeData, NodeEnvironment, StartError};
use highwater_types::{Clock as _, NodeId, ProducerEpoch, ProducerId, Sequence, SystemClock, TimestampMs};
use tempfile::TempDir;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use self::gated_disk::{Gate, GatedDisk};

/// A running node and its directory.
pub(crate) struct TestNode {
    pub(crate) node: Node,
    pub(crate) directory: TempDir,
}

/// A node with real or with simulated ports.
pub(crate) trait AnyNode {
    /// Opens a new gRPC connection.
    async fn grpc(&self) -> Channel;
}

impl AnyNode for TestNode {
    async fn grpc(&self) -> Channel {
        self.connect().await
    }
}

/// Starts three nodes. The first one bootstraps the cluster, and the others join it. On return, any one of them
/// may fail.
pub(crate) async fn three_nodes() -> Vec<TestNode> {
    three_nodes_with(|config| config).await
}

/// Like [`three_nodes`], with a change to each node's configuration.
pub(crate) async fn three_nodes_with(change: fn(NodeConfig) -> NodeConfig) -> Vec<TestNode> {
    let mut nodes: Vec<TestNode> = Vec::new();
    for id in 1..=3 {
        let seeds = nodes.first().map(|first| first.node.grpc_address().to_string()).into_iter().collect();
        let directory = tempfile::tempdir().expect("a temporary directory");
        nodes.push(
            TestNode::start_in(directory, |config| change(NodeConfig { node: NodeId(id), seeds, ..config }))
                .await,
        );
    }
    until_healthy(&nodes[0], 3).await;
    nodes
}

/// Shortens the maintenance interval, so that tests do not wait long for maintenance.
pub(crate) fn busy_upkeep(config: NodeConfig) -> NodeConfig {
    NodeConfig { maintenance_interval: Duration::from_millis(20), ..config }
}

/// Adds a Kafka listener to a node's configuration.
pub(crate) fn with_kafka(config: NodeConfig) -> NodeConfig {
    NodeConfig { kafka: Some(SocketAddr::from(([127, 0, 0, 1], 0))), ..config }
}

impl TestNode {
    /// Starts a node with an empty directory.
    pub(crate) async fn start() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        Self::start_in(directory, |config| config).await
    }

    /// Starts a node that joins the cluster of the node at `seed`.
    pub(crate) async fn join(id: u64, seed: &str) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let seeds = vec![seed.to_owned()];
        Self::start_in(directory, |config| NodeConfig { node: NodeId(id), seeds, ..config }).await
    }

    /// Starts a node in this directory with a modified configuration.
    pub(crate) async fn start_in(directory: TempDir, change: impl FnOnce(NodeConfig) -> NodeConfig) -> Self {
        let config = change(NodeConfig::local(directory.path().join("data")).on_free_ports());
        let start = async {
            loop {
                match Node::start(config.clone()).await {
                    // A restarted node keeps its port, which another process may have borrowed for a connection.
                    Err(StartError::PortInUse { .. }) => tokio::time::sleep(Duration::from_millis(100)).await,
                    started => return started,
                }
            }
        };
        Self { node: start_in_process(start).await, directory }
    }

    /// Starts a node with an empty directory. `change` modifies its configuration, and `replace` its
    /// environment.
    pub(crate) async fn start_on(
        change: impl FnOnce(NodeConfig) -> NodeConfig,
        replace: impl AsyncFnOnce(NodeEnvironment) -> NodeEnvironment,
    ) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let config = change(NodeConfig::local(directory.path().join("data")).on_free_ports());
        let parts = NodeEnvironment::machine(&config).await.expect("there are free ports");
        let node = start_in_process(Node::start_with(config, replace(parts).await)).await;
        Self { node, directory }
    }

    /// Starts a node with frequent maintenance on a disk that the test can block. `gated` gets the node's directory.
    pub(crate) async fn start_gated(
        id: u64,
        seeds: Vec<String>,
        gated: impl FnOnce(&Path) -> (GatedDisk, Arc<Gate>),
    ) -> (Self, Arc<Gate>) {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let (disk, gate) = gated(directory.path());
        let config = NodeConfig::local(directory.path().join("data")).on_free_ports();
        let config = busy_upkeep(NodeConfig { node: NodeId(id), seeds, ..config });
        let parts = NodeEnvironment::machine(&config).await.expect("there are free ports");
        let parts = NodeEnvironment { data: NodeData::Disk(Arc::new(disk)), ..parts };
        let node = start_in_process(Node::start_with(config, parts)).await;
        (Self { node, directory }, gate)
    }

    /// Restarts the node with the same data.
    pub(crate) async fn restart(self) -> Self {
        let Self { node, directory } = self;
        node.shutdown().await.expect("a clean shutdown");
        Self::start_in(directory, |config| config).await
    }

    /// Stops the node and returns its directory.
    pub(crate) async fn stop(self) -> TempDir {
        let Self { node, directory } = self;
        node.shutdown().await.expect("a clean shutdown");
        directory
    }

    /// Returns a copy of the node's directory. Its files are in the same state as if the node had been killed
    /// now.
    pub(crate) fn wreck(&self) -> TempDir {
        let copy = tempfile::tempdir().expect("a temporary directory");
        copy_directory(self.directory.path(), copy.path());
        copy
    }

    /// Returns the directory of a partition's segments.
    pub(crate) fn partition_directory(&self, topic_id: &str, partition: u32) -> PathBuf {
        partition_directory(&self.directory, topic_id, partition)
    }

    /// Sends a GET request to the HTTP listener. Returns the status and the body.
    pub(crate) async fn http(&self, path: &str) -> (u16, String) {
        http_get(self.node.http_address(), path).await
    }

    /// Sends a POST request to the HTTP listener. Returns the status and the body.
    pub(crate) async fn http_post(&self, path: &str, body: &str) -> (u16, String) {
        let sent = HttpRequest::post(path, body).send(self.node.http_address());
        let response = sent.await.expect("the node responds");
        (response.status, response.body)
    }

    /// Opens a new connection.
    pub(crate) async fn connect(&self) -> Channel {
        connect_to(self.node.grpc_address()).await
    }

    /// Opens a connection for calls between nodes.
    pub(crate) async fn connect_as_node(&self) -> Channel {
        connect_to(self.node.peer_address()).await
    }

    pub(crate) async fn log(&self) -> LogServiceClient<Channel> {
        LogServiceClient::new(self.connect().await)
            .max_decoding_message_size(usize::MAX)
            .max_encoding_message_size(usize::MAX)
    }

    pub(crate) async fn admin(&self) -> AdminServiceClient<Channel> {
        AdminServiceClient::new(self.connect().await)
    }

    /// Creates a topic with the given configuration and returns its id.
    pub(crate) async fn create(&self, name: &str, partitions: u32, configs: &[(&str, &str)]) -> String {
        self.create_replicated(name, partitions, 0, configs).await
    }

    /// Creates a topic with the given replication factor. 0 means the node's default.
    pub(crate) async fn create_replicated(
        &self,
        name: &str,
        partitions: u32,
        replication_factor: u32,
        configs: &[(&str, &str)],
    ) -> String {
        let configs = configs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let request = v1::CreateTopicRequest {
            name: name.to_owned(),
            partitions,
            replication_factor,
            configs,
            ..v1::CreateTopicRequest::default()
        };
        let created = self.admin().await.create_topic(request).await.expect("created");
        created.into_inner().topic_id
    }
}

async fn connect_to(address: SocketAddr) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
    endpoint.connect().await.expect("the node listens")
}

/// Returns the directory of a partition's segments within a node's directory.
pub(crate) fn partition_directory(directory: &TempDir, topic_id: &str, partition: u32) -> PathBuf {
    directory.path().join("data/topics").join(topic_id).join(partition.to_string())
}

/// Returns the log files of the segments in a directory, in order. Returns an empty list if the directory
/// does not exist.
pub(crate) fn log_files(directory: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(directory) else { return Vec::new() };
    let paths = entries.map(|entry| entry.expect("readable").path());
    let mut logs: Vec<_> = paths.filter(|path| path.extension().is_some_and(|ext| ext == "log")).collect();
    logs.sort();
    logs
}

/// Returns the contents of all files below a directory, except the lock file, which contains the process id.
pub(crate) fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory).expect("readable") {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            files.extend(contents(&path));
        } else if path.file_name().is_some_and(|name| name != "lock") {
            files.insert(path.clone(), fs::read(&path).expect("readable"));
        }
    }
    files
}

pub(crate) fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("created");
    for entry in fs::read_dir(from).expect("readable") {
        let path = entry.expect("readable").path();
        let copy = to.join(path.file_name().expect("a name"));
        if path.is_dir() {
            copy_directory(&path, &copy);
        } else {
            fs::copy(&path, &copy).expect("copied");
        }
    }
}

/// Sends a GET request. Returns the status and the body.
pub(crate) async fn http_get(address: SocketAddr, path: &str) -> (u16, String) {
    let response = HttpRequest::get(path).send(address).await.expect("the node responds");
    (response.status, response.body)
}

/// Appends a batch with one record and returns its offset.
pub(crate) async fn append(
    log: &mut LogServiceClient<Channel>,
    topic: &str,
    partition: u32,
    value: &[u8],
) -> i64 {
    append_at(log, topic, partition, value, SystemClock.now()).await
}

/// Appends a batch with one record and the given timestamp.
pub(crate) async fn append_at(
    log: &mut LogServiceClient<Channel>,
    topic: &str,
    partition: u32,
    value: &[u8],
    time: TimestampMs,
) -> i64 {
    let mut builder = BatchBuilder::new();
    builder.append(None, Some(value), &[], time).expect("fits");
    let request = produce(topic, partition, builder.build().expect("not empty").into_bytes());
    once_led(async || log.produce(request.clone()).await).await.base_offset
}

/// Repeats a call until the partition or group that it concerns has a leader. On a busy machine, a leader can be
/// replaced at any time, and clients are expected to retry. Other errors fail the test.
pub(crate) async fn once_led<T>(mut call: impl AsyncFnMut() -> Result<tonic::Response<T>, Status>) -> T {
    soon("a leader answers", async {
        loop {
            match call().await {
                Ok(answer) => return answer.into_inner(),
                Err(status) => assert!(is_leaderless(&status) || has_dead_leader(&status), "{status:?}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await
}

/// Until its own election, a partition still names a leader that has stopped. Each one has its election at another time.
fn has_dead_leader(status: &Status) -> bool {
    code(status) == "UNAVAILABLE" && status.message().ends_with("; nothing was sent")
}

/// A node also says this for a moment after another node has created the topic.
const UNKNOWN_TOPIC: &str = "UNKNOWN_TOPIC_OR_PARTITION";

/// The errors of a change of leader. The last one comes from a new leader that does not know the high watermark yet.
const LEADERLESS: [&str; 3] = ["NOT_LEADER", "LEADER_NOT_AVAILABLE", "OFFSET_NOT_AVAILABLE"];

/// Returns whether a call failed because the partition or group has no leader at the moment.
pub(crate) fn is_leaderless(status: &Status) -> bool {
    LEADERLESS.contains(&code(status).as_str())
}

/// Returns the log start offset and the high watermark of a partition. Waits while the partition changes its leader,
/// which a healthy cluster does too: a node that has returned gets its partitions back.
pub(crate) async fn bounds(
    log: &mut LogServiceClient<Channel>,
    topic: &str,
    partition: u32,
) -> Result<(i64, i64), String> {
    soon("a leader answers", async {
        loop {
            match ask_for_bounds(log, topic, partition).await {
                Err(code) if LEADERLESS.contains(&code.as_str()) => {}
                answer => return answer,
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await
}

async fn ask_for_bounds(
    log: &mut LogServiceClient<Channel>,
    topic: &str,
    partition: u32,
) -> Result<(i64, i64), String> {
    let query = |place: v1::OffsetPlace| v1::OffsetQuery {
        partition,
        query: Some(v1::offset_query::Query::Place(place.into())),
    };
    let request = v1::ListOffsetsRequest {
        topic: topic.to_owned(),
        queries: vec![query(v1::OffsetPlace::Earliest), query(v1::OffsetPlace::Latest)],
        ..Default::default()
    };
    let answer =
        eventually_some("the node knows the topic", async || match log.list_offsets(request.clone()).await {
            Err(status) if code(&status) == UNKNOWN_TOPIC => None,
            answer => Some(answer.expect("answered").into_inner()),
        })
        .await;
    let found = answer.results.into_iter().map(|result| match result.result.expect("always set") {
        v1::offset_result::Result::Found(found) => Ok(found.offset.expect("a bound")),
        v1::offset_result::Result::Error(error) => Err(error.code),
    });
    let found = found.collect::<Result<Vec<_>, _>>()?;
    Ok((found[0], found[1]))
}

/// Returns the values of all records, starting at `offset`. Waits while the partition elects a leader.
pub(crate) async fn values(
    log: &mut LogServiceClient<Channel>,
    topic: &str,
    partition: u32,
    mut offset: i64,
) -> Vec<Vec<u8>> {
    let (mut values, began) = (Vec::new(), tokio::time::Instant::now());
    loop {
        let request =
            v1::FetchRequest { format: v1::RecordFormat::Records.into(), ..fetch(topic, partition, offset) };
        let answer = log.fetch(request).await.expect("answered").into_inner();
        let data = match data(answer.results.into_iter().next().expect("one")) {
            Err(code) if LEADERLESS.contains(&code.as_str()) && began.elapsed() < PATIENCE => {
                tokio::time::sleep(Duration::from_millis(20)).await;
                continue;
            }
            read => read.expect("records"),
        };
        if data.records.is_empty() {
            return values;
        }
        offset = data.next_offset;
        values.extend(data.records.into_iter().map(|record| record.value.unwrap_or_default().to_vec()));
    }
}

/// Returns the description of a topic, including offsets. Waits until the node knows the topic.
pub(crate) async fn describe(node: &impl AnyNode, topic: &str) -> v1::TopicDescription {
    let request = v1::DescribeTopicsRequest {
        names: vec![topic.to_owned()],
        include_offsets: true,
        ..Default::default()
    };
    let mut admin = AdminServiceClient::new(node.grpc().await);
    eventually_some("the node knows the topic", async || {
        let answer = admin.describe_topics(request.clone()).await.expect("answered").into_inner();
        match answer.results.into_iter().next().and_then(|result| result.result).expect("one") {
            v1::describe_topics_result::Result::Topic(topic) => Some(topic),
            v1::describe_topics_result::Result::Error(error) if error.code == UNKNOWN_TOPIC => None,
            v1::describe_topics_result::Result::Error(error) => panic!("{error:?}"),
        }
    })
    .await
}

/// Builds a batch of `records` records, each with a value of `value_bytes` bytes.
pub(crate) fn batch(records: usize, value_bytes: usize) -> Batch {
    let mut builder = BatchBuilder::new();
    for number in 0..records {
        let value = vec![u8::try_from(number % 251).expect("below 251"); value_bytes];
        builder.append(None, Some(&value), &[], TimestampMs::NONE).expect("fits");
    }
    builder.build().expect("not empty")
}

/// Builds a batch as sent by an idempotent producer.
pub(crate) fn idempotent(id: i64, sequence: i32, records: usize) -> Batch {
    let mut builder = BatchBuilder::new().producer(ProducerId(id), ProducerEpoch(0), Sequence(sequence));
    for number in 0..records {
        let value = format!("{}", usize::try_from(sequence).expect("from 0") + number);
        builder.append(None, Some(value.as_bytes()), &[], TimestampMs::NONE).expect("fits");
    }
    builder.build().expect("not empty")
}

/// Builds a produce request with the given batch.
pub(crate) fn produce(topic: &str, partition: u32, batch: impl Into<Bytes>) -> v1::ProduceRequest {
    v1::ProduceRequest {
        topic: topic.to_owned(),
        partition,
        data: Some(v1::produce_request::Data::Batch(batch.into())),
        ..v1::ProduceRequest::default()
    }
}

/// Builds a fetch request for one partition.
pub(crate) fn fetch(topic: &str, partition: u32, offset: i64) -> v1::FetchRequest {
    v1::FetchRequest { partitions: vec![at(topic, partition, offset)], ..Default::default() }
}

pub(crate) fn at(topic: &str, partition: u32, offset: i64) -> v1::FetchPartition {
    v1::FetchPartition { topic: topic.to_owned(), partition, offset, ..Default::default() }
}

/// Returns the records in a result, or its error code.
pub(crate) fn data(result: v1::FetchResult) -> Result<v1::RecordData, String> {
    match result.result.expect("a result says how it went") {
        v1::fetch_result::Result::Data(data) => Ok(data),
        v1::fetch_result::Result::Error(error) => Err(error.code),
    }
}

/// Returns the error code of a failed call.
pub(crate) fn code(status: &Status) -> String {
    v1::ErrorDetail::from_status(status).unwrap_or_else(|| panic!("{status:?} has no detail of ours")).code
}

/// Waits until the topic's first partition has a leader that responds to requests through `node`.
pub(crate) async fn until_led(node: &TestNode, topic: &str) {
    let mut log = node.log().await;
    eventually("the partition is led", async || bounds(&mut log, topic, 0).await.is_ok()).await;
}

/// Waits until a node reports a healthy cluster with the given number of metadata voters.
pub(crate) async fn until_healthy(node: &TestNode, metadata_voters: usize) {
    until_healthy_at(node.admin().await, metadata_voters).await;
}

/// Like [`until_healthy`], for the node at the other end of a client.
pub(crate) async fn until_healthy_at(mut admin: AdminServiceClient<Channel>, metadata_voters: usize) {
    eventually("the cluster is healthy", async || {
        let status = admin.get_cluster_status(v1::GetClusterStatusRequest::default()).await;
        let status = status.map(tonic::Response::into_inner);
        status.is_ok_and(|now| now.is_healthy && now.metadata_voter_ids.len() == metadata_voters)
    })
    .await;
}

/// Waits until `/readyz` says that a node is ready.
pub(crate) async fn until_ready(node: &TestNode) {
    eventually("the node is ready", async || node.http("/readyz").await.0 == 200).await;
}

/// Damages the header of the last commit batch in this part of a journal. That damage belongs to no single replica.
pub(crate) fn damage_commit_header(journal: &mut [u8]) {
    let header = journal.windows(4).rposition(|window| window == b"HWGR").expect("a commit batch");
    journal[header] = 0;
}
