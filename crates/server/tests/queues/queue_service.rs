//! Work queues over gRPC: who gets which message, what happens to failed ones, and what the descriptions show.

mod writers;

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_amqp_wire::methods::{BasicPublish, QueueDeclare};
use highwater_amqp_wire::{Properties, Table, Value};
use highwater_harness::{eventually, soon};
use highwater_proto::v1;
use highwater_proto::v1::take_messages_request::Message as Wanted;
use tokio::time::sleep;

use crate::support::amqp_client::{AmqpClient, with_amqp};
use crate::support::simulated::{Simulated, live};
use crate::support::work_queues::{Queues, Taker, body, create, describe, put, queues, until_length};
use crate::support::{TestNode, code, three_nodes, until_healthy};

#[tokio::test]
async fn a_message_is_finished_or_comes_again_or_becomes_a_dead_letter_that_can_be_moved_back() {
    let node = TestNode::start().await;
    let mut queues = queues(&node).await;
    assert!(create(&mut queues, "emails", "emails.failed").await.is_new);
    assert!(!create(&mut queues, "emails", "emails.failed").await.is_new);
    put(&mut queues, "emails", &["ada", "bob", "eve"]).await;

    let mut taker = Taker::start(&mut queues, "emails", 2).await;
    let (ada, bob) = (taker.next().await, taker.next().await);
    assert_eq!((body(&ada), body(&bob), bob.is_redelivered), ("ada", "bob", false));
    let described = until_length(&mut queues, "emails", 1, 2).await;
    assert!(described.queue.expect("a queue").oldest_ms.is_some());
    assert_eq!(described.held.iter().map(|held| held.offset).collect::<Vec<_>>(), [0, 1]);
    assert!(described.held[0].client.starts_with("worker@127.0.0.1:"), "{:?}", described.held);
    assert_eq!((described.consumers[0].held, described.consumers[0].capacity), (2, 2));

    taker.finish(&ada).await;
    let eve = taker.next().await;
    assert_eq!(body(&eve), "eve");
    taker.send(Wanted::Requeue(v1::RequeueMessages { delivery_ids: vec![bob.delivery_id], delay_ms: 50 }));
    let again = taker.next().await;
    assert_eq!((body(&again), again.returns, again.is_redelivered), ("bob", 1, true));
    let error = "no such address".to_owned();
    taker.send(Wanted::Reject(v1::RejectMessages { delivery_ids: vec![eve.delivery_id], error }));
    taker.until_stored(&eve).await;
    taker.finish(&again).await;
    taker.close().await;

    let letters = until_length(&mut queues, "emails", 0, 0).await.dead_letters;
    let letter = letters.first().expect("a dead letter");
    assert_eq!((letter.queue.as_str(), letter.from_queue.as_str()), ("emails.failed", "emails"));
    assert_eq!((letter.reason.as_str(), letter.error.as_str()), ("rejected", "no such address"));
    assert_eq!(describe(&mut queues, "emails.failed").await.dead_letters, letters);

    let request = v1::RedriveQueueRequest { name: "emails.failed".to_owned(), ..Default::default() };
    let moved = soon("moved", queues.redrive_queue(request)).await.expect("moved").into_inner();
    assert_eq!((moved.moved, moved.kept, moved.is_done), (1, 0, true));
    until_length(&mut queues, "emails.failed", 0, 0).await;
    let mut taker = Taker::start(&mut queues, "emails", 1).await;
    let eve = taker.next().await;
    assert_eq!((body(&eve), eve.returns, eve.headers.len()), ("eve", 0, 0), "it is as it was");
}

