//! Delayed messages on a single node: when they arrive, what happens to them in the meantime, and invalid delays.

use std::time::Duration;

use highwater_amqp_wire::methods::{BasicPublish, ExchangeDeclare, QueueBind};
use highwater_amqp_wire::{Array, Properties, ReplyCode, Table, Value};
use highwater_client::{ClientError, ErrorCode};
use highwater_harness::soon;
use highwater_storage::disk::SimDisk;
use tokio::time::Instant;

use crate::support::TestNode;
use crate::support::amqp_client::{AmqpClient, Delivery, with_amqp};
use crate::support::simulated::{Simulated, live, seeded};

async fn start() -> TestNode {
    TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_amqp).await
}

/// Returns the header that says for how long a message was delayed.
fn delay_header(delivery: &Delivery) -> Option<i64> {
    delivery.properties.headers.as_ref()?.get("x-delay")?.as_integer()
}

#[test]
fn messages_arrive_in_the_order_of_their_delays_and_never_too_early() {
    live(async {
        let node = Simulated::with_running_clock(|config| config).await;
        let mut client = node.amqp_client().await;
        client.declare("jobs", Table::default()).await;
        client.bind_delayed("later", "jobs").await;
        client.confirm().await;
        let published_at = Instant::now();
        for delay_ms in [2500, 1200, 300, 900, 600, 0] {
            client.publish_delayed("later", "jobs", delay_ms).await;
        }
        client.all_confirmed().await;
        client.consume("jobs", 0).await.expect("a consumer");
        for delay_ms in [0, 300, 600, 900, 1200, 2500] {
            let delivery = client.delivery().await;
            assert_eq!(delivery.body, delay_ms.to_string());
            assert!(published_at.elapsed() >= Duration::from_millis(delay_ms), "{delay_ms} ms were not over");
            assert_eq!((delay_header(&delivery), delivery.redelivered), (Some(-(delay_ms as i64)), false));
        }
    });
}

#[test]
fn messages_with_equal_delays_stay_in_order() {
    live(async {
        let node = Simulated::with_running_clock(|config| config).await;
        let mut client = node.amqp_client().await;
        client.declare("jobs", Table::default()).await;
        client.bind_delayed("later", "jobs").await;
        client.consume("jobs", 0).await.expect("a consumer");
        let headers: Table = [("x-delay", Value::LongString(b"1700"))].into_iter().collect();
        for number in 0..500 {
            let properties = Properties { headers: Some(headers.clone()), ..Properties::default() };
            let (exchange, routing_key) = ("later".to_owned(), "jobs".to_owned());
            let publish = BasicPublish { exchange, routing_key, ..Default::default() };
            client.publish_with(publish, properties, &number.to_string()).await;
        }
        for number in 0..500 {
            assert_eq!(client.delivery().await.body, number.to_string());
        }
    });
}

#[test]
fn delayed_messages_survive_a_restart() {
    live(async {
        let disk = SimDisk::new(1);
        let node = Simulated::with_running_clock_on(&disk, |config| config).await;
        let mut client = node.amqp_client().await;
        client.declare("jobs", Table::default()).await;
        client.bind_delayed("later", "jobs").await;
        client.confirm().await;
        let published_at = Instant::now();
        for delay_ms in [4000, 1] {
            client.publish_delayed("later", "jobs", delay_ms).await;
        }
        client.all_confirmed().await;
        let node = node.restart(&disk, |config| config).await;
        let mut client = node.amqp_client().await;
        client.consume("jobs", 0).await.expect("a consumer");
        let mut last = String::new();
        while last != "4000" {
            // The other message may come twice, if the node stopped while it was on its way to the queue.
            last = client.delivery().await.body;
        }
        assert!(published_at.elapsed() >= Duration::from_secs(4));
    });
}

