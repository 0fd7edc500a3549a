//! Tests the lease of a `TakeMessages` stream whose connection stays healthy.

use std::time::Duration;

use highwater_amqp_wire::Value;
use highwater_harness::soon;
use highwater_proto::v1;
use highwater_proto::v1::take_messages_request::Message as Wanted;
use tokio::time::sleep;

use crate::support::simulated::{Simulated, live};
use crate::support::work_queues::{Queues, Taker, create, put};

const LEASE: Duration = Duration::from_millis(1500);

async fn leased(node: &Simulated) -> Taker {
    let (queue, lease_ms) = ("jobs".to_owned(), LEASE.as_millis().try_into().expect("short"));
    let start = v1::TakeMessagesStart { queue, capacity: 100, lease_ms, ..Default::default() };
    Taker::start_with(&mut Queues::new(node.channel()), start).await.expect("a consumer")
}

#[test]
fn only_a_consumer_that_holds_a_message_and_stays_silent_loses_its_lease() {
    live(async {
        let node = Simulated::with_running_clock(|config| config).await;
        let mut queues = Queues::new(node.channel());
        create(&mut queues, "jobs", "").await;
        let mut taker = leased(&node).await;
        sleep(LEASE + LEASE / 10).await;
        put(&mut queues, "jobs", &["renewed", "abandoned"]).await;
        let (renewed, abandoned) = (taker.next().await, taker.next().await);
        for _ in 0..12 {
            taker.send(Wanted::Finish(v1::FinishMessages::default()));
            sleep(LEASE / 10).await;
        }
        taker.finish(&renewed).await;
        let end = soon("the lease expires", taker.responses.message()).await.expect_err("the stream ends");
        assert!(end.code() == tonic::Code::DeadlineExceeded && end.message().contains("lease_ms"), "{end}");
        let again = Taker::start(&mut queues, "jobs", 1).await.next().await;
        assert_eq!((again.offset, again.returns), (abandoned.offset, 1));
    });
}

#[test]
fn the_lease_expires_while_responses_wait_for_a_frozen_consumer() {
    live(async {
        let node = Simulated::with_running_clock(|config| config).await;
        let mut queues = Queues::new(node.channel());
        create(&mut queues, "jobs", "").await;
        let body = "x".repeat(200_000);
        for _ in 0..15 {
            put(&mut queues, "jobs", &[body.as_str(); 4]).await;
        }
        let mut frozen = leased(&node).await;
        frozen.next().await;
        let mut healthy = Taker::start(&mut queues, "jobs", 100).await;
        let returned = async { while healthy.next().await.returns == 0 {} };
        tokio::time::timeout(10 * LEASE, returned).await.expect("long before a slow client is disconnected");
    });
}

#[test]
fn no_request_renews_the_consumer_timeout_of_a_queue() {
    live(async {
        let node = Simulated::with_running_clock(|config| config).await;
        let arguments = [("x-consumer-timeout", Value::I32(2000))].into_iter().collect();
        node.amqp_client().await.declare("jobs", arguments).await;
        let mut queues = Queues::new(node.channel());
        put(&mut queues, "jobs", &["stuck"]).await;
        let mut taker = leased(&node).await;
        taker.next().await;
        sleep(LEASE / 2).await;
        taker.send(Wanted::Finish(v1::FinishMessages::default()));
        let end = soon("the timeout is over", taker.responses.message()).await.expect_err("the stream ends");
        assert!(end.message().contains("consumer timeout"), "{end}");
        assert_eq!(Taker::start(&mut queues, "jobs", 1).await.next().await.returns, 1);
    });
}