#[tokio::test]
async fn messages_without_an_outcome_return_when_the_stream_ends_and_stop_keeps_them() {
    let node = TestNode::start().await;
    let mut queues = queues(&node).await;
    create(&mut queues, "jobs", "").await;
    let mut first = Taker::start(&mut queues, "jobs", 1).await;
    put(&mut queues, "jobs", &["1", "2"]).await;
    let held = first.next().await;
    first.send(Wanted::Stop(v1::StopMessages {}));
    first.finish(&held).await;
    let mut second = Taker::start(&mut queues, "jobs", 1).await;
    let held = second.next().await;
    assert_eq!(body(&held), "2", "the first consumer wants no more");
    assert_eq!((held.returns, held.is_redelivered), (0, false), "no client has received it");
    first.close().await;

    second.close().await;
    let mut third = Taker::start(&mut queues, "jobs", 1).await;
    let held = third.next().await;
    assert_eq!((body(&held), held.is_redelivered), ("2", true));
    drop(third);
    let mut last = Taker::start(&mut queues, "jobs", 1).await;
    let held = last.next().await;
    assert_eq!(body(&held), "2", "the connection of its consumer broke");
    last.finish(&held).await;
    until_length(&mut queues, "jobs", 0, 0).await;
}

#[tokio::test]
async fn one_message_can_be_taken_without_waiting() {
    let node = TestNode::start().await;
    let mut queues = queues(&node).await;
    create(&mut queues, "jobs", "").await;
    let start = v1::TakeMessagesStart { queue: "jobs".to_owned(), takes_one: true, ..Default::default() };
    let mut taker = Taker::start_with(&mut queues, start.clone()).await.expect("a consumer");
    assert!(!taker.read().await, "the queue is empty");
    put(&mut queues, "jobs", &["1", "2"]).await;
    let mut taker = Taker::start_with(&mut queues, start).await.expect("a consumer");
    let only = taker.next().await;
    taker.finish(&only).await;
    taker.close().await;
    until_length(&mut queues, "jobs", 1, 0).await;
}

#[tokio::test]
async fn one_message_can_be_taken_at_once_although_its_queue_has_priorities() {
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_amqp).await;
    let mut rabbit = AmqpClient::connect(&node).await;
    rabbit.declare("jobs", [("x-max-priority", Value::I32(5))].into_iter().collect()).await;
    let mut queues = queues(&node).await;
    let start = v1::TakeMessagesStart { queue: "jobs".to_owned(), takes_one: true, ..Default::default() };
    for number in ["1", "2", "3"] {
        put(&mut queues, "jobs", &[number]).await;
        let mut taker = Taker::start_with(&mut queues, start.clone()).await.expect("a consumer");
        let only = taker.next().await;
        assert_eq!(body(&only), number);
        taker.finish(&only).await;
    }
}

#[tokio::test]
async fn clients_of_rabbitmq_and_of_grpc_share_a_queue() {
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_amqp).await;
    let mut queues = queues(&node).await;
    create(&mut queues, "jobs", "").await;
    let mut rabbit = AmqpClient::connect(&node).await;
    let durable = QueueDeclare { queue: "jobs".to_owned(), durable: true, ..Default::default() };
    rabbit.call(durable).await.expect("the queue has the properties that most clients declare");
    let headers: Table = [("user", Value::LongString(b"ada")), ("tries", Value::I32(3))].into_iter().collect();
    let mut properties = Properties { headers: Some(headers), ..Properties::default() };
    properties.content_type = Some("text/plain".into());
    let publish = BasicPublish { routing_key: "jobs".to_owned(), ..Default::default() };
    rabbit.publish_with(publish, properties, "from rabbit").await;
    let mut taker = Taker::start(&mut queues, "jobs", 1).await;
    let taken = taker.next().await;
    let headers: Vec<_> =
        taken.headers.iter().map(|header| (header.key.as_str(), header.value.as_deref())).collect();
    let expected: [(&str, Option<&[u8]>); 3] =
        [("content-type", Some(b"text/plain")), ("user", Some(b"ada")), ("tries", Some(b"3"))];
    assert_eq!((body(&taken), headers.as_slice()), ("from rabbit", &expected[..]));
    taker.finish(&taken).await;
    taker.close().await;

    let header = v1::Header { key: "user".to_owned(), value: Some("eve".into()) };
    let message = v1::NewQueueMessage { body: "from grpc".into(), headers: vec![header], ..Default::default() };
    let request = v1::PutMessagesRequest {
        queue: "jobs".to_owned(),
        messages: vec![message],
        delay_ms: 0,
        ..Default::default()
    };
    queues.put_messages(request).await.expect("put");
    rabbit.consume("jobs", 1).await.expect("a consumer");
    let delivery = rabbit.delivery().await;
    let user = delivery
        .properties
        .headers
        .as_ref()
        .and_then(|headers| Some(headers.get("user")?.as_str()?.to_owned()));
    assert_eq!((delivery.body.as_str(), user.as_deref()), ("from grpc", Some("eve")));
    let held = until_length(&mut queues, "jobs", 0, 1).await.held;
    assert!(held[0].client.contains("@127.0.0.1:"), "{held:?}");
}

