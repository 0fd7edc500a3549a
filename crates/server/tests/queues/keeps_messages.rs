//! A queue drops no message that RabbitMQ keeps: not when its settings change, and not as time passes.

use std::time::Duration;

use highwater_amqp_wire::methods::QueueDeclare;
use highwater_amqp_wire::{ReplyCode, Table, Value};
use highwater_proto::v1;
use highwater_storage::disk::SimDisk;
use tokio::time::sleep;

use crate::support::amqp_client::AmqpClient;
use crate::support::simulated::{Simulated, live, live_for};
use crate::support::work_queues::{Queues, at_least_once, create, put, set_policy, until_length};

const MINUTE: Duration = Duration::from_secs(60);

async fn clients(node: &Simulated) -> (Queues, AmqpClient) {
    (Queues::new(node.channel()), node.amqp_client().await)
}

fn ttl(ms: u64) -> v1::QueuePolicy {
    v1::QueuePolicy { message_ttl_ms: Some(ms), ..Default::default() }
}

#[test]
fn a_policy_with_a_time_to_live_spares_the_backlog_but_queue_alter_does_not() {
    live_for(2 * MINUTE, async {
        let disk = SimDisk::new(1);
        let node = Simulated::with_running_clock_on(&disk, |config| config).await;
        let (mut queues, _) = clients(&node).await;
        create(&mut queues, "jobs", "").await;
        put(&mut queues, "jobs", &["old", "older"]).await;
        sleep(MINUTE).await;
        set_policy(&mut queues, "jobs", ttl(1000)).await;

        let node = node.restart(&disk, |config| config).await;
        let (mut queues, mut client) = clients(&node).await;
        sleep(MINUTE).await;
        assert_eq!(client.get("jobs").await.expect("it has not expired").body, "old");
        let (name, message_ttl_ms) = ("jobs".to_owned(), Some(5000));
        queues.alter_queue(v1::AlterQueueRequest { name, message_ttl_ms, ..Default::default() }).await.unwrap();
        until_length(&mut queues, "jobs", 0, 1).await;
    });
}

#[test]
fn raising_a_policy_with_a_prefix_saves_the_backlog() {
    live_for(2 * MINUTE, async {
        let node = Simulated::with_running_clock(|config| config).await;
        let (mut queues, mut client) = clients(&node).await;
        set_policy(&mut queues, "jobs", ttl(10_000)).await;
        create(&mut queues, "jobs", "").await;
        put(&mut queues, "jobs", &["late"]).await;
        set_policy(&mut queues, "jobs", ttl(100_000)).await;
        for waiting in [1, 0] {
            sleep(MINUTE).await;
            assert_eq!(client.count("jobs").await, Ok((waiting, 0)));
        }
    });
}

#[test]
fn a_policy_with_a_delivery_limit_acts_when_a_message_next_returns() {
    live(async {
        let node = Simulated::with_running_clock(|config| config).await;
        let (mut queues, mut client) = clients(&node).await;
        create(&mut queues, "jobs", "dead").await;
        put(&mut queues, "jobs", &["hard"]).await;
        for _ in 0..3 {
            let delivery = client.get("jobs").await.unwrap();
            client.reject(&delivery, true).await;
            until_length(&mut queues, "jobs", 1, 0).await;
        }
        set_policy(&mut queues, "jobs", v1::QueuePolicy { delivery_limit: Some(1), ..Default::default() })
            .await;
        let delivery = client.get("jobs").await.expect("one more attempt");
        client.reject(&delivery, true).await;
        assert_eq!(until_length(&mut queues, "dead", 1, 0).await.dead_letters[0].reason, "delivery_limit");
    });
}

