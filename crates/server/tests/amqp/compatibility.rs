//! Tests details of RabbitMQ's behavior that its clients' own test suites check.

use std::time::Duration;

use highwater_amqp_wire::methods::{
    BasicCancel, BasicConsume, BasicPublish, BasicQos, ChannelClose, ConnectionClose, ConnectionUpdateSecret,
    ExchangeBind, ExchangeDeclare, QueueBind, QueueDeclare, QueueDelete,
};
use highwater_amqp_wire::{Array, Method, Properties, Secret, Table, Value};
use highwater_storage::disk::SimDisk;
use tokio::net::TcpStream;
use tokio::time::sleep;

use crate::support::TestNode;
use crate::support::amqp_client::{AmqpClient, with_amqp};
use crate::support::simulated::{Simulated, live, seeded};

async fn start() -> TestNode {
    TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_amqp).await
}

fn text(text: &str) -> Value<'_> {
    Value::LongString(text.as_bytes())
}

fn keys(keys: &[&str]) -> Array {
    keys.iter().copied().map(text).collect()
}

fn to(queue: &str) -> BasicPublish {
    BasicPublish { routing_key: queue.to_owned(), ..Default::default() }
}

#[tokio::test]
async fn the_messages_of_a_closed_channel_are_back_in_their_queue_at_once() {
    let node = start().await;
    let mut client = AmqpClient::connect(&node).await;
    client.declare("jobs", Table::default()).await;
    client.confirm().await;
    for round in 0..5 {
        for body in ["1", "2", "3"] {
            client.publish("jobs", body).await;
        }
        client.all_confirmed().await;
        client.consume("jobs", 2).await.expect("a consumer");
        assert_eq!(client.delivery().await.body, "1", "round {round}");
        let closed = client.call(ChannelClose { reply_code: 200, ..Default::default() }).await;
        assert!(matches!(closed, Ok(Method::ChannelCloseOk(_))), "{closed:?}");
        client = AmqpClient::connect(&node).await;
        client.confirm().await;
        for body in ["1", "2", "3"] {
            let found = client.get("jobs").await.expect("the message is in the queue");
            assert_eq!(found.body, body, "round {round}");
            client.acknowledge(&found).await;
        }
    }
}

#[tokio::test]
async fn a_client_can_still_send_queued_messages_when_its_connection_is_closed() {
    let node = start().await;
    let mut client = AmqpClient::connect(&node).await;
    let closed = client.call_connection(ConnectionClose { reply_code: 200, ..Default::default() }).await;
    assert!(matches!(closed, Ok(Method::ConnectionCloseOk(_))), "{closed:?}");
    let body = "x".repeat(4000);
    for _ in 0..500 {
        // Fails if the node has disconnected.
        client.publish("jobs", &body).await;
    }
}

#[tokio::test]
async fn copies_of_a_message_reach_the_queues_in_its_headers_once() {
    let node = start().await;
    let mut client = AmqpClient::connect(&node).await;
    for queue in ["first", "second", "third"] {
        client.declare(queue, Table::default()).await;
    }
    let (visible, hidden) = (keys(&["second", "first"]), keys(&["third", "missing"]));
    let headers: Table =
        [("CC", Value::Array(visible.items())), ("BCC", Value::Array(hidden.items()))].into_iter().collect();
    let properties = Properties { headers: Some(headers), ..Properties::default() };
    client.publish_with(to("first"), properties, "news").await;
    for queue in ["first", "second", "third"] {
        let found = client.get(queue).await.expect("a copy");
        client.acknowledge(&found).await;
        let headers = found.properties.headers.expect("headers");
        assert_eq!((headers.get("CC").is_some(), headers.get("BCC")), (true, None), "{queue}");
        assert!(client.get(queue).await.is_none(), "{queue} has the message twice");
    }
    // The client that waits for a reply gets it even if copies go to queues.
    let replies = "amq.rabbitmq.reply-to";
    client.declare("rpc", Table::default()).await;
    client
        .call(BasicConsume { queue: replies.to_owned(), no_ack: true, ..Default::default() })
        .await
        .expect("a consumer");
    let request = Properties { reply_to: Some(replies.into()), ..Properties::default() };
    client.publish_with(to("rpc"), request, "request").await;
    let request = client.get("rpc").await.expect("the request");
    let address = request.properties.reply_to.expect("an address").as_str().expect("text").to_owned();
    let copies = keys(&["second"]);
    let headers: Table = [("CC", Value::Array(copies.items()))].into_iter().collect();
    let reply = Properties { headers: Some(headers), ..Properties::default() };
    client.publish_with(to(&address), reply, "reply").await;
    assert_eq!(client.delivery().await.body, "reply");
    client.until_count("second", 1, 0).await;

    let headers: Table = [("CC", text("second"))].into_iter().collect();
    let properties = Properties { headers: Some(headers), ..Properties::default() };
    client.publish_with(to("first"), properties, "no array").await;
    assert_eq!(client.closed().await, 406);
}