#[tokio::test]
async fn a_full_queue_rejects_messages_until_one_is_taken() {
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_amqp).await;
    let mut rabbit = AmqpClient::connect(&node).await;
    let limit = [("x-max-length", Value::I32(1)), ("x-overflow", Value::LongString(b"reject-publish"))];
    rabbit.declare("short", limit.into_iter().collect()).await;
    let mut queues = queues(&node).await;
    put(&mut queues, "short", &["1"]).await;
    let message = v1::NewQueueMessage { body: "2".into(), ..Default::default() };
    let request = v1::PutMessagesRequest {
        queue: "short".to_owned(),
        messages: vec![message],
        delay_ms: 0,
        ..Default::default()
    };
    let full = queues.put_messages(request.clone()).await.expect_err("the queue is full");
    assert_eq!(code(&full), "THROTTLED");
    let mut taker = Taker::start(&mut queues, "short", 1).await;
    let first = taker.next().await;
    taker.finish(&first).await;
    eventually("there is room again", async || queues.put_messages(request.clone()).await.is_ok()).await;
}

#[tokio::test]
async fn queues_are_listed_purged_and_deleted_and_errors_name_the_queue() {
    let node = TestNode::start().await;
    let mut queues = queues(&node).await;
    for name in ["a", "b", "jobs@eu"] {
        create(&mut queues, name, "").await;
    }
    put(&mut queues, "jobs@eu", &["1", "2", "3"]).await;
    let mut request = v1::ListQueuesRequest { page_size: 2, ..Default::default() };
    let page = queues.list_queues(request.clone()).await.expect("listed").into_inner();
    assert_eq!(page.queues.iter().map(|queue| queue.name.as_str()).collect::<Vec<_>>(), ["a", "b"]);
    request.page_token = page.next_page_token;
    let page = queues.list_queues(request).await.expect("listed").into_inner();
    assert_eq!((page.queues.len(), page.next_page_token.as_str()), (1, ""));
    assert_eq!((page.queues[0].topic.as_str(), page.queues[0].waiting), ("_queue.jobs-40eu", 3));

    let name = || "jobs@eu".to_owned();
    let purged = queues
        .purge_queue(v1::PurgeQueueRequest { name: name(), ..Default::default() })
        .await
        .expect("purged")
        .into_inner();
    assert_eq!(purged.purged, 3);
    assert_eq!(until_length(&mut queues, "jobs@eu", 0, 0).await.queue.expect("a queue").oldest_ms, None);
    let other = v1::CreateQueueRequest { name: name(), delivery_limit: Some(3), ..Default::default() };
    let refused = queues.create_queue(other).await.expect_err("it has other settings");
    assert!(code(&refused) == "INVALID_REQUEST" && refused.message().contains("x-delivery-limit"), "{refused}");
    queues.delete_queue(v1::DeleteQueueRequest { name: name(), ..Default::default() }).await.expect("deleted");
    let missing = queues
        .delete_queue(v1::DeleteQueueRequest { name: name(), ..Default::default() })
        .await
        .expect_err("it is gone");
    assert_eq!((code(&missing).as_str(), missing.message()), ("UNKNOWN_QUEUE", "there is no queue 'jobs@eu'"));
    let request = v1::PutMessagesRequest { queue: name(), ..Default::default() };
    assert_eq!(code(&queues.put_messages(request).await.expect_err("it is gone")), "UNKNOWN_QUEUE");
}

