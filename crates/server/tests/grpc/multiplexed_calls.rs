//! Tests the calls that share a stream: those of a client, and those that a node forwards.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_harness::{eventually, soon};
use highwater_proto::internal::v1::forward_service_client::ForwardServiceClient;
use highwater_proto::internal::v1::{ForwardRequest, ReadKeyRequest, forward_request, forward_response};
use highwater_proto::v1::multiplex_request::Call;
use highwater_proto::v1::multiplex_response::Outcome;
use highwater_proto::v1::multiplex_service_client::MultiplexServiceClient;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_proto::v1::{self, MultiplexRequest, MultiplexResponse};
use highwater_types::limits::MULTIPLEXED_CALLS_MAX;
use prost::Message as _;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use crate::support::secure_node::{ADMIN, Client, SecureNode};
use crate::support::simulated::Simulated;
use crate::support::simulated_cluster::SimulatedCluster;
use crate::support::{TestNode, code, describe, once_led, values};

const TOPIC: &str = "accounts";
const WAIT_MS: u32 = 60_000;

struct Stream {
    requests: mpsc::UnboundedSender<MultiplexRequest>,
    responses: Streaming<MultiplexResponse>,
}

impl Stream {
    async fn open(channel: Channel, authorization: Option<&str>) -> Self {
        let (requests, queued) = mpsc::unbounded_channel();
        let mut request = Request::new(UnboundedReceiverStream::new(queued));
        authorization.map(|login| request.metadata_mut().insert("authorization", login.parse().unwrap()));
        let responses = MultiplexServiceClient::new(channel).multiplex(request).await.unwrap().into_inner();
        Self { requests, responses }
    }

    fn send(&self, id: u64, call: Call) {
        self.requests.send(MultiplexRequest { id, call: Some(call) }).unwrap();
    }

    async fn receive(&mut self) -> Result<MultiplexResponse, Status> {
        Ok(soon("a response", self.responses.message()).await?.expect("the stream is open"))
    }

    /// Returns the id of the next response, and its error code or the number of its records.
    async fn answer(&mut self) -> (u64, Result<usize, String>) {
        let response = self.receive().await.unwrap();
        let result = match response.outcome.unwrap() {
            Outcome::Read(page) => Ok(page.records.len()),
            Outcome::Write(written) => Ok(written.offsets.len()),
            Outcome::Put(_) => Ok(0),
            Outcome::Error(error) => Err(error.code),
        };
        (response.id, result)
    }
}

fn write(topic: &str, key: &str, value: String) -> v1::WriteRequest {
    let record =
        v1::NewRecord { key: Some(key.to_owned().into()), value: Some(value.into()), ..Default::default() };
    v1::WriteRequest { topic: topic.to_owned(), records: vec![record], ..Default::default() }
}

fn create(key: &str) -> Call {
    Call::Write(v1::WriteRequest {
        expected_offset: Some(0),
        per_key: true,
        ..write(TOPIC, key, "opened".into())
    })
}

fn put(queue: &str, token: u64) -> Call {
    let messages = vec![v1::NewQueueMessage { body: "job".into(), ..Default::default() }];
    Call::Put(v1::PutMessagesRequest { queue: queue.to_owned(), messages, token, ..Default::default() })
}

fn read(key: &str, wait_ms: u32) -> v1::ReadRequest {
    let partition_of_key = Some(key.to_owned().into());
    v1::ReadRequest { topic: TOPIC.to_owned(), partition_of_key, only_key: true, wait_ms, ..Default::default() }
}

fn keyed_topic(replication_factor: u32) -> v1::CreateTopicRequest {
    let configs = [("keyed".to_owned(), "true".to_owned())].into();
    v1::CreateTopicRequest {
        name: TOPIC.to_owned(),
        partitions: 1,
        replication_factor,
        configs,
        ..Default::default()
    }
}

async fn node_and_stream() -> (TestNode, Stream) {
    let node = TestNode::start().await;
    node.admin().await.create_topic(keyed_topic(1)).await.unwrap();
    let stream = Stream::open(node.connect().await, None).await;
    (node, stream)
}

