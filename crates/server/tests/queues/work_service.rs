//! Workers with stock stubs: what a lease survives, when it ends, and which calls cost a message a delivery.

use highwater_harness::{eventually, soon};
use highwater_proto::v1;
use highwater_proto::v1::work_service_client::WorkServiceClient;
use tonic::Code;
use tonic::transport::Channel;

use crate::amqp::failover::{cluster, coordinator};
use crate::support::simulated::{Simulated, live};
use crate::support::work_queues::{Queues, describe, put, queues, until_length};
use crate::support::{AnyNode, TestNode};

const QUEUE: &str = "jobs";

#[derive(Clone)]
struct Worker(WorkServiceClient<Channel>);

impl Worker {
    async fn on(node: &impl AnyNode) -> Self {
        Self(WorkServiceClient::new(node.grpc().await))
    }

    async fn ask(&mut self, request: v1::TakeRequest) -> v1::TakeResponse {
        soon("the node answers", self.0.take(request)).await.expect("taken").into_inner()
    }

    async fn wait_for_one(&mut self, lease_ms: u32) -> v1::LeasedMessage {
        self.ask(v1::TakeRequest { wait_ms: Some(60_000), lease_ms, ..at_once(1) }).await.messages.remove(0)
    }

    /// Returns whether the lease was still valid.
    async fn settle(&mut self, message: &v1::LeasedMessage, outcome: v1::Outcome) -> bool {
        self.0
            .settle(settlement(message, outcome))
            .await
            .expect("settled")
            .into_inner()
            .ended_receipts
            .is_empty()
    }

    /// Returns whether the lease was still valid.
    async fn renew(&mut self, message: &v1::LeasedMessage) -> bool {
        let request = v1::ExtendRequest {
            queue: QUEUE.to_owned(),
            receipts: vec![message.receipt.clone()],
            lease_ms: 0,
            ..Default::default()
        };
        self.0.extend(request).await.expect("extended").into_inner().ended_receipts.is_empty()
    }
}

fn at_once(max_messages: u32) -> v1::TakeRequest {
    let (queue, client_id) = (QUEUE.to_owned(), "ada".to_owned());
    v1::TakeRequest { queue, max_messages, wait_ms: Some(0), client_id, ..Default::default() }
}

fn settlement(message: &v1::LeasedMessage, outcome: v1::Outcome) -> v1::SettleRequest {
    let (queue, receipts, error) = (QUEUE.to_owned(), vec![message.receipt.clone()], "no paper".to_owned());
    v1::SettleRequest { queue, receipts, outcome: outcome.into(), delay_ms: 0, error, ..Default::default() }
}

fn offsets_and_returns(response: &v1::TakeResponse) -> Vec<(i64, u32)> {
    response.messages.iter().map(|message| (message.offset, message.returns)).collect()
}

async fn start(settings: v1::CreateQueueRequest) -> (TestNode, Queues, Worker) {
    with_queue(TestNode::start().await, settings).await
}

async fn start_simulated(settings: v1::CreateQueueRequest) -> (Simulated, Queues, Worker) {
    with_queue(Simulated::with_running_clock(|config| config).await, settings).await
}

async fn with_queue<N: AnyNode>(node: N, settings: v1::CreateQueueRequest) -> (N, Queues, Worker) {
    let (mut queues, worker) = (Queues::new(node.grpc().await), Worker::on(&node).await);
    let request =
        v1::CreateQueueRequest { name: QUEUE.to_owned(), dead_letter_queue: "dead".to_owned(), ..settings };
    queues.create_queue(request).await.expect("created");
    (node, queues, worker)
}

async fn until_waiting(queues: &mut Queues, workers: usize) {
    eventually("the expected number of workers wait", async || {
        describe(queues, QUEUE).await.consumers.len() == workers
    })
    .await;
}

#[tokio::test]
async fn a_lease_survives_the_pause_of_the_node_that_has_served_and_coordinated_it() {
    let mut nodes = cluster().await;
    put(&mut queues(&nodes[0].node).await, QUEUE, &["a", "b"]).await;
    let id = coordinator(&nodes[0].node, QUEUE).await;
    let at = nodes.iter().position(|node| node.id() == id).expect("a node of the cluster");
    let paused = nodes.remove(at);
    let first = Worker::on(&paused.node).await.wait_for_one(0).await;
    paused.hang();

    let (mut one, mut other) = (Worker::on(&nodes[0].node).await, Worker::on(&nodes[1].node).await);
    let rest = one.ask(v1::TakeRequest { wait_ms: Some(60_000), ..at_once(10) }).await;
    assert_eq!(offsets_and_returns(&rest), [(1, 0)]);
    assert!(one.renew(&first).await);
    assert!(other.settle(&first, v1::Outcome::Finish).await);
    assert!(!one.settle(&first, v1::Outcome::Requeue).await);
    assert!(one.settle(&rest.messages[0], v1::Outcome::Requeue).await);
    assert_eq!(offsets_and_returns(&other.ask(at_once(10)).await), [(1, 1)]);
}

