//! Tests messages that nobody finishes while many later ones are finished. They must not keep the others on the disk, and
//! must not get lost with them.

use std::time::Duration;

use highwater_client::{Client, NewMessage, NewQueue, QueueChange};
use highwater_harness::{eventually_some, soon, until};
use highwater_proto::v1;
use highwater_types::topic_name::STRAGGLERS_TOPIC;

use crate::support::clusters::leader;
use crate::support::stragglers::{overtake, until_bounds};
use crate::support::{
    TestNode, batch, code, describe, is_leaderless, log_files, produce, three_nodes, until_healthy,
};

fn connect(node: &TestNode) -> Client {
    Client::connect([node.node.grpc_address().to_string()]).expect("an address")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_is_held_for_long_frees_the_disk_and_survives_its_leader() {
    let mut nodes = three_nodes().await;
    until_healthy(&nodes[0], 3).await;
    let client =
        Client::connect(nodes.iter().map(|node| node.node.grpc_address().to_string())).expect("addresses");
    // The queue stays far below its limit, so it must drop nothing.
    client
        .admin()
        .create_queue(NewQueue::new("jobs").max_bytes(10_000).overflow(v1::QueueOverflow::DropOldest))
        .await
        .expect("created");
    let queue = client.queue("jobs");
    soon("the message is stored", queue.put(NewMessage::new("slow").header("to", "ada"))).await.expect("put");
    let held = soon("the message is delivered", queue.get()).await.expect("taken").expect("it is there");
    overtake(&nodes[0], &client, "jobs").await;
    let topic_id = describe(&nodes[0], "jobs").await.topic_id;
    let first_segment_is_gone = |node: &TestNode| {
        let files = log_files(&node.partition_directory(&topic_id, 0));
        files.iter().all(|file| !file.ends_with("00000000000000000000.log"))
    };
    until("every replica deletes the first segment", || nodes.iter().all(first_segment_is_gone)).await;
    let described = client.admin().describe_queue("jobs").await.expect("described").queue.expect("a queue");
    assert_eq!((described.waiting, described.held), (0, 1));

    soon("it is returned", held.requeue(Duration::ZERO)).await.expect("stored");
    let copies_leader = leader(&nodes, STRAGGLERS_TOPIC, 0).await;
    nodes.remove(copies_leader as usize - 1).stop().await;
    let mut consumer = queue.consumer(10);
    let again = soon("the message comes again", consumer.next()).await.expect("a message");
    assert_eq!((&*again.message.text(), again.message.header("to")), ("slow", Some(&b"ada"[..])));
    soon("it is finished", again.finish()).await.expect("stored");
    assert!(soon("the queue is counted", queue.is_empty()).await.expect("counted"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_with_a_low_priority_waits_through_a_restart_and_then_expires() {
    let node = TestNode::start().await;
    let client = connect(&node);
    let queue = NewQueue::new("jobs").max_priority(1).dead_letter_queue("failed");
    client.admin().create_queue(queue).await.expect("created");
    soon("the messages are stored", client.queue("jobs").put_all(["first", "second"])).await.expect("put");
    overtake(&node, &client, "jobs").await;

    let node = node.restart().await;
    let client = connect(&node);
    let mut consumer = client.queue("jobs").consumer(1);
    let first = soon("the oldest message is delivered", consumer.next()).await.expect("a message");
    assert_eq!(first.message.text(), "first");
    let short_lived = QueueChange::new("jobs").message_ttl(Some(Duration::from_millis(1)));
    client.admin().alter_queue(short_lived).await.expect("altered");
    let mut failed = client.queue("failed").consumer(1);
    let second = soon("the other message expires", failed.next()).await.expect("a message");
    assert_eq!(second.message.text(), "second");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stragglers_count_towards_the_size_limit_of_their_queue_and_finished_messages_do_not() {
    let node = TestNode::start().await;
    let client = connect(&node);
    let limited = NewQueue::new("jobs")
        .max_priority(1)
        .max_bytes(3000)
        .overflow(v1::QueueOverflow::DropOldest)
        .dead_letter_queue("failed");
    client.admin().create_queue(limited).await.expect("created");
    let (queue, message) = (client.queue("jobs"), |letter: &str| letter.repeat(900));
    soon("the messages are stored", queue.put_all(["a", "b"].map(message))).await.expect("put");
    overtake(&node, &client, "jobs").await;
    assert_eq!(soon("the queue is counted", queue.len()).await.expect("counted"), 2);

    soon("the messages are stored", queue.put_all(["c", "d"].map(message))).await.expect("put");
    let mut failed = client.queue("failed").consumer(10);
    let dropped = soon("the oldest message is dropped", failed.next()).await.expect("a message");
    assert_eq!(dropped.message.text(), message("a"));
    let mut consumer = queue.consumer(10);
    for letter in ["b", "c", "d"] {
        let next = soon("the others are delivered", consumer.next()).await.expect("a message");
        assert_eq!(next.message.text(), message(letter));
        soon("it is finished", next.finish()).await.expect("stored");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_are_deleted_when_their_messages_are_finished_or_their_queues_deleted() {
    let node = TestNode::start().await;
    let client = connect(&node);
    let mut held = Vec::new();
    for name in ["kept", "finished", "deleted"] {
        client.admin().create_queue(NewQueue::new(name)).await.expect("created");
        soon("the message is stored", client.queue(name).put(name)).await.expect("put");
        let taken = soon("the message is delivered", client.queue(name).get()).await;
        held.push(taken.expect("taken").expect("it is there"));
    }
    let overtaken = |name| overtake(&node, &client, name);
    tokio::join!(overtaken("kept"), overtaken("finished"), overtaken("deleted"));
    soon("it is finished", held.remove(1).finish()).await.expect("stored");
    // The copies of a queue stay for as long as its deletion can be undone.
    let set = [("file.delete.delay.ms".to_owned(), "0".to_owned())].into();
    let alter = v1::AlterTopicConfigsRequest { topic: "deleted".to_owned(), set, ..Default::default() };
    client.admin().alter_topic_configs(alter).await.expect("altered");
    client.admin().delete_queue("deleted").await.expect("deleted");
    soon("it is returned", held.remove(0).requeue(Duration::ZERO)).await.expect("stored");
    drop(held);

    // A new leader compacts the copies without waiting until their log has doubled.
    let node = node.restart().await;
    until_bounds(&node, STRAGGLERS_TOPIC, |start, end| start >= 3 && end == start + 1).await;
    let mut consumer = connect(&node).queue("kept").consumer(1);
    let kept = soon("the message comes again", consumer.next()).await.expect("a message");
    assert_eq!(kept.message.text(), "kept");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_node_lets_a_client_write_to_the_topic_of_the_copies() {
    let nodes = three_nodes().await;
    until_healthy(&nodes[0], 3).await;
    nodes[0].node.broker().queues().ensure_stragglers_topic().await.expect("created");
    let id = nodes[0].node.broker().queues().stragglers_topic().expect("it exists").to_string();
    for node in &nodes {
        until_bounds(node, STRAGGLERS_TOPIC, |_, _| true).await;
        for (name, topic_id) in [(STRAGGLERS_TOPIC, String::new()), ("", id.clone())] {
            let request = v1::ProduceRequest { topic_id, ..produce(name, 0, batch(1, 10).into_bytes()) };
            let refused = eventually_some("the node's replica has started", async || {
                let written = node.log().await.produce(request.clone()).await;
                Some(written.expect_err("it is the cluster's own topic")).filter(|error| !is_leaderless(error))
            })
            .await;
            assert_eq!(code(&refused), "INVALID_REQUEST", "{refused}");
        }
    }
}
