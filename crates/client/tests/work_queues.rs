//! Tests work queues as applications use them, against a complete in-process node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use highwater_client::v1::{QueuePolicy, SetDefinitionRequest};
use highwater_client::{
    Client, ClientError, ErrorCode, Header, MessageHandler, NewMessage, NewQueue, QueueMessage,
    QueueWorkerConfig,
};
use highwater_harness::{eventually, free_address, in_time, start_in_process};
use highwater_server::{EmbeddedNode, Node, NodeConfig};
use tokio::sync::{Semaphore, mpsc};

use crate::embedded_node;

/// Starts a node with the queue "emails", whose dead letters go to "emails.failed".
async fn node() -> (EmbeddedNode, Client) {
    let (node, client) = embedded_node::start().await;
    let queue = NewQueue::new("emails").dead_letter_queue("emails.failed");
    assert!(in_time(client.admin().create_queue(queue)).await.expect("created"));
    (node, client)
}

/// Waits until a queue has this many messages.
async fn until_length(client: &Client, queue: &str, length: u64) {
    let has_length = async || client.queue(queue).len().await.expect("a length") == length;
    eventually(&format!("{queue} has {length} messages"), has_length).await;
}

#[tokio::test]
async fn a_message_is_finished_returned_or_rejected() {
    let (_node, client) = node().await;
    let emails = client.queue("emails");
    assert!(in_time(emails.get()).await.expect("no error").is_none());
    in_time(emails.put(NewMessage::new("ada").header("kind", "welcome"))).await.expect("put");
    in_time(emails.put_all(["bob", "eve"])).await.expect("put");
    assert_eq!(in_time(emails.len()).await, Ok(3));

    let ada = in_time(emails.get()).await.expect("no error").expect("a message");
    assert_eq!((&*ada.message.text(), ada.message.returns), ("ada", 0));
    assert_eq!(ada.message.record.headers, [Header::new("kind", Some("welcome".into()))]);
    in_time(ada.finish()).await.expect("stored");
    let bob = in_time(emails.get()).await.expect("no error").expect("a message");
    in_time(bob.requeue(Duration::ZERO)).await.expect("stored");
    let mut consumer = emails.consumer(2);
    let bob = in_time(consumer.next()).await.expect("a message");
    assert_eq!((&*bob.message.text(), bob.message.returns), ("bob", 1));
    let eve = in_time(consumer.next()).await.expect("a message");
    in_time(eve.reject("no such address")).await.expect("stored");
    drop(bob);
    let bob = in_time(consumer.next()).await.expect("a dropped message comes again");
    in_time(bob.finish()).await.expect("stored");
    in_time(consumer.close()).await.expect("closed");
    assert_eq!(in_time(emails.is_empty()).await, Ok(true));

    let failed = in_time(client.admin().describe_queue("emails")).await.expect("described").dead_letters;
    assert_eq!(failed[0].error, "no such address");
    assert_eq!(in_time(client.admin().redrive_queue("emails.failed")).await.expect("moved").moved, 1);
    assert_eq!(in_time(client.admin().purge_queue("emails")).await, Ok(1));
    in_time(client.admin().delete_queue("emails")).await.expect("deleted");
    let missing = in_time(emails.put("late")).await.expect_err("the queue is deleted");
    assert_eq!(missing.code(), Some(ErrorCode::UnknownQueue));
    let mut worker = emails.work(async |_: QueueMessage| Ok::<(), String>(()));
    assert_eq!(in_time(worker.wait()).await.expect_err("no queue").code(), Some(ErrorCode::UnknownQueue));
}

#[tokio::test]
async fn a_consumer_connects_although_every_wait_for_a_message_is_cancelled() {
    let (_node, client) = node().await;
    let emails = client.queue("emails");
    in_time(emails.put_all(["ada", "bob"])).await.expect("put");
    let mut consumer = emails.consumer(1);
    let first = in_time(async {
        loop {
            match consumer.next().now_or_never() {
                Some(first) => break first.expect("a message"),
                None => tokio::task::yield_now().await,
            }
        }
    })
    .await;
    // No abandoned connection has taken the message before.
    assert_eq!((&*first.message.text(), first.message.is_redelivered), ("ada", false));
}