#[test]
fn an_expired_lease_counts_toward_the_delivery_limit_and_its_receipt_changes_nothing() {
    live(async {
        let (_node, mut queues, mut worker) =
            start_simulated(v1::CreateQueueRequest { delivery_limit: Some(1), ..Default::default() }).await;
        put(&mut queues, QUEUE, &["a"]).await;
        let (expired, again) = (worker.wait_for_one(1).await, worker.wait_for_one(0).await);
        assert_eq!((again.returns, again.is_redelivered), (1, true));
        assert!(!worker.renew(&expired).await);
        for outcome in [v1::Outcome::Finish, v1::Outcome::Requeue, v1::Outcome::Reject] {
            assert!(!worker.settle(&expired, outcome).await);
        }
        let described = until_length(&mut queues, QUEUE, 0, 1).await;
        assert!(
            described.held[0].client.starts_with("ada") && described.dead_letters.is_empty(),
            "{described:?}"
        );

        assert!(worker.settle(&again, v1::Outcome::Requeue).await);
        put(&mut queues, QUEUE, &["b"]).await;
        assert_eq!(offsets_and_returns(&worker.ask(at_once(1)).await), [(1, 0)]);
        until_length(&mut queues, "dead", 1, 0).await;
    });
}

#[test]
fn the_length_limit_expiry_and_a_purge_leave_a_leased_message_alone() {
    live(async {
        let settings = v1::CreateQueueRequest {
            message_ttl_ms: Some(4_000),
            max_messages: Some(1),
            overflow: v1::QueueOverflow::DropOldest.into(),
            ..Default::default()
        };
        let (_node, mut queues, mut worker) = start_simulated(settings).await;
        put(&mut queues, QUEUE, &["leased"]).await;
        let message = worker.wait_for_one(0).await;
        put(&mut queues, QUEUE, &["pushed out", "expired"]).await;
        until_length(&mut queues, "dead", 2, 0).await;
        until_length(&mut queues, QUEUE, 0, 1).await;
        put(&mut queues, QUEUE, &["purged"]).await;
        let purge =
            queues.purge_queue(v1::PurgeQueueRequest { name: QUEUE.to_owned(), ..Default::default() }).await;
        assert_eq!(purge.expect("purged").into_inner().purged, 1);
        assert!(worker.settle(&message, v1::Outcome::Finish).await);
        assert_eq!(until_length(&mut queues, QUEUE, 0, 0).await.dead_letters.len(), 2);
    });
}

#[tokio::test]
async fn a_repeated_rejection_writes_one_dead_letter_and_wrong_requests_change_nothing() {
    let (_node, mut queues, mut worker) = start(Default::default()).await;
    put(&mut queues, QUEUE, &["a"]).await;
    let message = worker.wait_for_one(0).await;
    let held = until_length(&mut queues, QUEUE, 0, 1).await.held;
    assert!(held[0].client.starts_with("ada@"), "the worker's address is missing: {held:?}");
    let finish = settlement(&message, v1::Outcome::Finish);
    for wrong in [
        settlement(&message, v1::Outcome::Unspecified),
        v1::SettleRequest { outcome: 99, ..finish.clone() },
        v1::SettleRequest { queue: "dead".to_owned(), ..finish.clone() },
        v1::SettleRequest { receipts: vec![message.receipt.clone(), "?".to_owned()], ..finish },
    ] {
        assert_eq!(worker.0.settle(wrong).await.expect_err("refused").code(), Code::InvalidArgument);
    }
    assert!(worker.settle(&message, v1::Outcome::Reject).await);
    assert!(!worker.settle(&message, v1::Outcome::Reject).await);
    let letters = until_length(&mut queues, QUEUE, 0, 0).await.dead_letters;
    assert_eq!(letters.iter().map(|letter| letter.error.as_str()).collect::<Vec<_>>(), ["no paper"]);
}

#[tokio::test]
async fn a_message_above_the_limit_is_named_and_costs_its_neighbours_no_delivery() {
    let (_node, mut queues, mut worker) = start(Default::default()).await;
    let (large, half) = ("x".repeat(20_000), "x".repeat(6_000));
    put(&mut queues, QUEUE, &[&large, &half, &half]).await;
    let limited = v1::TakeRequest { max_message_bytes: 10_000, ..at_once(10) };
    let (first, second) = (worker.ask(limited.clone()).await, worker.ask(limited).await);
    assert!(first.errors[0].message.contains("offset 0"), "{:?}", first.errors);
    assert_eq!((offsets_and_returns(&first), offsets_and_returns(&second)), (vec![(1, 0)], vec![(2, 0)]));
    assert!(second.errors.is_empty() && !second.messages[0].is_redelivered);
    let returned = describe(&mut queues, QUEUE).await.returned;
    assert_eq!((returned.len(), returned[0].offset, returned[0].returns), (1, 0, 1));
}