#[test]
fn expired_messages_without_a_route_fill_their_queue_and_outlast_a_restart() {
    const COUNT: u64 = 1500;
    live_for(MINUTE, async {
        let disk = SimDisk::new(1);
        let node = Simulated::with_running_clock_on(&disk, |config| config).await;
        let (mut queues, mut client) = clients(&node).await;
        let limits = [("x-message-ttl", Value::I32(100)), ("x-max-length", Value::I32(COUNT as i32))];
        client.declare("jobs", at_least_once("dead").chain(limits).collect()).await;
        for _ in 0..COUNT / 100 {
            put(&mut queues, "jobs", &["late"; 100]).await;
        }
        until_length(&mut queues, "jobs", 0, COUNT).await;
        let (_, metrics) = node.http("/metrics").await;
        assert!(metrics.contains(&format!("highwater_queue_stranded_messages{{queue=\"jobs\"}} {COUNT}\n")));
        client.confirm().await;
        client.publish("jobs", "too many").await;
        assert_eq!(client.rejected().await, [1]);

        let node = node.restart(&disk, |config| config).await;
        let (mut queues, mut client) = clients(&node).await;
        sleep(MINUTE).await;
        client.declare("dead", Table::default()).await;
        until_length(&mut queues, "jobs", 0, 0).await;
        assert_eq!(until_length(&mut queues, "dead", COUNT, 0).await.dead_letters[0].reason, "expired");
    });
}

#[test]
fn only_an_auto_delete_queue_that_has_had_a_consumer_counts_as_abandoned() {
    live_for(62 * MINUTE, async {
        let disk = SimDisk::new(1);
        let node = Simulated::with_running_clock_on(&disk, |config| config).await;
        let (mut queues, mut client) = clients(&node).await;
        for queue in ["abandoned", "patient"] {
            client
                .call(QueueDeclare { queue: queue.to_owned(), auto_delete: true, ..Default::default() })
                .await
                .unwrap();
            put(&mut queues, queue, &["work"]).await;
        }
        client.consume("abandoned", 1).await.unwrap();
        client.get("patient").await.expect("this makes no consumer");

        let node = node.restart(&disk, |config| config).await;
        sleep(MINUTE).await;
        assert_eq!(node.node.broker().queues().queues().len(), 2);
        sleep(61 * MINUTE).await;
        let mut client = node.amqp_client().await;
        assert_eq!(client.count("patient").await, Ok((1, 0)));
        assert_eq!(client.count("abandoned").await, Err(ReplyCode::NotFound.code()));
    });
}

#[test]
fn a_held_message_does_not_count_toward_the_total_size() {
    live_for(MINUTE, async {
        let node = Simulated::with_running_clock(|config| config).await;
        let (mut queues, mut client) = clients(&node).await;
        client.declare("jobs", [("x-max-length-bytes", Value::I32(10))].into_iter().collect()).await;
        put(&mut queues, "jobs", &["a"]).await;
        let small = client.get("jobs").await.unwrap();
        put(&mut queues, "jobs", &["0123456789"]).await;
        client.get("jobs").await.expect("it fits");
        put(&mut queues, "jobs", &["b"]).await;
        client.reject(&small, true).await;
        sleep(MINUTE).await;
        assert_eq!(client.count("jobs").await, Ok((2, 0)));
    });
}

#[test]
fn a_dead_letter_with_at_least_once_waits_for_room() {
    live(async {
        let node = Simulated::with_running_clock(|config| config).await;
        let (mut queues, mut client) = clients(&node).await;
        let limit = [("x-max-length", Value::I32(2)), ("x-overflow", Value::LongString(b"reject-publish"))];
        client.declare("dead", limit.into_iter().collect()).await;
        client.declare("jobs", at_least_once("dead").chain([("x-message-ttl", Value::I32(1))]).collect()).await;
        put(&mut queues, "jobs", &["0", "1", "2", "3"]).await;
        for taken in 0..3 {
            until_length(&mut queues, "jobs", 0, 2 - taken).await;
            until_length(&mut queues, "dead", 2, taken).await;
            assert_eq!(client.get("dead").await.unwrap().body, taken.to_string());
        }
    });
}
