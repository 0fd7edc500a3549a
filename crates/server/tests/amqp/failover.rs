//! Tests AMQP clients on three nodes, one of which dies. Confirmed messages must survive, and consumers must
//! still be able to acknowledge the messages that they have received.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_amqp_wire::methods::{
    BasicConsume, BasicPublish, ExchangeDeclare, QueueBind, QueueDeclare, QueueDelete,
};
use highwater_amqp_wire::{Properties, ReplyCode, Table, Value};
use highwater_consumer_groups::GroupName;
use highwater_harness::{eventually, soon};
use highwater_server::{NodeConfig, NodeData, NodeEnvironment};
use highwater_types::NodeId;
use tokio::runtime::{Builder, Runtime};
use tokio::time::sleep;

use crate::support::amqp_client::{AmqpClient, with_amqp};
use crate::support::gated_disk::{Gate, GatedDisk};
use crate::support::{TestNode, describe, until_healthy};

const QUEUE: &str = "jobs";
/// Number of threads of each node.
const THREADS: usize = 2;

/// A node on its own runtime. Dropping it kills the node without a graceful shutdown.
pub(crate) struct Process {
    pub(crate) node: TestNode,
    runtime: Option<Runtime>,
}

impl Process {
    async fn start(id: u64, seeds: Vec<String>) -> Self {
        Self::start_with(id, seeds, None).await
    }

    async fn start_with(id: u64, seeds: Vec<String>, data: Option<NodeData>) -> Self {
        let runtime =
            Builder::new_multi_thread().worker_threads(THREADS).enable_all().build().expect("a runtime");
        let change = move |config| NodeConfig { node: NodeId(id), seeds, ..with_amqp(config) };
        // A separate thread would keep running after the runtime has been shut down.
        let replace = async move |parts: NodeEnvironment| NodeEnvironment {
            own_thread: false,
            data: data.unwrap_or(parts.data),
            ..parts
        };
        let started = runtime.spawn(async move { TestNode::start_on(change, replace).await });
        Self { node: started.await.expect("the node starts"), runtime: Some(runtime) }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.node.node.id()
    }

    /// Blocks all threads of the node until the gate opens. Its connections stay open.
    fn freeze(&self) -> Arc<Gate> {
        let gate = Arc::new(Gate::default());
        gate.close();
        for _ in 0..4 * THREADS {
            let gate = Arc::clone(&gate);
            self.runtime.as_ref().expect("it runs").spawn(async move { gate.pass() });
        }
        gate
    }

    /// Freezes the node for good, as if its machine had lost power.
    pub(crate) fn hang(&self) {
        self.freeze();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.runtime.take().expect("dropped once").shutdown_background();
    }
}

/// Starts three nodes with a queue.
pub(crate) async fn cluster() -> Vec<Process> {
    let mut nodes = vec![Process::start(1, Vec::new()).await];
    let seed = nodes[0].node.node.grpc_address().to_string();
    for id in 2..=3 {
        nodes.push(Process::start(id, vec![seed.clone()]).await);
    }
    until_healthy(&nodes[0].node, 3).await;
    let mut client = AmqpClient::connect(&nodes[0].node).await;
    client.declare(QUEUE, Table::default()).await;
    client.until_count(QUEUE, 0, 0).await;
    nodes
}