#[test]
fn messages_that_expired_or_were_returned_too_often_become_dead_letters() {
    live(async {
        let node = Simulated::with_running_clock(|config| config).await;
        let mut queues = Queues::new(node.channel());
        let request = |name: &str| v1::CreateQueueRequest {
            name: name.to_owned(),
            dead_letter_queue: "failed".to_owned(),
            ..Default::default()
        };
        let expiring = v1::CreateQueueRequest { message_ttl_ms: Some(1), ..request("expiring") };
        queues.create_queue(expiring).await.expect("created");
        let limited = v1::CreateQueueRequest { delivery_limit: Some(1), ..request("limited") };
        queues.create_queue(limited).await.expect("created");
        put(&mut queues, "expiring", &["late"]).await;
        until_length(&mut queues, "failed", 1, 0).await;

        put(&mut queues, "limited", &["poison"]).await;
        let mut taker = Taker::start(&mut queues, "limited", 1).await;
        for returns in 0..2 {
            let poison = taker.next().await;
            assert_eq!(poison.returns, returns);
            taker.send(Wanted::Requeue(v1::RequeueMessages {
                delivery_ids: vec![poison.delivery_id],
                delay_ms: 0,
            }));
        }
        let letters = until_length(&mut queues, "failed", 2, 0).await.dead_letters;
        let reasons: BTreeSet<_> = letters.iter().map(|letter| letter.reason.as_str()).collect();
        assert_eq!(reasons, BTreeSet::from(["delivery_limit", "expired"]));
    });
}

/// The same rule as for RabbitMQ's clients.
#[tokio::test]
async fn a_message_with_a_time_to_live_of_zero_reaches_a_waiting_consumer_and_expires_when_it_returns() {
    let node = TestNode::start().await;
    let mut queues = queues(&node).await;
    create(&mut queues, "now", "failed").await;
    let mut taker = Taker::start(&mut queues, "now", 1).await;
    let message = v1::NewQueueMessage { body: "urgent".into(), ttl_ms: Some(0), ..Default::default() };
    let request = v1::PutMessagesRequest {
        queue: "now".to_owned(),
        messages: vec![message],
        delay_ms: 0,
        ..Default::default()
    };
    queues.put_messages(request).await.expect("stored");
    let urgent = taker.next().await;
    taker.send(Wanted::Requeue(v1::RequeueMessages { delivery_ids: vec![urgent.delivery_id], delay_ms: 0 }));
    let letters = until_length(&mut queues, "failed", 1, 0).await.dead_letters;
    assert_eq!(letters.iter().map(|letter| letter.reason.as_str()).collect::<Vec<_>>(), ["expired"]);
    until_length(&mut queues, "now", 0, 0).await;
}