#[tokio::test]
async fn a_cancelled_take_leaves_the_next_message_to_one_that_still_waits() {
    let (_node, mut queues, worker) = start(Default::default()).await;
    let wait = |mut worker: Worker| tokio::spawn(async move { worker.wait_for_one(0).await });
    let (cancelled, waiting) = (wait(worker.clone()), wait(worker));
    until_waiting(&mut queues, 2).await;
    cancelled.abort();
    until_waiting(&mut queues, 1).await;
    put(&mut queues, QUEUE, &["a"]).await;
    assert!(!waiting.await.expect("a message").is_redelivered);
}

#[tokio::test]
async fn a_take_that_does_not_wait_gets_the_urgent_message_that_was_just_put() {
    let (_node, mut queues, mut worker) =
        start(v1::CreateQueueRequest { max_priority: Some(9), ..Default::default() }).await;
    put(&mut queues, QUEUE, &["ordinary"]).await;
    for offset in 1..10 {
        let messages = vec![v1::NewQueueMessage { priority: 9, ..Default::default() }];
        let request = v1::PutMessagesRequest { queue: QUEUE.to_owned(), messages, ..Default::default() };
        queues.put_messages(request).await.expect("put");
        assert_eq!(offsets_and_returns(&worker.ask(at_once(1)).await), [(offset, 0)]);
    }
}

#[test]
fn a_crowd_of_workers_waits_on_its_node_and_each_gets_a_message_of_a_burst() {
    const CROWD: usize = 200;
    live(async {
        let (_node, mut queues, worker) = start_simulated(v1::CreateQueueRequest::default()).await;
        let take = |wait_ms| {
            let (mut client, request) =
                (worker.0.clone(), v1::TakeRequest { wait_ms: Some(wait_ms), ..at_once(1) });
            tokio::spawn(async move { client.take(request).await.expect("taken").into_inner().messages })
        };
        let mut crowd = Vec::new();
        for number in 1..=32 {
            crowd.push(take(60_000));
            until_waiting(&mut queues, number).await;
        }
        crowd.extend((32..CROWD).map(|_| take(60_000)));
        assert_eq!(take(2000).await.expect("no panic"), []);
        assert_eq!(describe(&mut queues, QUEUE).await.consumers.len(), 32);

        put(&mut queues, QUEUE, &["work"; CROWD]).await;
        let mut offsets = Vec::new();
        for taken in crowd {
            offsets.push(soon("the worker is served", taken).await.expect("no panic")[0].offset);
        }
        offsets.sort_unstable();
        assert_eq!(offsets, Vec::from_iter(0..CROWD as i64));
    });
}

#[tokio::test]
async fn extra_messages_are_never_returned_ones_and_a_released_one_counts_no_return() {
    let (_node, mut queues, mut worker) = start(v1::CreateQueueRequest::default()).await;
    put(&mut queues, QUEUE, &["a", "b", "c", "d"]).await;
    let with_extra = |extra_messages| v1::TakeRequest { extra_messages, ..at_once(1) };
    let taken = worker.ask(with_extra(2)).await;
    assert_eq!(offsets_and_returns(&taken), [(0, 0), (1, 0), (2, 0)]);
    for (message, outcome) in
        taken.messages.iter().zip([v1::Outcome::Requeue, v1::Outcome::Requeue, v1::Outcome::Release])
    {
        assert!(worker.settle(message, outcome).await);
    }
    for expected in [&[(0, 1)][..], &[(1, 1)], &[(2, 0), (3, 0)]] {
        assert_eq!(offsets_and_returns(&worker.ask(with_extra(10)).await), expected);
    }
}

#[tokio::test]
async fn a_queue_with_priorities_or_a_strict_delivery_limit_gives_no_extra_messages() {
    for settings in [
        v1::CreateQueueRequest { max_priority: Some(5), ..Default::default() },
        v1::CreateQueueRequest { delivery_limit: Some(1), ..Default::default() },
    ] {
        let (_node, mut queues, mut worker) = start(settings).await;
        put(&mut queues, QUEUE, &["a", "b"]).await;
        let taken = worker.ask(v1::TakeRequest { extra_messages: 10, ..at_once(1) }).await;
        assert_eq!(offsets_and_returns(&taken), [(0, 0)]);
    }
}