/// Handles messages as their text says, and reports each attempt.
struct Scripted(mpsc::UnboundedSender<(String, u32)>);

impl MessageHandler for Scripted {
    type Error = String;

    async fn handle(&self, message: QueueMessage) -> Result<(), String> {
        let text = message.text().into_owned();
        self.0.send((text.clone(), message.returns)).expect("the test listens");
        match text.as_str() {
            "recovers" if message.returns == 1 => Ok(()),
            "panics" => panic!("out of cheese"),
            "is good" => Ok(()),
            _ => Err(format!("it {text}")),
        }
    }

    fn is_permanent(&self, error: &String) -> bool {
        error.contains("never works")
    }
}

#[tokio::test]
async fn failed_messages_are_retried_and_end_as_dead_letters_with_the_last_error() {
    let (_node, client) = node().await;
    let emails = client.queue("emails");
    let (attempts, mut attempted) = mpsc::unbounded_channel();
    let config = QueueWorkerConfig {
        attempts_max: 3,
        backoff_min: Duration::from_millis(1),
        ..QueueWorkerConfig::default()
    };
    let worker = emails.work_with(config, Scripted(attempts)).expect("valid settings");
    in_time(emails.put_all(["is good", "recovers", "fails", "panics", "never works"])).await.expect("put");
    until_length(&client, "emails", 0).await;
    in_time(worker.stop()).await.expect("stopped in good order");

    let mut counts = BTreeMap::new();
    while let Ok((text, _)) = attempted.try_recv() {
        *counts.entry(text).or_insert(0) += 1;
    }
    let expected = [("fails", 3), ("is good", 1), ("never works", 1), ("panics", 3), ("recovers", 2)];
    assert_eq!(counts, expected.map(|(text, count)| (text.to_owned(), count)).into());
    let failed = in_time(client.admin().describe_queue("emails")).await.expect("described").dead_letters;
    let mut errors: Vec<_> = failed.into_iter().map(|letter| letter.error).collect();
    errors.sort_unstable();
    assert_eq!(errors, ["it fails", "it never works", "the handler panicked: out of cheese"]);
}

#[tokio::test]
async fn a_stopped_worker_finishes_what_it_has_begun_and_leaves_the_rest() {
    let (_node, client) = node().await;
    let emails = client.queue("emails");
    in_time(emails.put_all(["1", "2", "3", "4"])).await.expect("put");
    let (begun, mut begins) = mpsc::unbounded_channel();
    let gate = Arc::new(Semaphore::new(0));
    let config = QueueWorkerConfig { concurrency: 2, ..QueueWorkerConfig::default() };
    let handler = {
        let gate = Arc::clone(&gate);
        move |message: QueueMessage| {
            begun.send(message.text().into_owned()).expect("the test listens");
            let gate = Arc::clone(&gate);
            async move { gate.acquire().await.map(|permit| permit.forget()) }
        }
    };
    let worker = emails.work_with(config, handler).expect("valid settings");
    assert_eq!(
        (in_time(begins.recv()).await.as_deref(), in_time(begins.recv()).await.as_deref()),
        (Some("1"), Some("2"))
    );
    let stopping = tokio::spawn(worker.stop());
    // The worker has stopped to consume once the queue has no consumer that could take more messages.
    eventually("the worker takes no more messages", async || {
        let described = client.admin().describe_queue("emails").await.expect("described");
        described.consumers.iter().all(|consumer| consumer.capacity == 0)
    })
    .await;
    gate.add_permits(2);
    in_time(stopping).await.expect("no panic").expect("stopped in good order");
    assert!(begins.try_recv().is_err(), "it has begun another message");
    until_length(&client, "emails", 2).await;
}

async fn serve(data: &Path, grpc: SocketAddr) -> Node {
    let config = NodeConfig::local(data.to_owned()).on_free_ports();
    start_in_process(Node::start(NodeConfig { grpc, ..config })).await
}

