//! Tests `Subscribe` and other streams with generated stubs: missing credit, quiet streams, large records and moving
//! leaders. Tests in which time passes run on a simulated node.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_harness::soon;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::group_service_client::GroupServiceClient;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use highwater_proto::v1::subscribe_response::Message as Pushed;
use highwater_proto::{HEARTBEATS_KEY, v1};
use highwater_storage::disk::SimDisk;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Streaming};

use crate::support::clusters::leader;
use crate::support::simulated::{Simulated, live, seeded};
use crate::support::work_queues::Taker;
use crate::support::{TestNode, append, batch, once_led, produce, three_nodes, until_led};

const SECOND: Duration = Duration::from_secs(1);

/// Starts a node whose topic "orders" has two partitions, each with this many batches of 1000 records.
async fn simulated_orders(batches: u32) -> Simulated {
    let node = Simulated::start(&SimDisk::new(1), seeded(1)).await;
    let topic = v1::CreateTopicRequest { name: "orders".to_owned(), partitions: 2, ..Default::default() };
    AdminServiceClient::new(node.channel()).create_topic(topic).await.expect("created");
    let mut log = LogServiceClient::new(node.channel());
    for number in 0..2 * batches {
        let request = produce("orders", number % 2, batch(1000, 10).into_bytes());
        once_led(async || log.produce(request.clone()).await).await;
    }
    node
}

fn all_orders() -> v1::SubscribeStart {
    let format = v1::RecordFormat::Records.into();
    v1::SubscribeStart { topic: "orders".to_owned(), credit_bytes: 1 << 30, format, ..Default::default() }
}

/// A subscription that checks that no record is skipped or repeated.
struct Subscriber {
    responses: Streaming<v1::SubscribeResponse>,
    requests: Option<mpsc::UnboundedSender<v1::SubscribeRequest>>,
    /// Number of records, by partition.
    counts: [i64; 3],
    warnings: Vec<v1::StreamWarning>,
    errors: Vec<v1::ErrorDetail>,
}

impl Subscriber {
    async fn open(channel: Channel, start: v1::SubscribeStart) -> Self {
        let (requests, unsent) = mpsc::unbounded_channel();
        let message = Some(v1::subscribe_request::Message::Start(start));
        requests.send(v1::SubscribeRequest { message }).expect("open");
        let mut log = LogServiceClient::new(channel).max_decoding_message_size(usize::MAX);
        let responses = log.subscribe(UnboundedReceiverStream::new(unsent)).await.expect("open").into_inner();
        Self { responses, requests: Some(requests), counts: [0; 3], warnings: Vec::new(), errors: Vec::new() }
    }

    /// Returns false if the stream has ended with OK.
    async fn hear(&mut self) -> bool {
        let Some(response) = self.responses.message().await.expect("no failure") else { return false };
        match response.message.expect("always set") {
            Pushed::Push(push) => {
                let count = &mut self.counts[usize::try_from(push.partition).expect("small")];
                for record in push.data.expect("always set").records {
                    assert_eq!(record.offset, Some(*count));
                    *count += 1;
                }
                self.warnings.extend(push.warnings);
            }
            Pushed::Error(error) => self.errors.push(error),
        }
        true
    }

    async fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        soon(what, async {
            while !holds(self) {
                assert!(self.hear().await, "{what}: {:?}", self.errors);
            }
        })
        .await;
    }

    async fn half_close(&mut self) {
        drop(self.requests.take());
        soon("the stream ends", async { while self.hear().await {} }).await;
    }
}

#[test]
fn a_missing_credit_is_reported() {
    live(async {
        let node = simulated_orders(1).await;
        for credit_bytes in [0, 1] {
            let mut reader =
                Subscriber::open(node.channel(), v1::SubscribeStart { credit_bytes, ..all_orders() }).await;
            reader.until("it is warned", |reader| !reader.warnings.is_empty()).await;
            assert_eq!(reader.warnings[0].code, "NO_CREDIT");
        }
    });
}

fn with_heartbeats<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(HEARTBEATS_KEY, "true".parse().expect("text"));
    request
}

#[test]
fn quiet_streams_carry_heartbeats_but_empty_ones_only_on_request() {
    live(async {
        let node = simulated_orders(0).await;
        let (mut log, mut queues) =
            (LogServiceClient::new(node.channel()), QueueServiceClient::new(node.channel()));
        let mut groups = GroupServiceClient::new(node.channel());
        let queue = v1::CreateQueueRequest { name: "tasks".to_owned(), ..Default::default() };
        queues.create_queue(queue).await.expect("created");
        let mut taker = Taker::start(&mut queues, "tasks", 1).await;
        let mut reader = Subscriber::open(node.channel(), all_orders()).await;
        let no_batches = stream::pending::<v1::ProduceStreamRequest>;
        let mut plain = log.produce_stream(no_batches()).await.expect("open").into_inner();
        let mut acks = log.produce_stream(with_heartbeats(no_batches())).await.expect("open").into_inner();
        let no_commits = with_heartbeats(stream::pending::<v1::CommitStreamRequest>());
        let mut commits = groups.commit_stream(no_commits).await.expect("open").into_inner();
        let replies = queues.receive_replies(with_heartbeats(v1::ReceiveRepliesRequest::default())).await;
        let mut replies = replies.expect("open").into_inner();
        let began = Instant::now();
        for _ in 0..3 {
            assert!(taker.read().await && reader.hear().await);
            assert_eq!(acks.message().await.expect("open").expect("a heartbeat").result, None);
            assert_eq!(commits.message().await.expect("open").expect("a heartbeat").result, None);
            assert_eq!(replies.message().await.expect("open").expect("a heartbeat").reply, None);
        }
        assert!(began.elapsed() < 32 * SECOND);
        assert!(timeout(SECOND, plain.next()).await.is_err());
    });
}