/// Returns the node that leads a partition.
async fn leader(node: &TestNode, topic: &str, partition: usize) -> NodeId {
    let known = async {
        loop {
            if let Some(leader) = describe(node, topic).await.partitions[partition].leader_node_id {
                return NodeId(leader);
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    soon("the partition has a leader", known).await
}

/// Returns the node that coordinates a queue's share group.
pub(crate) async fn coordinator(node: &TestNode, queue: &str) -> NodeId {
    let group = GroupName::new(queue).expect("a name");
    let known = async {
        loop {
            if let Ok(coordinator) = node.node.broker().groups().coordinator(&group).await {
                return coordinator;
            }
        }
    };
    soon("the queue has a coordinator", known).await
}

#[tokio::test]
async fn confirmed_messages_survive_the_leader_of_their_queue() {
    let mut nodes = cluster().await;
    let leader = leader(&nodes[0].node, QUEUE, 0).await;
    let at = nodes.iter().position(|node| node.id() == leader).expect("a node of the cluster");
    let leader = nodes.remove(at);
    let mut producer = AmqpClient::connect(&nodes[0].node).await;
    producer.confirm().await;
    for number in 0..100 {
        producer.publish(QUEUE, &number.to_string()).await;
    }
    producer.all_confirmed().await;
    for number in 100..200 {
        producer.publish(QUEUE, &number.to_string()).await;
    }
    drop(leader);
    for number in 200..300 {
        producer.publish(QUEUE, &number.to_string()).await;
    }
    producer.all_confirmed().await;

    let mut consumer = AmqpClient::connect(&nodes[1].node).await;
    consumer.consume(QUEUE, 0).await.expect("a consumer");
    let mut received: Vec<usize> = Vec::new();
    while received.len() < 300 {
        let delivery = consumer.delivery().await;
        consumer.acknowledge(&delivery).await;
        let number = delivery.body.parse().expect("a number");
        // The node resends messages that the dead leader did not acknowledge, so there can be duplicates.
        if !received.contains(&number) {
            received.push(number);
        }
    }
    // Messages that were in flight when the leader died can be reordered. All others keep their order.
    assert!(received[..100].iter().copied().eq(0..100), "{received:?}");
    received.sort_unstable();
    assert!(received.into_iter().eq(0..300));
}

/// Lets a consumer on each node hold a message, and stops the node that coordinates the queue. The other consumers must
/// keep their messages, and acknowledge them to the next coordinator.
async fn replace_coordinator(stop: impl FnOnce(Process) -> Option<Process>) {
    let mut nodes = cluster().await;
    let mut holders = Vec::new();
    for node in &nodes {
        let mut holder = AmqpClient::connect(&node.node).await;
        holder.consume(QUEUE, 1).await.expect("a consumer");
        holders.push(holder);
    }
    let mut producer = AmqpClient::connect(&nodes[0].node).await;
    for body in ["0", "1", "2"] {
        producer.publish(QUEUE, body).await;
    }
    let mut held = Vec::new();
    for holder in &mut holders {
        held.push(holder.delivery().await);
    }
    let coordinator = coordinator(&nodes[0].node, QUEUE).await;
    let at = nodes.iter().position(|node| node.id() == coordinator).expect("a node of the cluster");
    let _stopped = stop(nodes.remove(at));
    drop(holders.remove(at));
    let lost = held.remove(at);

    let mut other = AmqpClient::connect(&nodes[0].node).await;
    other.consume(QUEUE, 0).await.expect("a consumer");
    let delivery = other.delivery().await;
    assert_eq!((&delivery.body, delivery.redelivered), (&lost.body, true), "only its consumer has died");
    other.acknowledge(&delivery).await;
    for (mut holder, delivery) in holders.into_iter().zip(&held) {
        holder.acknowledge(delivery).await;
        holder.close().await;
    }
    other.until_count(QUEUE, 0, 1).await;
    other.publish(QUEUE, "new").await;
    assert_eq!(other.delivery().await.body, "new", "an acknowledged message came again");
}

#[tokio::test]
async fn consumers_whose_coordinator_dies_keep_their_messages_and_acknowledge_them_at_the_next() {
    replace_coordinator(|node| {
        drop(node);
        None
    })
    .await;
}

#[tokio::test]
async fn consumers_whose_coordinator_hangs_keep_their_messages_and_acknowledge_them_at_the_next() {
    replace_coordinator(|node| {
        node.hang();
        Some(node)
    })
    .await;
}

#[tokio::test]
async fn a_queue_with_a_consumer_is_not_deleted_as_unused_after_its_coordinator_has_died() {
    let mut nodes = cluster().await;
    let coordinator = coordinator(&nodes[0].node, QUEUE).await;
    let at = nodes.iter().position(|node| node.id() == coordinator).expect("a node of the cluster");
    let coordinator = nodes.remove(at);
    let mut consumer = AmqpClient::connect(&nodes[0].node).await;
    consumer.consume(QUEUE, 0).await.expect("a consumer");
    let mut other = AmqpClient::connect(&nodes[1].node).await;
    other.until_count(QUEUE, 0, 1).await;
    drop(coordinator);
    let delete = QueueDelete { queue: QUEUE.to_owned(), if_unused: true, ..Default::default() };
    assert_eq!(other.call(delete).await, Err(ReplyCode::PreconditionFailed.code()));
    other.open_channel(1).await;
    other.publish(QUEUE, "still there").await;
    assert_eq!(consumer.delivery().await.body, "still there");
}

#[tokio::test]
async fn direct_replies_find_their_client_at_another_node() {
    let nodes = cluster().await;
    let mut client = AmqpClient::connect(&nodes[0].node).await;
    let mut server = AmqpClient::connect(&nodes[1].node).await;
    server.consume(QUEUE, 0).await.expect("a consumer");
    let reply_to = "amq.rabbitmq.reply-to";
    let consume = BasicConsume { queue: reply_to.to_owned(), no_ack: true, ..Default::default() };
    client.call(consume).await.expect("a consumer");
    let properties = Properties { reply_to: Some(reply_to.into()), ..Properties::default() };
    let publish = BasicPublish { routing_key: QUEUE.to_owned(), ..Default::default() };
    client.publish_with(publish, properties, "request").await;
    let request = server.delivery().await;
    let address = request.properties.reply_to.expect("an address").as_str().expect("text").to_owned();
    assert_eq!(server.count(&address).await, Ok((0, 1)), "the client is there");
    for number in 0..100 {
        server.publish(&address, &number.to_string()).await;
    }
    for number in 0..100 {
        assert_eq!(client.delivery().await.body, number.to_string());
    }
    client.close().await;
    let publish = BasicPublish { routing_key: address, mandatory: true, ..Default::default() };
    server.publish_with(publish, Properties::default(), "late").await;
    assert_eq!(server.returned().await.1, "late");
}

#[tokio::test]
async fn messages_do_not_wait_for_direct_replies_to_a_node_that_hangs() {
    let mut nodes = cluster().await;
    let busy = [leader(&nodes[0].node, QUEUE, 0).await, coordinator(&nodes[0].node, QUEUE).await];
    let at = nodes.iter().position(|node| !busy.contains(&node.id())).expect("one of three nodes");
    let hung = nodes.remove(at);
    let mut consumer = AmqpClient::connect(&nodes[0].node).await;
    consumer.consume(QUEUE, 0).await.expect("a consumer");
    let mut server = AmqpClient::connect(&nodes[1].node).await;
    hung.hang();
    let address = format!("amq.rabbitmq.reply-to.{}.1.1.0", hung.id());
    // Each reply takes some seconds. The event arrives while the first one is on its way.
    let mut messages = vec![(address.as_str(), "reply"); 60];
    messages[1] = (QUEUE, "event");
    server.publish_together(&messages).await;
    assert_eq!(consumer.delivery().await.body, "event");
}

#[tokio::test]
async fn messages_without_a_consumer_expire_on_time_although_the_coordinator_of_their_queue_dies() {
    const MESSAGES: usize = 20;
    const TTL_MS: u16 = 4000;
    let mut nodes = cluster().await;
    let mut producer = AmqpClient::connect(&nodes[0].node).await;
    let text = |text: &'static str| Value::LongString(text.as_bytes());
    let arguments = [
        ("x-message-ttl", Value::I32(TTL_MS.into())),
        ("x-dead-letter-exchange", text("")),
        ("x-dead-letter-routing-key", text(QUEUE)),
    ];
    producer.confirm().await;
    producer.declare("wait", arguments.into_iter().collect()).await;
    let published_at = Instant::now();
    for number in 0..MESSAGES {
        producer.publish("wait", &number.to_string()).await;
    }
    producer.all_confirmed().await;
    eventually("all messages wait, unless the machine has stalled for their time to live", async || {
        producer.count("wait").await.expect("the queue exists") == (MESSAGES as u32, 0)
            || published_at.elapsed() >= Duration::from_millis(TTL_MS.into())
    })
    .await;
    let coordinator = coordinator(&nodes[0].node, "wait").await;
    let at = nodes.iter().position(|node| node.id() == coordinator).expect("a node of the cluster");
    drop(nodes.remove(at));

    let mut consumer = AmqpClient::connect(&nodes[0].node).await;
    consumer.consume(QUEUE, 0).await.expect("a consumer");
    let mut received = [false; MESSAGES];
    while received.contains(&false) {
        let number: usize = consumer.delivery().await.body.parse().expect("a number");
        received[number] = true;
    }
    consumer.until_count("wait", 0, 0).await;
}

#[tokio::test]
async fn delayed_messages_survive_the_node_on_which_they_wait() {
    const MESSAGES: u64 = 20;
    let mut nodes = cluster().await;
    AmqpClient::connect(&nodes[0].node).await.bind_delayed("later", QUEUE).await;
    // Messages with these delays wait in level 2 first.
    let leader = leader(&nodes[0].node, "__highwater_delayed", 2).await;
    let at = nodes.iter().position(|node| node.id() == leader).expect("a node of the cluster");
    let leader = nodes.remove(at);
    let mut client = AmqpClient::connect(&nodes[0].node).await;
    client.bind_delayed("later", QUEUE).await;
    client.confirm().await;
    let published_at = Instant::now();
    for number in 0..MESSAGES {
        client.publish_delayed("later", QUEUE, 4000 + number).await;
    }
    client.all_confirmed().await;
    drop(leader);

    client.consume(QUEUE, 0).await.expect("a consumer");
    let mut received = BTreeSet::new();
    while received.len() < MESSAGES as usize {
        let delay_ms: u64 = client.delivery().await.body.parse().expect("a number");
        assert!(published_at.elapsed() >= Duration::from_millis(delay_ms), "{delay_ms} ms were not over");
        received.insert(delay_ms);
    }
}

#[tokio::test]
async fn a_client_whose_node_has_died_gets_its_exclusive_queue_and_consumer_again_at_the_first_try() {
    let mut nodes = cluster().await;
    let declare = || QueueDeclare { queue: "mailbox".to_owned(), exclusive: true, ..Default::default() };
    let consume = || BasicConsume { queue: QUEUE.to_owned(), exclusive: true, ..Default::default() };
    let mut client = AmqpClient::connect(&nodes[2].node).await;
    client.call(declare()).await.expect("declared");
    client.call(consume()).await.expect("a consumer");
    let mut other = AmqpClient::connect(&nodes[1].node).await;
    assert_eq!(other.call(declare()).await.err(), Some(ReplyCode::ResourceLocked.code()), "its owner is alive");

    drop(nodes.pop());
    let mut reconnected = AmqpClient::connect(&nodes[1].node).await;
    reconnected.call(declare()).await.expect("the queue of the dead node is gone");
    reconnected.call(consume()).await.expect("the consumer of the dead node is gone");
}

#[tokio::test]
async fn a_declaration_that_was_answered_holds_on_every_node() {
    let nodes = cluster().await;
    let mut declaring = AmqpClient::connect(&nodes[0].node).await;
    let mut publishers = [AmqpClient::connect(&nodes[1].node).await, AmqpClient::connect(&nodes[2].node).await];
    for round in 0..30 {
        let exchange = format!("exchange-{round}");
        let declare =
            ExchangeDeclare { exchange: exchange.clone(), r#type: "fanout".to_owned(), ..Default::default() };
        declaring.call(declare).await.expect("declared");
        let bind = QueueBind { queue: QUEUE.to_owned(), exchange: exchange.clone(), ..Default::default() };
        declaring.call(bind).await.expect("bound");
        for publisher in &mut publishers {
            publisher
                .publish_with(
                    BasicPublish { exchange: exchange.clone(), ..Default::default() },
                    Properties::default(),
                    "job",
                )
                .await;
        }
    }
    for publisher in &mut publishers {
        publisher.count(QUEUE).await.expect("the channel is open");
    }
    assert_eq!(declaring.count(QUEUE).await, Ok((60, 0)));
}

#[tokio::test]
async fn a_node_that_was_frozen_during_a_binding_catches_up_before_it_drops_a_message() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (disk, _) = GatedDisk::new(directory.path());
    let writes = Arc::clone(&disk.writes);
    let first = Process::start(1, Vec::new()).await;
    let seeds = vec![first.node.node.grpc_address().to_string()];
    let _second = Process::start(2, seeds.clone()).await;
    let slow = Process::start_with(3, seeds, Some(NodeData::Disk(Arc::new(disk)))).await;
    until_healthy(&first.node, 3).await;
    let mut declaring = AmqpClient::connect(&first.node).await;
    let mut publisher = AmqpClient::connect(&slow.node).await;
    declaring.declare(QUEUE, Table::default()).await;
    let exchange = || "events".to_owned();
    let declare = ExchangeDeclare { exchange: exchange(), r#type: "fanout".to_owned(), ..Default::default() };
    publisher.call(declare).await.expect("declared");
    publisher.until_count(QUEUE, 0, 0).await;

    // The node hears the others again long before its disk lets it apply the binding.
    writes.close();
    let frozen = slow.freeze();
    let bind = QueueBind { queue: QUEUE.to_owned(), exchange: exchange(), ..Default::default() };
    declaring.call(bind).await.expect("bound");
    frozen.open();
    sleep(Duration::from_millis(400)).await;
    publisher
        .publish_with(BasicPublish { exchange: exchange(), ..Default::default() }, Properties::default(), "job")
        .await;
    sleep(Duration::from_millis(200)).await;
    writes.open();

    publisher.count(QUEUE).await.expect("the channel is open");
    assert_eq!(declaring.count(QUEUE).await, Ok((1, 0)));
}

#[tokio::test]
async fn a_publisher_without_confirms_is_told_if_its_message_cannot_be_stored() {
    let mut nodes = cluster().await;
    let mut publisher = AmqpClient::connect(&nodes[0].node).await;
    nodes.truncate(1);
    publisher.publish(QUEUE, "job").await;

    let code = publisher.closed().await;
    assert!([ReplyCode::ResourceError.code(), ReplyCode::ConnectionForced.code()].contains(&code), "{code}");
}

#[tokio::test]
async fn an_idle_consumer_loses_its_session_when_its_node_hangs() {
    let nodes = cluster().await;
    let coordinator = coordinator(&nodes[0].node, QUEUE).await;
    let others: Vec<_> = nodes.iter().filter(|node| node.id() != coordinator).collect();
    let (mut idle, mut observer) =
        (AmqpClient::connect(&others[0].node).await, AmqpClient::connect(&others[1].node).await);
    idle.consume(QUEUE, 1).await.expect("a consumer");
    observer.until_count(QUEUE, 0, 1).await;
    others[0].hang();
    observer.until_count(QUEUE, 0, 0).await;
}