#[tokio::test]
async fn a_worker_continues_after_its_node_has_restarted() {
    let data = tempfile::tempdir().expect("a directory");
    let address = free_address();
    let node = serve(data.path(), address).await;
    let client = Client::connect([address.to_string()]).expect("a client");
    in_time(client.admin().create_queue(NewQueue::new("jobs"))).await.expect("created");
    let (done, mut handled) = mpsc::unbounded_channel();
    let worker = client.queue("jobs").work(move |message: QueueMessage| {
        let sent = done.send(message.text().into_owned());
        async move { sent }
    });
    in_time(client.queue("jobs").put("before")).await.expect("put");
    assert_eq!(in_time(handled.recv()).await.as_deref(), Some("before"));
    until_length(&client, "jobs", 0).await;
    in_time(node.shutdown()).await.expect("a clean shutdown");
    let _node = serve(data.path(), address).await;
    in_time(client.queue("jobs").put("after")).await.expect("put");
    assert_eq!(in_time(handled.recv()).await.as_deref(), Some("after"));
    in_time(worker.stop()).await.expect("stopped in good order");
}

#[tokio::test]
async fn messages_with_a_higher_priority_come_first_and_expired_ones_never() {
    let (_node, client) = node().await;
    let queue = NewQueue::new("jobs").max_priority(9);
    assert!(in_time(client.admin().create_queue(queue)).await.expect("created"));
    let jobs = client.queue("jobs");
    let expired = NewMessage::new("expired").ttl(Duration::from_millis(1));
    let messages = [expired, "low".into(), NewMessage::new("high").priority(9).ttl(Duration::from_secs(600))];
    in_time(jobs.put_all(messages)).await.expect("put");
    until_length(&client, "jobs", 2).await;
    let mut consumer = jobs.consumer(1);
    for expected in ["high", "low"] {
        let held = in_time(consumer.next()).await.expect("a message");
        assert_eq!(held.message.text(), expected);
        in_time(held.finish()).await.expect("stored");
    }
}

#[tokio::test]
async fn calls_and_events_stay_in_the_virtual_host_of_their_client() {
    let (_node, client) = node().await;
    let missing = in_time(client.in_virtual_host("Zürich")).await.expect_err("no such host");
    assert_eq!(missing.code(), Some(ErrorCode::UnknownQueue));
    let host =
        SetDefinitionRequest { kind: "vhosts".to_owned(), definition: r#"{"name": "Zürich"}"#.to_owned() };
    in_time(client.admin().set_definition(&host)).await.expect("created");
    let hosted = in_time(client.in_virtual_host("Zürich")).await.expect("the host exists");
    assert!(in_time(hosted.admin().create_queue(NewQueue::new("emails"))).await.expect("created"));

    let _worker = hosted.queue("emails").answer(async |_: QueueMessage| Ok::<_, String>("sent"));
    assert_eq!(in_time(hosted.queue("emails").call("ada")).await.expect("a result").text(), "sent");
    let ignore = async |_: QueueMessage| Ok::<_, String>(());
    let _handler = in_time(hosted.event_bus("shop").on("#", ignore)).await.expect("subscribed");
    for (sender, handlers) in [(client, 0), (hosted, 1)] {
        assert_eq!(in_time(sender.event_bus("shop").emit("paid", "")).await, Ok(handlers));
    }
}

#[tokio::test]
async fn a_call_returns_the_result_or_the_error_of_the_program_that_handles_it() {
    let (_node, client) = node().await;
    in_time(client.admin().create_queue(NewQueue::new("square"))).await.expect("created");
    let square = client.queue("square");
    let worker = square.answer(async |number: QueueMessage| match number.text().parse::<i64>() {
        Ok(number) => Ok((number * number).to_string()),
        Err(_) => Err("not a number"),
    });
    assert_eq!(in_time(square.call("12")).await.expect("a result").text(), "144");
    let failed = in_time(square.call("twelve")).await.expect_err("the handler fails");
    assert_eq!(failed, ClientError::CallFailed { reason: "not a number".to_owned() });

    let (sender, mut results) = mpsc::unbounded_channel();
    for number in ["2", "3", "4"] {
        let sender = sender.clone();
        square.call_then(number, move |result| {
            sender.send(result.expect("a result").text().into_owned()).expect("the test listens");
        });
    }
    let mut squares = Vec::new();
    while squares.len() < 3 {
        squares.push(in_time(results.recv()).await.expect("another result"));
    }
    squares.sort_unstable();
    assert_eq!(squares, ["16", "4", "9"]);

    in_time(worker.stop()).await.expect("stopped in good order");
    let unanswered = square.call_within(Duration::from_millis(300), "5");
    let unanswered = in_time(unanswered).await.expect_err("nobody answers");
    assert!(
        matches!(unanswered, ClientError::NoReply { .. }) && unanswered.is_outcome_unknown(),
        "{unanswered}"
    );
    until_length(&client, "square", 0).await;
}

#[tokio::test]
async fn each_program_handles_every_event_and_shared_handlers_only_one_of_them() {
    let (_node, client) = node().await;
    let bus = client.event_bus("shop");
    assert_eq!(in_time(bus.emit("order.paid", "0")).await, Ok(0), "there are no handlers yet");
    let (sender, mut handled) = mpsc::unbounded_channel();
    let handler = |name: &'static str| {
        let sender = sender.clone();
        move |event: QueueMessage| {
            let sent = sender.send(format!("{name}: {} {}", event.event, event.text()));
            async move { sent }
        }
    };
    let mut workers = vec![
        in_time(bus.on("order.*", handler("a"))).await.expect("subscribed"),
        in_time(bus.on("#", handler("b"))).await.expect("subscribed"),
    ];
    for _ in 0..2 {
        let shared = bus.on_shared("mailer", "order.paid", handler("mailer"));
        workers.push(in_time(shared).await.expect("subscribed"));
    }
    assert_eq!(in_time(bus.emit("order.paid", "1")).await, Ok(3));
    assert_eq!(in_time(bus.emit("user.joined", "2")).await, Ok(1));
    let mut events = Vec::new();
    while events.len() < 4 {
        events.push(in_time(handled.recv()).await.expect("another event"));
    }
    events.sort_unstable();
    assert_eq!(events, ["a: order.paid 1", "b: order.paid 1", "b: user.joined 2", "mailer: order.paid 1"]);

    for worker in workers {
        in_time(worker.stop()).await.expect("stopped in good order");
    }
    assert!(handled.try_recv().is_err(), "an event was handled twice");
    // Only the events for shared handlers wait for them.
    assert_eq!(in_time(bus.emit("order.paid", "3")).await, Ok(1));
    until_length(&client, "shop.mailer", 1).await;
    let queues = in_time(client.admin().list_queues("shop.")).await.expect("listed");
    assert_eq!(queues.iter().map(|queue| &*queue.name).collect::<Vec<_>>(), ["shop.mailer"]);
}