#[tokio::test]
async fn each_exchange_on_the_way_of_a_message_uses_all_of_its_routing_keys() {
    let node = start().await;
    let mut client = AmqpClient::connect(&node).await;
    let arguments = [("alternate-exchange", text("amq.fanout"))].into_iter().collect();
    let (exchange, r#type) = ("orders".to_owned(), "direct".to_owned());
    client.call(ExchangeDeclare { exchange, r#type, arguments, ..Default::default() }).await.expect("new");
    let (source, destination, routing_key) = ("orders".to_owned(), "amq.topic".to_owned(), "paid".to_owned());
    client.call(ExchangeBind { source, destination, routing_key, ..Default::default() }).await.expect("bound");
    for (queue, exchange) in [("eu", "amq.topic"), ("unrouted", "amq.fanout")] {
        let queue = client.declare(queue, Table::default()).await;
        let (exchange, routing_key) = (exchange.to_owned(), "eu".to_owned());
        client.call(QueueBind { queue, exchange, routing_key, ..Default::default() }).await.expect("bound");
    }

    let copies = keys(&["eu"]);
    let headers: Table = [("CC", Value::Array(copies.items()))].into_iter().collect();
    let publish = BasicPublish { exchange: "orders".to_owned(), ..to("paid") };
    client.publish_with(publish, Properties { headers: Some(headers), ..Default::default() }, "order").await;
    assert_eq!(client.count("eu").await, Ok((1, 0)), "one key leads to the exchange, the other to the queue");
    assert_eq!(client.count("unrouted").await, Ok((0, 0)), "one of the keys has matched");
}

#[test]
fn a_cancelled_consumer_does_not_count_while_its_client_holds_a_message() {
    live(async {
        let simulated = Simulated::start(&SimDisk::new(1), seeded(1)).await;
        let mut client = simulated.amqp_client().await;
        let mut held = Vec::new();
        for (queue, auto_delete) in [("jobs", false), ("events", true)] {
            let declare = QueueDeclare { queue: queue.to_owned(), auto_delete, ..Default::default() };
            client.call(declare).await.expect("a new queue");
            client.publish(queue, queue).await;
            let (queue, consumer_tag) = (queue.to_owned(), "only".to_owned());
            let consume = BasicConsume { queue, consumer_tag, exclusive: true, ..Default::default() };
            client.call(consume).await.expect("a consumer");
            held.push(client.delivery().await);
            let began = tokio::time::Instant::now();
            client
                .call(BasicCancel { consumer_tag: "only".to_owned(), nowait: false })
                .await
                .expect("cancelled");
            assert!(
                began.elapsed() < Duration::from_millis(150),
                "no timeout is waited out: {:?}",
                began.elapsed()
            );
        }
        let mut other = simulated.amqp_client().await;
        assert_eq!(other.count("jobs").await, Ok((0, 0)));
        other.consume("jobs", 0).await.expect("the exclusive consumer has ended");
        assert_eq!(other.count("events").await, Err(404), "the last consumer has ended");

        // The client can still settle both messages. The error has closed the other channel, so nobody gets the returned one.
        client.acknowledge(&held[1]).await;
        client.reject(&held[0], true).await;
        client.until_count("jobs", 1, 0).await;
    });
}

#[tokio::test]
async fn a_client_needs_no_password_if_the_cluster_requires_no_login() {
    let node = start().await;
    let address = node.node.amqp_address().expect("the node has an AMQP listener");
    let mut client = AmqpClient::start(TcpStream::connect(address).await.expect("the node listens")).await;
    client.log_in("ANONYMOUS", b"").await.expect("no login is required");
    client.open_channel(1).await;
    client.declare("jobs", Table::default()).await;
}

#[test]
fn an_auto_delete_queue_is_gone_when_its_last_consumer_is_cancelled() {
    live(async {
        let node = Simulated::with_running_clock(|config| config).await;
        let mut client = node.amqp_client().await;
        let declare = QueueDeclare { queue: "events".to_owned(), auto_delete: true, ..Default::default() };
        client.call(declare).await.expect("a new queue");
        for tag in ["a", "b"] {
            let (queue, consumer_tag) = ("events".to_owned(), tag.to_owned());
            client.call(BasicConsume { queue, consumer_tag, ..Default::default() }).await.expect("a consumer");
        }
        client.call(BasicCancel { consumer_tag: "a".to_owned(), nowait: false }).await.expect("cancelled");
        client.until_count("events", 0, 1).await;
        client.call(BasicCancel { consumer_tag: "b".to_owned(), nowait: false }).await.expect("cancelled");
        assert_eq!(client.count("events").await, Err(404));
    });
}

#[test]
fn a_client_that_reconnects_can_consume_its_auto_delete_queue_again() {
    live(async {
        let simulated = Simulated::start(&SimDisk::new(1), seeded(1)).await;
        for _ in 0..5 {
            let mut client = simulated.amqp_client().await;
            let declare = QueueDeclare { queue: "events".to_owned(), auto_delete: true, ..Default::default() };
            client.call(declare).await.expect("the queue is new, or still exists");
            // In this time, the node looks for unused queues.
            sleep(Duration::from_secs(4)).await;
            client.consume("events", 0).await.expect("the queue still exists");
        }
    });
}

#[tokio::test]
async fn a_client_that_polls_a_queue_is_no_consumer_while_it_holds_a_message() {
    let node = start().await;
    let mut client = AmqpClient::connect(&node).await;
    client.declare("jobs", Table::default()).await;
    client.publish("jobs", "job").await;
    client.count("jobs").await.expect("the message is stored");
    let mut poller = AmqpClient::connect(&node).await;
    poller.get("jobs").await.expect("the message");
    assert_eq!(client.count("jobs").await, Ok((0, 0)));

    let delete = || QueueDelete { queue: "jobs".to_owned(), if_unused: true, ..Default::default() };
    let mut consumer = AmqpClient::connect(&node).await;
    let alone = BasicConsume { queue: "jobs".to_owned(), exclusive: true, ..Default::default() };
    consumer.call(alone).await.expect("nobody else consumes the queue");
    assert_eq!(client.call(delete()).await, Err(406), "the queue has a consumer");
    consumer.close().await;
    client.open_channel(1).await;
    client.call(delete()).await.expect("the queue is unused");
}

#[tokio::test]
async fn the_prefetch_limit_of_a_channel_applies_to_its_consumers_together() {
    let node = start().await;
    let mut client = AmqpClient::connect(&node).await;
    client.call(BasicQos { prefetch_count: 1, global: true, ..Default::default() }).await.expect("a limit");
    for queue in ["a", "b"] {
        client.declare(queue, Table::default()).await;
        let consume = BasicConsume { queue: queue.to_owned(), ..Default::default() };
        client.call(consume).await.expect("a consumer");
        client.publish(queue, queue).await;
    }
    let first = client.delivery().await;
    // The other message stays in its queue until the client has answered the first one.
    client.until_count(&first.body, 0, 1).await;
    client.until_count(if first.body == "a" { "b" } else { "a" }, 1, 1).await;
    assert!(!client.has_delivery());
    client.acknowledge(&first).await;
    assert_ne!(client.delivery().await.body, first.body);
}

#[tokio::test]
async fn dead_letters_name_all_routing_keys_and_the_original_time_to_live() {
    let node = start().await;
    let mut client = AmqpClient::connect(&node).await;
    client.declare("dead", Table::default()).await;
    let target = [("x-dead-letter-exchange", text("")), ("x-dead-letter-routing-key", text("dead"))];
    client.declare("jobs", target.into_iter().collect()).await;
    let copies = keys(&["elsewhere"]);
    let headers: Table = [("CC", Value::Array(copies.items()))].into_iter().collect();
    let properties =
        Properties { headers: Some(headers), expiration: Some("60000".into()), ..Properties::default() };
    client.publish_with(to("jobs"), properties, "job").await;
    let job = client.get("jobs").await.expect("the message");
    client.reject(&job, false).await;
    let letter = client.get("dead").await.expect("the dead letter is there at once");
    assert_eq!(letter.properties.expiration, None);
    let headers = letter.properties.headers.expect("headers");
    for name in ["x-first-death-queue", "x-last-death-queue"] {
        assert_eq!(headers.get(name), Some(text("jobs")), "{name}");
    }
    let Some(Value::Array(mut deaths)) = headers.get("x-death") else { panic!("{headers:?}") };
    let Some(Value::Table(death)) = deaths.next() else { panic!("{headers:?}") };
    assert_eq!(death.get("original-expiration"), Some(text("60000")));
    let Some(Value::Array(keys)) = death.get("routing-keys") else { panic!("{headers:?}") };
    assert_eq!(keys.collect::<Vec<_>>(), [text("jobs"), text("elsewhere")]);
}

#[tokio::test]
async fn a_message_that_may_not_wait_is_never_polled() {
    let node = start().await;
    let mut client = AmqpClient::connect(&node).await;
    client.declare("now", Table::default()).await;
    let properties = Properties { expiration: Some("0".into()), ..Properties::default() };
    client.publish_with(to("now"), properties.clone(), "late").await;
    assert!(client.get("now").await.is_none());
    client.consume("now", 0).await.expect("a consumer");
    client.publish_with(to("now"), properties, "in time").await;
    assert_eq!(client.delivery().await.body, "in time");
}

#[tokio::test]
async fn invalid_declarations_and_messages_get_the_reply_codes_of_rabbitmq() {
    let node = start().await;
    let mut client = AmqpClient::connect(&node).await;
    let secret = Secret("new".into());
    let updated =
        client.call_connection(ConnectionUpdateSecret { new_secret: secret, ..Default::default() }).await;
    assert!(matches!(updated, Ok(Method::ConnectionUpdateSecretOk(_))), "{updated:?}");

    assert_eq!(client.declare("line\r\nbreak", Table::default()).await, "linebreak");
    for argument in [("x-expires", Value::I32(0)), ("x-dead-letter-routing-key", text("dead"))] {
        let arguments = [argument].into_iter().collect();
        let declare = QueueDeclare { queue: "invalid".to_owned(), arguments, ..Default::default() };
        assert_eq!(client.call(declare).await, Err(406), "{argument:?}");
        client.open_channel(1).await;
    }
    let unknown =
        ExchangeDeclare { exchange: "x".to_owned(), r#type: "x-random".to_owned(), ..Default::default() };
    assert_eq!(client.call(unknown).await, Err(406));
    client.open_channel(1).await;
    let unnamed = ExchangeDeclare { r#type: "direct".to_owned(), ..Default::default() };
    assert_eq!(client.call(unnamed).await, Err(403));
    client.open_channel(1).await;
    let properties = Properties { user_id: Some("somebody".into()), ..Properties::default() };
    client.publish_with(to("linebreak"), properties, "").await;
    assert_eq!(client.closed().await, 406);
    client.open_channel(1).await;
    let properties = Properties { user_id: Some("guest".into()), ..Properties::default() };
    client.publish_with(to("linebreak"), properties, "mine").await;
    assert_eq!(client.get("linebreak").await.expect("the message").body, "mine");
}

#[test]
fn a_shared_prefetch_limit_is_used_up_by_one_queue_and_starves_no_other() {
    live(async {
        let simulated = Simulated::start(&SimDisk::new(1), seeded(1)).await;
        let mut client = simulated.amqp_client().await;
        client
            .call(BasicQos { prefetch_count: 12, global: true, ..Default::default() })
            .await
            .expect("a limit");
        for queue in ["busy", "quiet", "empty"] {
            client.declare(queue, Table::default()).await;
            client
                .call(BasicConsume { queue: queue.to_owned(), ..Default::default() })
                .await
                .expect("a consumer");
        }
        client.publish_together(&[("busy", "busy"); 100]).await;
        let mut held = Vec::new();
        for _ in 0..12 {
            held.push(client.delivery().await);
        }
        client.publish("quiet", "quiet").await;
        sleep(Duration::from_secs(5)).await;
        assert_eq!((client.count("busy").await, client.count("quiet").await), (Ok((88, 1)), Ok((1, 1))));
        assert!(!client.has_delivery());

        let mut next = Vec::new();
        for delivery in &held[..2] {
            client.acknowledge(delivery).await;
            next.push(client.delivery().await.body);
        }
        next.sort_unstable();
        assert_eq!(next, ["busy", "quiet"]);
        for delivery in &held[2..] {
            client.acknowledge(delivery).await;
        }
        for _ in 0..87 {
            let delivery = client.delivery().await;
            client.acknowledge(&delivery).await;
        }
        assert_eq!(client.count("busy").await, Ok((0, 1)));
    });
}

#[test]
fn a_consumer_without_acknowledgements_waits_while_the_shared_prefetch_limit_is_reached() {
    live(async {
        let simulated = Simulated::start(&SimDisk::new(1), seeded(1)).await;
        let mut client = simulated.amqp_client().await;
        client.call(BasicQos { prefetch_count: 1, global: true, ..Default::default() }).await.expect("a limit");
        for (queue, no_ack) in [("jobs", false), ("events", true)] {
            client.declare(queue, Table::default()).await;
            client
                .call(BasicConsume { queue: queue.to_owned(), no_ack, ..Default::default() })
                .await
                .expect("a consumer");
        }
        client.publish("jobs", "job").await;
        let job = client.delivery().await;
        client.publish("events", "event").await;
        sleep(Duration::from_secs(5)).await;
        client.count("events").await.expect("the queue exists");
        assert!(!client.has_delivery());
        client.acknowledge(&job).await;
        assert_eq!(client.delivery().await.body, "event");
    });
}

#[tokio::test]
async fn the_messages_that_a_cancelled_consumer_has_not_received_are_back_at_once() {
    let node = start().await;
    let mut client = AmqpClient::connect(&node).await;
    for round in 0..5 {
        let queue = client.declare("", Table::default()).await;
        client.publish_together(&[(queue.as_str(), "job"); 2000]).await;
        client.until_count(&queue, 2000, 0).await;
        let consumer_tag = "worker".to_owned();
        client
            .send(BasicConsume {
                queue: queue.clone(),
                consumer_tag: consumer_tag.clone(),
                nowait: true,
                ..Default::default()
            })
            .await;
        client.call(BasicCancel { consumer_tag, nowait: false }).await.expect("cancelled");
        let mut received = 0;
        while client.has_delivery() {
            client.delivery().await;
            received += 1;
        }
        assert_eq!(client.count(&queue).await, Ok((2000 - received, 0)), "round {round}");
    }
}

#[tokio::test]
async fn a_message_that_a_client_retries_through_a_waiting_queue_is_no_cycle() {
    let node = start().await;
    let mut client = AmqpClient::connect(&node).await;
    let to_other = |queue| {
        [
            ("x-dead-letter-exchange", text("")),
            ("x-dead-letter-routing-key", text(queue)),
            ("x-message-ttl", Value::I32(1)),
        ]
    };
    client.declare("wait", to_other("work").into_iter().collect()).await;
    client.declare("work", to_other("failed").into_iter().take(2).collect()).await;
    client.consume("work", 0).await.expect("a consumer");
    // The message has left "work" before, by the header that the client has copied.
    let earlier: Table =
        [("queue", text("work")), ("reason", text("expired")), ("count", Value::I64(1))].into_iter().collect();
    let deaths: Array = [Value::Table(earlier.fields())].into_iter().collect();
    let headers = [("x-death", Value::Array(deaths.items()))].into_iter().collect();
    let mut properties = Properties { headers: Some(headers), ..Properties::default() };
    for attempt in 1..=3 {
        client.publish_with(to("wait"), properties, "job").await;
        let delivery = client.delivery().await;
        client.acknowledge(&delivery).await;
        properties = delivery.properties;
        let headers = properties.headers.as_ref().expect("headers");
        let Some(Value::Array(mut deaths)) = headers.get("x-death") else { panic!("{headers:?}") };
        let Some(Value::Table(newest)) = deaths.next() else { panic!("{headers:?}") };
        assert_eq!(newest.get("count"), Some(Value::I64(attempt)));
    }
}

#[tokio::test]
async fn a_quorum_queue_with_dead_letters_has_rabbitmqs_delivery_limit_unless_it_is_turned_off() {
    let node = start().await;
    let mut client = AmqpClient::connect(&node).await;
    client.declare("dead", Table::default()).await;
    let quorum = [
        ("x-queue-type", text("quorum")),
        ("x-dead-letter-exchange", text("")),
        ("x-dead-letter-routing-key", text("dead")),
    ];
    for (queue, limit, expected) in
        [("default", None, 21), ("unlimited", Some(("x-delivery-limit", Value::I32(-1))), 30)]
    {
        for _ in 0..2 {
            client.declare(queue, quorum.into_iter().chain(limit).collect()).await;
        }
        client.publish(queue, "poison").await;
        let mut deliveries = 0;
        while deliveries < 30
            && let Some(delivery) = client.get(queue).await
        {
            client.reject(&delivery, true).await;
            deliveries += 1;
        }
        assert_eq!(deliveries, expected, "{queue}");
    }
    client.until_count("dead", 1, 0).await;
    client
        .declare("nsb.v2.verify-stream-flag-enabled", [("x-queue-type", text("stream"))].into_iter().collect())
        .await;
}

#[tokio::test]
async fn a_routing_key_that_is_not_utf_8_is_matched_and_delivered_byte_for_byte() {
    let node = start().await;
    let mut client = AmqpClient::connect(&node).await;
    let (queue, exchange) = (client.declare("jobs", Table::default()).await, "amq.direct".to_owned());
    let [bound, other] = [b"id.\xff", b"id.\xfe"].map(|key| highwater_amqp_wire::text_of_name(key));
    let bind =
        QueueBind { queue, exchange: exchange.clone(), routing_key: bound.clone(), ..Default::default() };
    client.call(bind).await.expect("bound");
    for routing_key in [other, bound.clone()] {
        let publish = BasicPublish { exchange: exchange.clone(), routing_key, ..Default::default() };
        client.publish_with(publish, Properties::default(), "job").await;
    }
    assert_eq!(client.get("jobs").await.expect("the message").routing_key, bound);
    assert!(client.get("jobs").await.is_none());
}

/// Celery and Dramatiq hold each delayed task unacknowledged until it is due.
#[tokio::test(flavor = "multi_thread")]
async fn a_queue_delivers_while_a_consumer_holds_very_many_messages() {
    let node = start().await;
    let (mut holder, mut worker) = (AmqpClient::connect(&node).await, AmqpClient::connect(&node).await);
    worker.declare("jobs", Table::default()).await;
    holder.consume("jobs", 0).await.expect("a consumer");
    for _ in 0..20 {
        worker.publish_together(&[("jobs", "later"); 1000]).await;
        for _ in 0..1000 {
            holder.delivery().await;
        }
    }
    worker.consume("jobs", 1).await.expect("a consumer");
    worker.publish("jobs", "due").await;
    assert_eq!(worker.delivery().await.body, "due");
}