/// Both partitions of "orders" get three records. The one at offset 1 of partition 0 has `bytes` bytes.
async fn node_with_large_record(bytes: usize) -> TestNode {
    let node = TestNode::start().await;
    node.create("orders", 2, &[("max.message.bytes", "8000000")]).await;
    let mut log = node.log().await;
    for (partition, size) in [(0, 1), (0, bytes), (0, 1), (1, 1), (1, 1), (1, 1)] {
        append(&mut log, "orders", partition, &vec![7; size]).await;
    }
    node
}

fn assert_names_large_record(warning: &v1::StreamWarning) {
    assert_eq!((warning.code.as_str(), warning.topic.as_str()), ("MESSAGE_TOO_LARGE", "orders"));
    assert_eq!((warning.partition, warning.offset, warning.next_offset), (Some(0), 1, 2));
    assert!(warning.size_bytes > 100_000);
}

#[tokio::test]
async fn a_record_above_the_stated_limit_is_named_and_stops_only_its_partition() {
    let (node, max_message_bytes) = (node_with_large_record(100_000).await, 50_000);
    let mut reader =
        Subscriber::open(node.connect().await, v1::SubscribeStart { max_message_bytes, ..all_orders() }).await;
    reader.half_close().await;
    assert_eq!((reader.counts, reader.errors[0].code.as_str()), ([1, 3, 0], "MESSAGE_TOO_LARGE"));
    assert_names_large_record(&reader.warnings[0]);
}

#[tokio::test]
async fn without_a_stated_limit_a_large_record_follows_a_warning_and_the_other_partitions() {
    let node = node_with_large_record(5 << 20).await;
    let mut reader =
        Subscriber::open(node.connect().await, v1::SubscribeStart { max_push_bytes: 1, ..all_orders() }).await;
    reader.until("the record comes", |reader| reader.counts[0] > 1).await;
    assert_eq!(reader.counts, [2, 3, 0]);
    assert_names_large_record(&reader.warnings[0]);
}

#[tokio::test]
async fn a_half_closed_subscription_ends_when_it_has_caught_up_or_used_its_credit() {
    let nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 3, 3, &[]).await;
    for partition in 0..3 {
        append(&mut nodes[0].log().await, "orders", partition, b"news").await;
    }
    for (credit_bytes, records) in [(1 << 20, 3), (1, 1), (0, 0)] {
        let mut reader =
            Subscriber::open(nodes[0].connect().await, v1::SubscribeStart { credit_bytes, ..all_orders() })
                .await;
        reader.half_close().await;
        assert_eq!((reader.counts.iter().sum::<i64>(), reader.errors.len()), (records, 0));
    }
}

#[tokio::test]
async fn a_subscription_follows_a_leader_that_moves_and_stops_unless_its_client_finds_leaders_itself() {
    let mut nodes = three_nodes().await;
    let topic_id = nodes[0].create_replicated("orders", 1, 3, &[]).await;
    let first = leader(&nodes, "orders", 0).await;
    nodes.sort_by_key(|node| node.node.id().0 != first);
    let mut log = nodes[0].log().await;
    let mut reader = Subscriber::open(nodes[0].connect().await, all_orders()).await;
    let (partitions, format) = (vec![v1::SubscribePartition::default()], v1::RecordFormat::Batches.into());
    let as_released =
        v1::SubscribeStart { topic_id, partitions, format, follows_leaders: Some(false), ..all_orders() };
    let mut rust_client = Subscriber::open(nodes[0].connect().await, as_released).await;
    assert!(soon("it starts", rust_client.hear()).await);
    append(&mut log, "orders", 0, b"first").await;
    reader.until("it reads", |reader| reader.counts[0] == 1).await;

    let to_node_id = nodes[2].node.id().0;
    let transfer = v1::TransferLeaderRequest { topic: "orders".to_owned(), to_node_id, ..Default::default() };
    nodes[0].admin().await.transfer_leader(transfer).await.expect("moved");
    append(&mut log, "orders", 0, b"moved").await;
    reader.until("it follows", |reader| reader.counts[0] == 2).await;
    rust_client.until("it is told", |reader| reader.errors.iter().any(|error| error.retriable)).await;

    let _directory = nodes.remove(2).stop().await;
    until_led(&nodes[0], "orders").await;
    append(&mut log, "orders", 0, b"stopped").await;
    reader.until("it follows again", |reader| reader.counts[0] == 3).await;
    assert!(reader.errors.is_empty(), "{:?}", reader.errors);
}