#[test]
fn a_message_is_routed_when_its_delay_is_over() {
    live(async {
        let node = Simulated::with_running_clock(|config| config).await;
        let mut client = node.amqp_client().await;
        for queue in ["jobs", "copies", "hidden"] {
            client.declare(queue, Table::default()).await;
        }
        client.bind_delayed("later", "jobs").await;
        client.confirm().await;
        let keys: [Array; 2] =
            ["copies", "hidden"].map(|key| [Value::LongString(key.as_bytes())].into_iter().collect());
        let headers = [
            ("x-delay", Value::I32(3000)),
            ("CC", Value::Array(keys[0].items())),
            ("BCC", Value::Array(keys[1].items())),
        ];
        let properties = Properties { headers: Some(headers.into_iter().collect()), ..Properties::default() };
        let (exchange, routing_key) = ("later".to_owned(), "jobs".to_owned());
        let publish = BasicPublish { exchange, routing_key, mandatory: true, ..Default::default() };
        client.publish_with(publish, properties, "hello").await;
        client.all_confirmed().await;
        for queue in ["copies", "hidden"] {
            let (queue, routing_key) = (queue.to_owned(), queue.to_owned());
            let bind = QueueBind { queue, exchange: "later".to_owned(), routing_key, ..Default::default() };
            client.call(bind).await.expect("bound");
        }
        for queue in ["jobs", "copies", "hidden"] {
            client.consume(queue, 0).await.expect("a consumer");
        }
        for _ in 0..3 {
            let delivery = client.delivery().await;
            let headers = delivery.properties.headers.as_ref().expect("headers");
            assert!(delivery.body == "hello" && headers.get("BCC").is_none(), "{headers:?}");
        }
    });
}

#[test]
fn a_rejected_message_returns_after_a_delay() {
    live(async {
        let node = Simulated::with_running_clock(|config| config).await;
        let mut client = node.amqp_client().await;
        let arguments = [("x-dead-letter-exchange", Value::LongString(b"later"))];
        client.declare("jobs", arguments.into_iter().collect()).await;
        client.bind_delayed("later", "jobs").await;
        let headers = [("x-delay", Value::I32(500))].into_iter().collect();
        let properties = Properties { headers: Some(headers), ..Properties::default() };
        let publish = BasicPublish { routing_key: "jobs".to_owned(), ..Default::default() };
        client.publish_with(publish, properties, "again").await;
        client.consume("jobs", 0).await.expect("a consumer");
        let first = client.delivery().await;
        assert_eq!(delay_header(&first), Some(500), "the default exchange delays nothing");
        let rejected_at = Instant::now();
        client.reject(&first, false).await;
        let second = client.delivery().await;
        assert!(rejected_at.elapsed() >= Duration::from_millis(500));
        assert_eq!((second.body.as_str(), delay_header(&second)), ("again", Some(-500)));
        client.reject(&second, false).await;
        assert_eq!(client.delivery().await.body, "again", "it is not delayed twice");
    });
}

#[tokio::test]
async fn invalid_exchanges_and_delays_are_refused_with_406() {
    let node = start().await;
    let mut client = AmqpClient::connect(&node).await;
    client.declare("jobs", Table::default()).await;
    client.bind_delayed("later", "jobs").await;
    let refused = ReplyCode::PreconditionFailed.code();
    for delayed_type in [None, Some("x-delayed-message"), Some("unknown"), Some("fanout")] {
        let value = delayed_type.map(|kind| ("x-delayed-type", Value::LongString(kind.as_bytes())));
        let declare = ExchangeDeclare {
            exchange: "later".to_owned(),
            r#type: "x-delayed-message".to_owned(),
            arguments: value.into_iter().collect(),
            ..Default::default()
        };
        assert_eq!(client.call(declare).await, Err(refused), "{delayed_type:?}");
        client.open_channel(1).await;
    }
    client.publish_delayed("later", "jobs", u64::MAX / 2).await;
    assert_eq!(client.closed().await, refused, "the delay is too long");
}

#[test]
fn messages_of_the_api_are_delayed_too() {
    live(async {
        let node = Simulated::with_running_clock(|config| config).await;
        let client = node.client(seeded(2));
        let queue = client.queue("jobs");
        let missing = soon("an answer", queue.put_delayed("lost", Duration::from_secs(1))).await;
        assert_eq!(missing.as_ref().err().and_then(ClientError::code), Some(ErrorCode::UnknownQueue));
        node.amqp_client().await.declare("jobs", Table::default()).await;
        let put_at = Instant::now();
        let delay = Duration::from_millis(1800);
        soon("the messages are durable", queue.put_all_delayed(["1", "2"], delay)).await.expect("put");
        soon("the message is durable", queue.put("now")).await.expect("put");
        let mut consumer = queue.consumer(1);
        for (body, delay) in [("now", Duration::ZERO), ("1", delay), ("2", delay)] {
            let held = soon("a message", consumer.next()).await.expect("a message");
            assert!(held.message.text() == body && put_at.elapsed() >= delay, "{:?}", held.message);
            soon("it is finished", held.finish()).await.expect("stored");
        }
        let too_long = soon("an answer", queue.put_delayed("never", Duration::MAX)).await;
        assert_eq!(too_long.as_ref().err().and_then(ClientError::code), Some(ErrorCode::InvalidRequest));
    });
}