#[tokio::test]
async fn changed_settings_apply_to_waiting_messages_and_to_connected_consumers() {
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_amqp).await;
    let mut rabbit = AmqpClient::connect(&node).await;
    rabbit.declare("jobs", Table::default()).await;
    rabbit.declare("emails", Table::default()).await;
    rabbit.consume("emails", 1).await.expect("a consumer");
    let mut queues = queues(&node).await;
    let mut taker = Taker::start(&mut queues, "jobs", 1).await;
    put(&mut queues, "jobs", &["1", "2", "3"]).await;
    let first = taker.next().await;

    let change = |name: &str| v1::AlterQueueRequest {
        name: name.to_owned(),
        dead_letter_queue: Some("failed".to_owned()),
        max_messages: Some(1),
        overflow: v1::QueueOverflow::DropOldest.into(),
        ..Default::default()
    };
    for name in ["jobs", "emails"] {
        queues.alter_queue(change(name)).await.expect("changed");
    }
    let dropped = until_length(&mut queues, "failed", 1, 0).await.dead_letters;
    assert_eq!(dropped[0].reason, "maxlen", "two messages were waiting");
    taker.finish(&first).await;
    let third = taker.next().await;
    assert_eq!((body(&third), taker.has_dead_letters), ("3", true));
    let error = "no such job".to_owned();
    taker.send(Wanted::Reject(v1::RejectMessages { delivery_ids: vec![third.delivery_id], error }));
    taker.until_stored(&third).await;
    rabbit.publish("emails", "4").await;
    let delivery = rabbit.delivery().await;
    rabbit.reject(&delivery, false).await;
    until_length(&mut queues, "failed", 3, 0).await;

    // The node closes the channel if a declaration does not match the queue.
    rabbit.declare("jobs", Table::default()).await;
    let shown = describe(&mut queues, "jobs").await.queue.expect("a queue");
    assert_eq!((shown.max_messages, shown.dead_letter_queues), (Some(1), vec!["failed".to_owned()]));
    let refused =
        queues.alter_queue(change("failed")).await.expect_err("the queue would get its own dead letters");
    assert_eq!(code(&refused), "INVALID_REQUEST");
    let missing = queues.alter_queue(change("missing")).await.expect_err("there is no such queue");
    assert_eq!(code(&missing), "UNKNOWN_QUEUE");
}

#[tokio::test]
async fn a_limit_that_is_set_together_with_a_dead_letter_queue_loses_no_message() {
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_amqp).await;
    let mut queues = queues(&node).await;
    create(&mut queues, "failed", "").await;
    let names: Vec<String> = (0..10).map(|number| format!("jobs-{number}")).collect();
    for name in &names {
        // With priorities, the upkeep looks at each new message at once.
        let request =
            v1::CreateQueueRequest { name: name.clone(), max_priority: Some(1), ..Default::default() };
        queues.create_queue(request).await.expect("created");
        put(&mut queues, name, &["old"]).await;
    }
    for name in &names {
        let (dead_letter_queue, max_messages) = (Some("failed".to_owned()), Some(1));
        let change = v1::AlterQueueRequest {
            name: name.clone(),
            dead_letter_queue,
            max_messages,
            overflow: v1::QueueOverflow::DropOldest.into(),
            ..Default::default()
        };
        queues.alter_queue(change).await.expect("changed");
        put(&mut queues, name, &["new"]).await;
    }
    until_length(&mut queues, "failed", 10, 0).await;
}

#[tokio::test]
async fn every_node_serves_every_queue() {
    let nodes = three_nodes().await;
    until_healthy(&nodes[0], 3).await;
    let mut clients = Vec::new();
    for node in &nodes {
        clients.push(queues(node).await);
    }
    let names = ["a", "b", "c", "d"];
    for (index, name) in names.iter().enumerate() {
        create(&mut clients[index % 3], name, "").await;
        // While a queue's partition has no stable leader, clients repeat the call.
        let message = v1::NewQueueMessage { body: "hello".into(), ..Default::default() };
        let request = v1::PutMessagesRequest {
            queue: (*name).to_owned(),
            messages: vec![message],
            delay_ms: 0,
            ..Default::default()
        };
        eventually("the message is durable", async || {
            clients[(index + 1) % 3].put_messages(request.clone()).await.is_ok()
        })
        .await;
    }
    for client in &mut clients {
        for name in names {
            until_length(client, name, 1, 0).await;
        }
    }
    for (index, name) in names.iter().enumerate() {
        let mut taker = Taker::start(&mut clients[(index + 2) % 3], name, 1).await;
        let message = taker.next().await;
        let held = until_length(&mut clients[index % 3], name, 0, 1).await.held;
        assert!(held[0].client.starts_with("worker@"), "{held:?}");
        taker.finish(&message).await;
        until_length(&mut clients[(index + 1) % 3], name, 0, 0).await;
    }
}

