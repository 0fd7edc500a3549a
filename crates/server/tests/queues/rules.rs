//! The rules of a queue are the same for consumers of every protocol. Each scenario runs once for each.

use highwater_proto::v1;
use highwater_proto::v1::take_messages_request::Message as Wanted;

use crate::support::amqp_client::{AmqpClient, Delivery, with_amqp};
use crate::support::share_member::{ACCEPT, GROUP as QUEUE, Member, REJECT, RELEASE};
use crate::support::work_queues::{
    Queues, Taker, at_least_once, body, create, queues, set_policy, until_length,
};
use crate::support::{TestNode, with_kafka};

const FAILED: &str = "failed";

#[derive(Clone, Copy)]
enum Protocol {
    Amqp,
    Grpc,
    Kafka,
}

#[derive(Clone, Copy)]
enum Answer {
    Finish,
    Requeue,
    Reject,
}

/// A consumer that holds one message at a time.
enum Worker {
    Amqp(Box<AmqpClient>, Option<Box<Delivery>>),
    Grpc(Box<Taker>, u64),
    Kafka(Box<Member>, i64),
}

impl Worker {
    /// Returns the number of the next message: its body, which is also its offset.
    async fn next(&mut self) -> i64 {
        match self {
            Self::Amqp(client, held) => held.insert(Box::new(client.delivery().await)).body.parse().unwrap(),
            Self::Grpc(taker, held) => {
                let taken = taker.next().await;
                *held = taken.delivery_id;
                body(&taken).parse().unwrap()
            }
            Self::Kafka(member, held) => {
                let [(_, offset, _)] = member.receive().await[..] else { panic!("more than one record") };
                *held = offset;
                offset
            }
        }
    }

    /// Asserts which message comes next, and answers it.
    async fn handle(&mut self, expected: i64, answer: Answer) {
        assert_eq!(self.next().await, expected);
        self.answer(answer).await;
    }

    async fn answer(&mut self, answer: Answer) {
        match self {
            Self::Amqp(client, held) => {
                let delivery = held.take().unwrap();
                match answer {
                    Answer::Finish => client.acknowledge(&delivery).await,
                    Answer::Requeue => client.reject(&delivery, true).await,
                    Answer::Reject => client.reject(&delivery, false).await,
                }
            }
            Self::Grpc(taker, held) => {
                let delivery_ids = vec![*held];
                taker.send(match answer {
                    Answer::Finish => Wanted::Finish(v1::FinishMessages { delivery_ids }),
                    Answer::Requeue => Wanted::Requeue(v1::RequeueMessages { delivery_ids, delay_ms: 0 }),
                    Answer::Reject => Wanted::Reject(v1::RejectMessages { delivery_ids, error: String::new() }),
                });
            }
            Self::Kafka(member, held) => {
                let kind = match answer {
                    Answer::Finish => ACCEPT,
                    Answer::Requeue => RELEASE,
                    Answer::Reject => REJECT,
                };
                assert_eq!(member.acknowledge(0, *held..*held + 1, kind).await, 0);
            }
        }
    }
}

/// A node with a queue whose dead letters go to [`FAILED`].
struct Scene {
    node: TestNode,
    queues: Queues,
    protocol: Protocol,
    published: usize,
}

impl Scene {
    async fn new(protocol: Protocol, settings: v1::CreateQueueRequest) -> Self {
        let mut scene = Self::without_queues(protocol).await;
        create(&mut scene.queues, FAILED, "").await;
        let (name, dead_letter_queue) = (QUEUE.to_owned(), FAILED.to_owned());
        scene
            .queues
            .create_queue(v1::CreateQueueRequest { name, dead_letter_queue, ..settings })
            .await
            .unwrap();
        // Also waits until the queue has a leader.
        until_length(&mut scene.queues, QUEUE, 0, 0).await;
        scene
    }

    async fn without_queues(protocol: Protocol) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let node = TestNode::start_in(directory, |config| with_amqp(with_kafka(config))).await;
        Self { queues: queues(&node).await, node, protocol, published: 0 }
    }

    /// Publishes a message for each priority and time to live. They are numbered from 0.
    async fn publish(&mut self, messages: &[(u32, Option<u64>)]) {
        let numbered = (self.published..).zip(messages).map(|(number, &(priority, ttl_ms))| {
            v1::NewQueueMessage { body: number.to_string().into(), priority, ttl_ms, ..Default::default() }
        });
        let request = v1::PutMessagesRequest {
            queue: QUEUE.to_owned(),
            messages: numbered.collect(),
            delay_ms: 0,
            ..Default::default()
        };
        self.queues.put_messages(request).await.unwrap();
        self.published += messages.len();
    }

    async fn worker(&mut self) -> Worker {
        match self.protocol {
            Protocol::Amqp => {
                let mut client = AmqpClient::connect(&self.node).await;
                client.consume(QUEUE, 1).await.unwrap();
                Worker::Amqp(Box::new(client), None)
            }
            Protocol::Grpc => Worker::Grpc(Box::new(Taker::start(&mut self.queues, QUEUE, 1).await), 0),
            Protocol::Kafka => {
                let mut member = Member::join(&self.node, "worker", QUEUE).await;
                member.records_max = 1;
                Worker::Kafka(Box::new(member), 0)
            }
        }
    }

    /// Waits until the queue is empty. Asserts that exactly one message has failed: this one, for this reason.
    async fn assert_only_dead_letter(&mut self, number: i64, reason: &str) {
        until_length(&mut self.queues, QUEUE, 0, 0).await;
        let letters = until_length(&mut self.queues, FAILED, 1, 0).await.dead_letters;
        assert_eq!(letters.iter().map(|letter| letter.reason.as_str()).collect::<Vec<_>>(), [reason]);
        let letter = Taker::start(&mut self.queues, FAILED, 1).await.next().await;
        assert_eq!(body(&letter), number.to_string());
    }
}