#[tokio::test]
async fn calls_overtake_one_that_waits_and_an_error_ends_only_its_own_call() {
    let (_node, mut stream) = node_and_stream().await;
    stream.send(1, Call::Read(read("ada", WAIT_MS)));
    stream.send(2, create("bob"));
    assert_eq!(stream.answer().await, (2, Ok(1)));
    stream.send(2, create("bob"));
    let refused = stream.receive().await.unwrap();
    assert_eq!(Code::from(refused.status_code), Code::Aborted);
    assert!(matches!(refused.outcome, Some(Outcome::Error(error)) if error.code == "OFFSET_MISMATCH"));
    stream.requests.send(MultiplexRequest { id: 3, call: None }).unwrap();
    assert_eq!(stream.answer().await.0, 3);

    stream.send(4, create("ada"));
    // This closes the client's side.
    stream.requests = mpsc::unbounded_channel().0;
    let last = BTreeSet::from([stream.answer().await, stream.answer().await]);
    assert_eq!(last, [(1, Ok(1)), (4, Ok(1))].into());
    assert_eq!(stream.responses.message().await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn cancelled_calls_free_their_places_and_too_many_others_make_the_next_one_wait() {
    let node = Simulated::with_running_clock(|config| config).await;
    node.admin().create_topic(keyed_topic(1)).await.unwrap();
    let (mut stream, places) = (Stream::open(node.channel(), None).await, MULTIPLEXED_CALLS_MAX as u64);
    for id in 1..=2 * places {
        stream.send(id, Call::Read(read("ada", WAIT_MS)));
        stream.send(id, Call::Cancel(true));
    }
    stream.send(0, create("bob"));
    assert_eq!(stream.answer().await, (0, Ok(1)));

    let began = Instant::now();
    (0..=places).for_each(|id| stream.send(1000 + id, Call::Read(read("ada", 3000))));
    stream.send(0, create("eve"));
    while stream.answer().await != (0, Ok(1)) {}
    assert!(began.elapsed() >= Duration::from_secs(3));
}

#[tokio::test]
async fn a_repeated_put_is_stored_once_and_a_refused_one_has_the_error_of_its_service() {
    let (node, mut stream) = node_and_stream().await;
    let (mut queues, name) = (QueueServiceClient::new(node.connect().await), || "jobs".to_owned());
    let create = v1::CreateQueueRequest { name: name(), max_messages: Some(1), ..Default::default() };
    queues.create_queue(create).await.unwrap();
    let begin = v1::InitQueueWriterRequest { queue: name(), ..Default::default() };
    let token = queues.init_queue_writer(begin).await.unwrap().into_inner().token;
    for id in [1, 2] {
        stream.send(id, put("jobs", token));
        let expected = v1::PutMessagesResponse { token: Some(token + 1), leader: Some(1) };
        assert_eq!(stream.receive().await.unwrap().outcome, Some(Outcome::Put(expected)));
    }
    let described = queues.describe_queue(v1::DescribeQueueRequest { name: name(), ..Default::default() });
    assert_eq!(described.await.unwrap().into_inner().queue.unwrap().waiting, 1);
    stream.send(3, put("missing", token + 1));
    assert_eq!(stream.answer().await, (3, Err("UNKNOWN_QUEUE".to_owned())));
    stream.send(4, put("jobs", token + 1));
    assert_eq!(stream.answer().await, (4, Err("THROTTLED".to_owned())));
}

#[tokio::test]
async fn a_request_whose_cancel_is_false_cancels_nothing() {
    let (_node, mut stream) = node_and_stream().await;
    stream.send(7, Call::Read(read("ada", 2000)));
    stream.send(7, Call::Cancel(false));
    assert_eq!(stream.answer().await, (7, Ok(0)));
}

#[tokio::test]
async fn the_id_of_an_unanswered_call_ends_the_stream_after_that_call() {
    let (node, mut stream) = node_and_stream().await;
    stream.send(7, Call::Read(read("ada", 2000)));
    stream.send(7, create("bob"));
    assert_eq!(stream.answer().await, (7, Ok(0)));
    assert_eq!(code(&stream.receive().await.unwrap_err()), "INVALID_REQUEST");
    assert!(values(&mut node.log().await, TOPIC, 0, 0).await.is_empty());
}

#[tokio::test]
async fn a_node_that_stops_answers_the_waiting_calls_and_ends_the_stream() {
    let (node, mut stream) = node_and_stream().await;
    stream.send(1, Call::Read(read("ada", WAIT_MS)));
    stream.send(2, create("bob"));
    assert_eq!(stream.answer().await, (2, Ok(1)));
    let ends = async {
        assert_eq!(stream.answer().await, (1, Err("UNAVAILABLE".to_owned())));
        assert_eq!(code(&stream.receive().await.unwrap_err()), "UNAVAILABLE");
    };
    tokio::join!(node.stop(), ends);
}

#[tokio::test]
async fn a_response_stays_within_the_clients_limit() {
    let (_node, mut stream) = node_and_stream().await;
    for length in 0..200 {
        stream.send(0, Call::Write(write(TOPIC, "ada", "x".repeat(length % 3))));
        assert_eq!(stream.answer().await, (0, Ok(1)));
    }
    stream.send(u64::MAX, Call::Read(v1::ReadRequest { max_message_bytes: 4096, ..read("ada", 0) }));
    let response = stream.receive().await.unwrap();
    assert!(response.encoded_len() <= 4096);
    assert!(
        matches!(response.outcome, Some(Outcome::Read(page)) if !page.is_at_end && !page.records.is_empty())
    );
}

#[tokio::test]
async fn each_call_needs_its_right_and_a_new_password_ends_the_stream() {
    let node = SecureNode::start(&[]).await;
    v1::admin_service_client::AdminServiceClient::new(node.channel(ADMIN).await)
        .create_topic(keyed_topic(1))
        .await
        .unwrap();
    node.set_password("clerk", "s3cret").await;
    node.allow("clerk", v1::AccessOperation::Read, v1::ResourceKind::Topic, TOPIC).await;
    let mut stream = Stream::open(node.channel(Client::Stranger).await, Some("Basic Y2xlcms6czNjcmV0")).await;
    stream.send(1, create("ada"));
    assert_eq!(stream.answer().await, (1, Err("ACCESS_DENIED".to_owned())));
    stream.send(2, Call::Read(read("ada", 0)));
    assert_eq!(stream.answer().await, (2, Ok(0)));
    stream.send(4, put("jobs", 0));
    assert_eq!(stream.answer().await, (4, Err("ACCESS_DENIED".to_owned())));

    node.set_password("clerk", "another").await;
    stream.send(3, Call::Read(read("ada", 0)));
    assert_eq!(stream.answer().await, (3, Err("UNAVAILABLE".to_owned())));
    assert_eq!(code(&stream.receive().await.unwrap_err()), "UNAVAILABLE");
}

#[tokio::test]
async fn only_nodes_forward_and_the_leader_checks_the_client_of_each_call() {
    let node = SecureNode::start(&["clerk"]).await;
    let as_user = |user: &'static str| {
        let headers = vec![v1::Header { key: "highwater-caller".to_owned(), value: Some(user.into()) }];
        let read = ReadKeyRequest { topic: TOPIC.to_owned(), ..Default::default() };
        tokio_stream::once(ForwardRequest { id: 1, headers, call: Some(forward_request::Call::ReadKey(read)) })
    };
    for client in [ADMIN, Client::Node] {
        let refused = ForwardServiceClient::new(node.channel(client).await).forward(as_user("admin")).await;
        assert_eq!(code(&refused.unwrap_err()), "ACCESS_DENIED");
    }
    let mut member = ForwardServiceClient::new(node.channel_of_node(Client::Node).await);
    for (user, expected) in [("clerk", "ACCESS_DENIED"), ("admin", "UNKNOWN_TOPIC_OR_PARTITION")] {
        let response = member.forward(as_user(user)).await.unwrap().into_inner().message().await.unwrap();
        let Some(forward_response::Outcome::Error(error)) = response.unwrap().outcome else {
            panic!("it has failed")
        };
        assert_eq!(error.code, expected);
    }
}

/// Returns the leader of the keyed topic and the other nodes. The first of them has a stream to the leader.
async fn with_stream_to_leader(mut nodes: Vec<Simulated>) -> (Simulated, Vec<Simulated>) {
    nodes[0].admin().create_topic(keyed_topic(3)).await.unwrap();
    once_led(async || RecordServiceClient::new(nodes[0].channel()).read(read("ada", 0)).await).await;
    let leader = describe(&nodes[0], TOPIC).await.partitions[0].leader_node_id.expect("it has served");
    let leader = nodes.remove(leader as usize - 1);
    let mut client = RecordServiceClient::new(nodes[0].channel());
    eventually("the stream is open", async || {
        once_led(async || client.read(read("ada", 0)).await).await;
        leader.http("/metrics").await.1.contains(r#"in_progress{service="ForwardService",method="Forward"} 1"#)
    })
    .await;
    (leader, nodes)
}

#[tokio::test(start_paused = true)]
async fn forwarded_writes_that_fill_the_stream_hold_up_no_read() {
    let (cluster, nodes) = SimulatedCluster::start().await;
    let (_leader, others) = with_stream_to_leader(nodes).await;
    cluster.disks.iter().for_each(|disk| disk.set_sync_delay(400..401));
    let (channels, written) = ([(); 3].map(|()| others[0].channel()), Cell::new(0));
    let writes = (0..2 * MULTIPLEXED_CALLS_MAX).map(async |number| {
        let mut client = RecordServiceClient::new(channels[number % 2].clone());
        client.write(write(TOPIC, "bob", number.to_string())).await.unwrap();
        written.set(written.get() + 1);
    });
    let reads = async {
        // Simulated time passes only when all writes wait for the disks.
        sleep(Duration::from_millis(50)).await;
        RecordServiceClient::new(channels[2].clone()).read(read("ada", 0)).await.unwrap();
        assert_eq!(written.get(), 0);
    };
    tokio::join!(join_all(writes), reads);
}

#[tokio::test(start_paused = true)]
async fn forwarded_writes_without_tokens_are_stored_at_most_once_when_their_leader_stops_or_dies() {
    for dies in [false, true] {
        let (cluster, nodes) = SimulatedCluster::start().await;
        let (leader, others) = with_stream_to_leader(nodes).await;
        cluster.disks.iter().for_each(|disk| disk.set_sync_delay(20..21));
        let client = RecordServiceClient::new(others[0].channel());
        let writes = (0..300).map(async |number| {
            sleep(Duration::from_millis(3 * number)).await;
            let written = client.clone().write(write(TOPIC, "ada", number.to_string())).await;
            (number.to_string().into_bytes(), written.map_err(|status| code(&status)))
        });
        let ends = async {
            sleep(Duration::from_millis(300)).await;
            let disk = cluster.disk(leader.node.id().0 as u8);
            if dies { leader.kill(disk).await } else { leader.stop().await }
        };
        let (outcomes, ()) = tokio::join!(join_all(writes), ends);
        let stored = values(&mut others[1].log(), TOPIC, 0, 0).await;
        for (value, outcome) in outcomes {
            let copies = stored.iter().filter(|other| **other == value).count();
            match outcome {
                Ok(_) => assert_eq!(copies, 1),
                Err(code) => assert!(code == "TIMEOUT" && copies <= 1, "{code} with {copies} copies"),
            }
        }
    }
}

#[tokio::test]
async fn waiting_calls_on_many_streams_stay_within_the_nodes_memory() {
    let data = tempfile::tempdir().unwrap();
    let node = TestNode::start_in(data, |config| highwater_server::NodeConfig {
        memory_bytes_max: Some(1 << 30),
        ..config
    })
    .await;
    node.admin().await.create_topic(keyed_topic(1)).await.unwrap();
    let (key, mut streams) = ("k".repeat(16_000), Vec::new());
    // Each stream holds 1 MB, and the pool has 16 MiB.
    let refusal = loop {
        assert!(streams.len() < 17, "the node holds all calls");
        let mut stream = Stream::open(node.connect().await, None).await;
        (0..60).for_each(|id| stream.send(id, Call::Read(read(&key, WAIT_MS))));
        stream.send(60, Call::Read(read("ada", 0)));
        let answer = stream.answer().await.1;
        streams.push(stream);
        if let Err(code) = answer {
            break code;
        }
    };
    assert_eq!(refusal, "UNAVAILABLE");
    let mut other = Stream::open(node.connect().await, None).await;
    other.send(1, create("bob"));
    assert_eq!(other.answer().await, (1, Ok(1)));
}