#[tokio::test]
async fn a_policy_applies_to_queues_that_are_created_later() {
    let (_node, client) = node().await;
    let policy = QueuePolicy {
        name: "jobs".to_owned(),
        queues: "jobs.*".to_owned(),
        dead_letter_queue: "failed".to_owned(),
        max_messages: Some(7),
        ..QueuePolicy::default()
    };
    in_time(client.admin().set_policy(policy.clone())).await.expect("set");
    let listed = QueuePolicy { overflow: highwater_client::v1::QueueOverflow::RejectNew.into(), ..policy };
    assert_eq!(in_time(client.admin().list_policies()).await, Ok(vec![listed]));
    assert!(in_time(client.admin().create_queue(NewQueue::new("jobs.eu"))).await.expect("created"));
    let described =
        in_time(client.admin().describe_queue("jobs.eu")).await.expect("described").queue.expect("a queue");
    assert_eq!((&*described.policy, described.max_messages), ("jobs", Some(7)));
    let jobs = client.queue("jobs.eu");
    in_time(jobs.put("1")).await.expect("put");
    let job = in_time(jobs.get()).await.expect("no error").expect("a message");
    in_time(job.reject("it never works")).await.expect("stored");
    until_length(&client, "failed", 1).await;

    assert_eq!(in_time(client.admin().delete_policy("jobs")).await, Ok(true));
    assert_eq!(in_time(client.admin().delete_policy("jobs")).await, Ok(false));
    let described =
        in_time(client.admin().describe_queue("jobs.eu")).await.expect("described").queue.expect("a queue");
    assert_eq!((&*described.policy, described.max_messages), ("", None));
    let useless = QueuePolicy { name: "none".to_owned(), queues: "*".to_owned(), ..QueuePolicy::default() };
    let refused = in_time(client.admin().set_policy(useless)).await.expect_err("it sets nothing");
    assert_eq!(refused.code(), Some(ErrorCode::InvalidRequest));
}