const PLAIN: (u32, Option<u64>) = (0, None);

async fn a_rejected_message_becomes_a_dead_letter(protocol: Protocol) {
    let mut scene = Scene::new(protocol, v1::CreateQueueRequest::default()).await;
    scene.publish(&[PLAIN, PLAIN]).await;
    let mut worker = scene.worker().await;
    worker.handle(0, Answer::Finish).await;
    worker.handle(1, Answer::Reject).await;
    scene.assert_only_dead_letter(1, "rejected").await;
}

async fn a_message_above_the_delivery_limit_becomes_a_dead_letter(protocol: Protocol) {
    let settings = v1::CreateQueueRequest { delivery_limit: Some(1), ..Default::default() };
    let mut scene = Scene::new(protocol, settings).await;
    scene.publish(&[PLAIN]).await;
    let mut worker = scene.worker().await;
    worker.handle(0, Answer::Requeue).await;
    worker.handle(0, Answer::Requeue).await;
    scene.publish(&[PLAIN]).await;
    worker.handle(1, Answer::Finish).await;
    scene.assert_only_dead_letter(0, "delivery_limit").await;
}

/// The upkeep of the queue watches only the oldest message, so the consumer's node must notice this one.
async fn a_message_that_expired_behind_another_is_not_delivered(protocol: Protocol) {
    let mut scene = Scene::new(protocol, v1::CreateQueueRequest::default()).await;
    scene.publish(&[PLAIN, (0, Some(1)), PLAIN]).await;
    tokio::time::sleep(std::time::Duration::from_millis(2)).await;
    let mut worker = scene.worker().await;
    worker.handle(0, Answer::Finish).await;
    worker.handle(2, Answer::Finish).await;
    scene.assert_only_dead_letter(1, "expired").await;
}

async fn a_higher_priority_comes_first(protocol: Protocol) {
    let settings = v1::CreateQueueRequest { max_priority: Some(5), ..Default::default() };
    let mut scene = Scene::new(protocol, settings).await;
    scene.publish(&[(1, None), (5, None), (3, None)]).await;
    let mut worker = scene.worker().await;
    for number in [1, 2, 0] {
        worker.handle(number, Answer::Finish).await;
    }
}

async fn the_oldest_message_of_a_full_queue_becomes_a_dead_letter(protocol: Protocol) {
    let overflow = v1::QueueOverflow::DropOldest.into();
    let settings = v1::CreateQueueRequest { max_messages: Some(2), overflow, ..Default::default() };
    let mut scene = Scene::new(protocol, settings).await;
    scene.publish(&[PLAIN; 3]).await;
    until_length(&mut scene.queues, FAILED, 1, 0).await;
    let mut worker = scene.worker().await;
    worker.handle(1, Answer::Finish).await;
    worker.handle(2, Answer::Finish).await;
    scene.assert_only_dead_letter(0, "maxlen").await;
}

async fn a_held_message_follows_a_later_policy_for_dead_letters(protocol: Protocol) {
    let mut scene = Scene::without_queues(protocol).await;
    create(&mut scene.queues, QUEUE, "").await;
    scene.publish(&[PLAIN]).await;
    let mut worker = scene.worker().await;
    assert_eq!(worker.next().await, 0);
    let policy = v1::QueuePolicy { dead_letter_queue: FAILED.to_owned(), ..Default::default() };
    set_policy(&mut scene.queues, QUEUE, policy).await;
    worker.answer(Answer::Reject).await;
    scene.assert_only_dead_letter(0, "rejected").await;
}

async fn a_dead_letter_with_at_least_once_waits_for_its_route(protocol: Protocol) {
    let mut scene = Scene::without_queues(protocol).await;
    AmqpClient::connect(&scene.node).await.declare(QUEUE, at_least_once(FAILED).collect()).await;
    scene.publish(&[PLAIN, PLAIN]).await;
    let mut worker = scene.worker().await;
    worker.handle(0, Answer::Reject).await;
    worker.handle(1, Answer::Finish).await;
    until_length(&mut scene.queues, QUEUE, 0, 1).await;
    create(&mut scene.queues, FAILED, "").await;
    scene.assert_only_dead_letter(0, "rejected").await;
}

macro_rules! over_every_protocol {
    ($($scenario:ident,)*) => {$(
        mod $scenario {
            use super::Protocol;

            #[tokio::test]
            async fn over_amqp() {
                super::$scenario(Protocol::Amqp).await;
            }

            #[tokio::test]
            async fn over_grpc() {
                super::$scenario(Protocol::Grpc).await;
            }

            #[tokio::test]
            async fn over_kafka() {
                super::$scenario(Protocol::Kafka).await;
            }
        }
    )*};
}

over_every_protocol! {
    a_rejected_message_becomes_a_dead_letter,
    a_message_above_the_delivery_limit_becomes_a_dead_letter,
    a_message_that_expired_behind_another_is_not_delivered,
    a_held_message_follows_a_later_policy_for_dead_letters,
    a_dead_letter_with_at_least_once_waits_for_its_route,
    a_higher_priority_comes_first,
    the_oldest_message_of_a_full_queue_becomes_a_dead_letter,
}
