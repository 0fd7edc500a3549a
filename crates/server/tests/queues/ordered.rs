//! Tests what the worker of an ordered queue learns if it acknowledges a message after its node was paused.

use std::time::Duration;

use highwater_amqp_wire::Value;
use highwater_harness::soon;
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_proto::v1;
use highwater_proto::v1::take_messages_request::Message as Wanted;
use highwater_proto::v1::take_messages_response::Message as Answer;
use tokio::time::{advance, sleep};

use crate::support::share_member::{ACCEPT, GROUP, Member};
use crate::support::simulated::{Simulated, live};
use crate::support::work_queues::{Queues, Taker, put};

/// Starts a node with an ordered queue that has two messages.
async fn with_messages() -> (Simulated, Queues) {
    let node = Simulated::with_running_clock(|config| config).await;
    let arguments = [("x-order-by", Value::LongString(b"routing-key"))].into_iter().collect();
    node.amqp_client().await.declare(GROUP, arguments).await;
    let mut queues = Queues::new(node.channel());
    put(&mut queues, GROUP, &["taken over", "left alone"]).await;
    (node, queues)
}

/// Pauses the node until its consumers' sessions have ended. Returns a new worker that holds the first message.
async fn take_over_first(queues: &mut Queues) -> Taker {
    // In simulated time, this lets all requests end.
    sleep(Duration::from_millis(300)).await;
    advance(Duration::from_secs(16)).await;
    let mut second = Taker::start(queues, GROUP, 1).await;
    assert_eq!(second.next().await.offset, 0);
    second
}

#[test]
fn a_late_acknowledgement_over_grpc_fails_only_if_another_worker_has_the_message() {
    live(async {
        let (_node, mut queues) = with_messages().await;
        let mut first = Taker::start(&mut queues, GROUP, 2).await;
        let (taken_over, left_alone) = (first.next().await, first.next().await);
        first.send(Wanted::Stop(v1::StopMessages {}));
        let _second = take_over_first(&mut queues).await;
        first.finish(&left_alone).await;
        first.send(Wanted::Finish(v1::FinishMessages { delivery_ids: vec![taken_over.delivery_id] }));
        let answer = soon("the node answers", first.responses.message()).await.expect("no error");
        let failed = v1::StoredOutcomes { delivery_ids: Vec::new(), failed_ids: vec![taken_over.delivery_id] };
        assert_eq!(answer.and_then(|answer| answer.message), Some(Answer::Stored(failed)));
    });
}

#[test]
fn a_late_acknowledgement_of_a_kafka_client_fails_only_if_another_worker_has_the_message() {
    live(async {
        let (node, mut queues) = with_messages().await;
        let mut first = Member::join_over(node.kafka_client(), "first", GROUP).await;
        assert_eq!(first.receive().await, [(0, 0, 1), (0, 1, 1)]);
        let _second = take_over_first(&mut queues).await;
        assert_eq!(first.acknowledge(0, 1..2, ACCEPT).await, 0);
        assert_eq!(first.acknowledge(0, 0..1, ACCEPT).await, Kafka::InvalidRecordState.code());
    });
}
