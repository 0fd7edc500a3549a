//! Calls and a consumer of the gRPC API's queues.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use highwater_amqp_wire::Value;
use highwater_harness::{eventually_some, soon};
use highwater_proto::v1;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use highwater_proto::v1::take_messages_request::Message as Wanted;
use highwater_proto::v1::take_messages_response::Message as Answer;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::support::{TestNode, code};

pub(crate) type Queues = QueueServiceClient<Channel>;

pub(crate) async fn queues(node: &TestNode) -> Queues {
    QueueServiceClient::new(node.connect().await)
}

pub(crate) async fn create(
    queues: &mut Queues,
    name: &str,
    dead_letter_queue: &str,
) -> v1::CreateQueueResponse {
    let (name, dead_letter_queue) = (name.to_owned(), dead_letter_queue.to_owned());
    let request = v1::CreateQueueRequest { name, dead_letter_queue, ..Default::default() };
    soon("the queue exists", queues.create_queue(request)).await.expect("created").into_inner()
}

/// Returns the arguments of a queue that keeps its dead letters until the queue `target` exists.
pub(crate) fn at_least_once(target: &str) -> impl Iterator<Item = (&str, Value<'_>)> {
    let arguments = [
        ("x-queue-type", "quorum"),
        ("x-overflow", "reject-publish"),
        ("x-dead-letter-strategy", "at-least-once"),
        ("x-dead-letter-exchange", ""),
        ("x-dead-letter-routing-key", target),
    ];
    arguments.into_iter().map(|(name, text)| (name, Value::LongString(text.as_bytes())))
}

/// Sets a policy for one queue.
pub(crate) async fn set_policy(queues: &mut Queues, queue: &str, settings: v1::QueuePolicy) {
    let policy = Some(v1::QueuePolicy { name: queue.to_owned(), queues: queue.to_owned(), ..settings });
    queues.set_policy(v1::SetPolicyRequest { policy }).await.expect("the policy is set");
}

pub(crate) async fn put(queues: &mut Queues, queue: &str, bodies: &[&str]) {
    let message = |body: &&str| v1::NewQueueMessage { body: (*body).to_owned().into(), ..Default::default() };
    let messages = bodies.iter().map(message).collect();
    let request =
        v1::PutMessagesRequest { queue: queue.to_owned(), messages, delay_ms: 0, ..Default::default() };
    soon("the messages are durable", async {
        while let Err(status) = queues.put_messages(request.clone()).await {
            assert_eq!(code(&status), "LEADER_NOT_AVAILABLE", "{status}");
            sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

pub(crate) async fn describe(queues: &mut Queues, name: &str) -> v1::DescribeQueueResponse {
    let request =
        v1::DescribeQueueRequest { name: name.to_owned(), include_messages: true, ..Default::default() };
    soon("the queue is described", queues.describe_queue(request)).await.expect("described").into_inner()
}

/// Waits until a queue has this many waiting and held messages. Returns its description.
pub(crate) async fn until_length(
    queues: &mut Queues,
    name: &str,
    waiting: u64,
    held: u64,
) -> v1::DescribeQueueResponse {
    eventually_some("the queue has the expected length", async || {
        let described = describe(queues, name).await;
        let queue = described.queue.as_ref().expect("always set");
        (queue.error.is_none() && (queue.waiting, queue.held) == (waiting, held)).then_some(described)
    })
    .await
}

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);

/// A consumer.
pub(crate) struct Taker {
    pub(crate) requests: mpsc::UnboundedSender<v1::TakeMessagesRequest>,
    pub(crate) responses: Streaming<v1::TakeMessagesResponse>,
    pub(crate) taken: VecDeque<v1::TakenMessage>,
    pub(crate) stored: BTreeSet<u64>,
    pub(crate) too_large: Vec<v1::ErrorDetail>,
    pub(crate) has_dead_letters: bool,
    /// Earliest time at which the node may repeat "started" as a heartbeat.
    heartbeat_at: Instant,
}

impl Taker {
    pub(crate) async fn start(queues: &mut Queues, queue: &str, capacity: u32) -> Self {
        let client_id = "worker".to_owned();
        let start =
            v1::TakeMessagesStart { queue: queue.to_owned(), capacity, client_id, ..Default::default() };
        Self::start_with(queues, start).await.expect("a consumer")
    }

    pub(crate) async fn start_with(queues: &mut Queues, start: v1::TakeMessagesStart) -> Result<Self, Status> {
        let heartbeat_at = Instant::now() + HEARTBEAT_INTERVAL;
        let (requests, incoming) = mpsc::unbounded_channel();
        let start = v1::TakeMessagesRequest { message: Some(Wanted::Start(start)) };
        requests.send(start).expect("the receiver exists");
        let responses = queues.take_messages(UnboundedReceiverStream::new(incoming)).await?.into_inner();
        let (taken, stored) = (VecDeque::new(), BTreeSet::new());
        let mut taker = Self {
            requests,
            responses,
            taken,
            stored,
            too_large: Vec::new(),
            has_dead_letters: false,
            heartbeat_at,
        };
        let started = soon("the node answers", taker.responses.message()).await?;
        let Some(Answer::Started(started)) = started.and_then(|answer| answer.message) else {
            panic!("the first answer must be 'started'")
        };
        taker.has_dead_letters = started.has_dead_letters;
        Ok(taker)
    }

    pub(crate) fn send(&self, wanted: Wanted) {
        self.requests.send(v1::TakeMessagesRequest { message: Some(wanted) }).expect("the stream is open");
    }

    /// Reads the next response. Returns whether there was one.
    pub(crate) async fn read(&mut self) -> bool {
        let answer = soon("the node answers", self.responses.message()).await.expect("no error");
        match answer.and_then(|answer| answer.message) {
            Some(Answer::Taken(taken)) => self.taken.push_back(taken),
            Some(Answer::TooLarge(error)) => self.too_large.push(error),
            Some(Answer::Stored(stored)) => {
                assert!(stored.failed_ids.is_empty(), "{stored:?}");
                self.stored.extend(stored.delivery_ids);
            }
            Some(Answer::Started(started)) => {
                if started.has_dead_letters == self.has_dead_letters {
                    assert!(self.heartbeat_at <= Instant::now(), "started twice");
                    self.heartbeat_at += HEARTBEAT_INTERVAL;
                }
                self.has_dead_letters = started.has_dead_letters;
            }
            None => return false,
        }
        true
    }

    pub(crate) async fn next(&mut self) -> v1::TakenMessage {
        soon("more than heartbeats arrive", async {
            while self.taken.is_empty() {
                assert!(self.read().await, "the stream ended");
            }
        })
        .await;
        self.taken.pop_front().expect("one was received")
    }

    pub(crate) async fn until_stored(&mut self, message: &v1::TakenMessage) {
        soon("more than heartbeats arrive", async {
            while !self.stored.contains(&message.delivery_id) {
                assert!(self.read().await, "the stream ended");
            }
        })
        .await;
    }

    pub(crate) async fn finish(&mut self, message: &v1::TakenMessage) {
        self.send(Wanted::Finish(v1::FinishMessages { delivery_ids: vec![message.delivery_id] }));
        self.until_stored(message).await;
    }

    /// Half-closes the stream, and waits until the node ends it.
    pub(crate) async fn close(self) {
        let Self { requests, mut responses, .. } = self;
        drop(requests);
        while soon("the node ends the stream", responses.message()).await.expect("it ends with OK").is_some() {}
    }
}

pub(crate) fn body(message: &v1::TakenMessage) -> &str {
    std::str::from_utf8(&message.body).expect("text")
}