#[tokio::test]
async fn clients_of_rabbitmq_answer_calls_over_grpc_until_the_caller_is_gone() {
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_amqp).await;
    let (mut queues, mut rabbit) = (queues(&node).await, AmqpClient::connect(&node).await);
    create(&mut queues, "rpc", "").await;
    rabbit.consume("rpc", 1).await.expect("a consumer");
    let mut replies =
        queues.receive_replies(v1::ReceiveRepliesRequest::default()).await.expect("a stream").into_inner();
    let first = soon("an address", replies.message()).await.expect("no error").expect("a response");
    let message = v1::NewQueueMessage {
        body: "2 + 2".into(),
        reply_to: first.address.clone(),
        correlation_id: "7".to_owned(),
        ..Default::default()
    };
    let request = v1::PutMessagesRequest {
        queue: "rpc".to_owned(),
        messages: vec![message],
        delay_ms: 0,
        ..Default::default()
    };
    queues.put_messages(request).await.expect("put");

    let call = rabbit.delivery().await.properties;
    let reply_to = call.reply_to.expect("an address").as_str().expect("text").to_owned();
    assert_eq!(reply_to, first.address);
    let properties = Properties { correlation_id: call.correlation_id, ..Properties::default() };
    let publish = BasicPublish { routing_key: reply_to, ..Default::default() };
    rabbit.publish_with(publish, properties, "4").await;
    let response = soon("a reply", replies.message()).await.expect("no error").expect("a response");
    let reply = response.reply.expect("a reply");
    let header = v1::Header { key: "correlation-id".to_owned(), value: Some("7".into()) };
    assert_eq!((reply.body, reply.headers), ("4".into(), vec![header]));

    drop(replies);
    let late = v1::NewQueueMessage { body: "late".into(), ..Default::default() };
    let late = v1::PutMessagesRequest {
        queue: first.address,
        messages: vec![late],
        delay_ms: 0,
        ..Default::default()
    };
    let refused = soon("the address is closed with its stream", async {
        loop {
            if let Err(status) = queues.put_messages(late.clone()).await {
                return status;
            }
            sleep(Duration::from_millis(10)).await;
        }
    });
    assert_eq!(code(&refused.await), "UNKNOWN_QUEUE");
}

#[tokio::test]
async fn a_queue_gets_the_messages_of_an_exchange_that_it_is_subscribed_to() {
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_amqp).await;
    let (mut queues, mut rabbit) = (queues(&node).await, AmqpClient::connect(&node).await);
    let publish = |routing_key: &str| v1::PublishMessagesRequest {
        exchange: "shop".to_owned(),
        routing_key: routing_key.to_owned(),
        messages: vec![v1::NewQueueMessage { body: routing_key.to_owned().into(), ..Default::default() }],
        ..Default::default()
    };
    let subscribe = |routing_keys: &[&str]| v1::SubscribeQueueRequest {
        queue: "log".to_owned(),
        exchange: "shop".to_owned(),
        routing_keys: routing_keys.iter().map(|key| (*key).to_owned()).collect(),
        ..Default::default()
    };
    let missing = queues.subscribe_queue(subscribe(&["#"])).await.expect_err("there is no such queue");
    assert_eq!(code(&missing), "UNKNOWN_QUEUE");
    create(&mut queues, "log", "").await;
    for (routing_keys, expected) in
        [(&["order.*", "user.joined"][..], [1, 1]), (&["user.#"][..], [0, 1]), (&[][..], [0, 0])]
    {
        queues.subscribe_queue(subscribe(routing_keys)).await.expect("subscribed");
        for (routing_key, expected) in ["order.paid", "user.joined"].into_iter().zip(expected) {
            let published =
                queues.publish_messages(publish(routing_key)).await.expect("published").into_inner();
            assert_eq!(published.queues, expected, "{routing_key} with {routing_keys:?}");
        }
    }
    queues.subscribe_queue(subscribe(&["by.rabbit"])).await.expect("subscribed");
    let by_rabbit =
        BasicPublish { exchange: "shop".to_owned(), routing_key: "by.rabbit".to_owned(), ..Default::default() };
    rabbit.publish_with(by_rabbit, Properties::default(), "by.rabbit").await;
    let mut taker = Taker::start(&mut queues, "log", 1).await;
    for expected in ["order.paid", "user.joined", "user.joined", "by.rabbit"] {
        let taken = taker.next().await;
        assert_eq!((taken.routing_key.as_str(), body(&taken)), (expected, expected));
        taker.finish(&taken).await;
    }
    let nowhere = v1::PublishMessagesRequest { exchange: String::new(), ..publish("log") };
    let refused = queues.publish_messages(nowhere).await.expect_err("it names no exchange");
    assert_eq!(code(&refused), "INVALID_REQUEST");
}

#[tokio::test]
async fn if_two_clients_subscribe_a_queue_at_the_same_time_the_last_one_decides() {
    let node = TestNode::start().await;
    let (mut first, mut second) = (queues(&node).await, queues(&node).await);
    create(&mut first, "log", "").await;
    for exchange in ["shop", "bank", "club"] {
        let subscribe = |routing_key: &str| v1::SubscribeQueueRequest {
            queue: "log".to_owned(),
            exchange: exchange.to_owned(),
            routing_keys: vec![routing_key.to_owned()],
            ..Default::default()
        };
        let (a, b) =
            tokio::join!(first.subscribe_queue(subscribe("a")), second.subscribe_queue(subscribe("b")));
        a.and(b).expect("subscribed");
        let mut reached = 0;
        for routing_key in ["a", "b"] {
            let event = v1::PublishMessagesRequest {
                exchange: exchange.to_owned(),
                routing_key: routing_key.to_owned(),
                messages: vec![v1::NewQueueMessage::default()],
                ..Default::default()
            };
            reached += first.publish_messages(event).await.expect("published").into_inner().queues;
        }
        assert_eq!(reached, 1, "the queue gets the messages that one of the clients has asked for");
    }
}

#[tokio::test]
async fn an_event_reaches_the_other_queues_although_one_of_them_is_being_deleted() {
    let node = TestNode::start().await;
    let (mut first, mut second) = (queues(&node).await, queues(&node).await);
    let subscribe = |queue: &str| v1::SubscribeQueueRequest {
        queue: queue.to_owned(),
        exchange: "shop".to_owned(),
        routing_keys: vec!["#".to_owned()],
        ..Default::default()
    };
    create(&mut first, "log", "").await;
    first.subscribe_queue(subscribe("log")).await.expect("subscribed");
    for _ in 0..20 {
        create(&mut first, "other", "").await;
        first.subscribe_queue(subscribe("other")).await.expect("subscribed");
        let event = v1::PublishMessagesRequest {
            exchange: "shop".to_owned(),
            routing_key: "order.paid".to_owned(),
            messages: vec![v1::NewQueueMessage::default()],
            ..Default::default()
        };
        let delete = v1::DeleteQueueRequest { name: "other".to_owned(), ..Default::default() };
        let (deleted, published) = tokio::join!(first.delete_queue(delete), second.publish_messages(event));
        deleted.expect("deleted");
        published.expect("published");
    }
    until_length(&mut first, "log", 20, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_can_be_taken_as_soon_as_it_is_confirmed() {
    let node = TestNode::start().await;
    let client = highwater_client::Client::connect([node.node.grpc_address().to_string()]).expect("an address");
    client.admin().create_queue(highwater_client::NewQueue::new("jobs")).await.expect("created");
    let (queue, mut held) = (client.queue("jobs"), None);
    // While a message is held, the node follows the queue's log instead of asking where it ends.
    for number in 0..200 {
        soon("the message is stored", queue.put("a job")).await.expect("put");
        let taken = soon("the node responds", queue.get()).await.expect("taken");
        let taken = taken.unwrap_or_else(|| panic!("message {number} is not there"));
        match held {
            None => held = Some(taken),
            Some(_) => soon("it is finished", taken.finish()).await.expect("stored"),
        }
    }
}
