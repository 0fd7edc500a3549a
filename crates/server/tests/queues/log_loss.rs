//! Tests a queue with `durability=memory` whose node loses power, and with it messages that were finished. New messages
//! then get the same offsets. The queue's coordinator is on another node, so it still knows the lost messages.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::{Client, HeldMessage, NewQueue, QueueConsumer};
use highwater_harness::{soon, until};
use highwater_server::{NodeConfig, NodeData, NodeEnvironment};
use highwater_storage::disk::SimDisk;
use highwater_types::NodeId;
use tokio::runtime::{Builder, Runtime};

use crate::support::{TestNode, bounds, describe, until_led};

const QUEUE: &str = "jobs";
const OLD: usize = 40;
const NEW: usize = 60;

/// A node on a simulated disk, with its own runtime.
struct Process {
    node: TestNode,
    runtime: Option<Runtime>,
}

impl Process {
    /// Starts the second node of a cluster. Without `ports`, the system chooses them.
    async fn start(disk: &SimDisk, seed: &str, ports: Option<(SocketAddr, SocketAddr)>) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build().expect("a runtime");
        let (data, seeds) = (NodeData::Disk(Arc::new(disk.for_process())), vec![seed.to_owned()]);
        let change = move |config: NodeConfig| {
            let (grpc, peer) = ports.unwrap_or((config.grpc, config.peer));
            NodeConfig { node: NodeId(2), seeds, grpc, peer, ..config }
        };
        // A separate thread would keep running after the runtime has been shut down.
        let replace = async |parts| NodeEnvironment { own_thread: false, data, ..parts };
        let started = runtime.spawn(async move { TestNode::start_on(change, replace).await });
        Self { node: started.await.expect("the node starts"), runtime: Some(runtime) }
    }

    /// Cuts the power of the node, and starts it again with the same ports.
    async fn lose_power(mut self, disk: &SimDisk, seed: &str) -> Self {
        let ports = (self.node.node.grpc_address(), self.node.node.peer_address());
        disk.crash();
        let runtime = self.runtime.take().expect("it runs");
        // When this returns, the ports are free.
        let end = move || runtime.shutdown_timeout(Duration::from_secs(10));
        tokio::task::spawn_blocking(end).await.expect("the node ends");
        drop(self);
        Self::start(disk, seed, Some(ports)).await
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Returns messages of several pages each. A power loss certainly destroys some of these pages.
fn messages(kind: &str, count: usize) -> Vec<String> {
    // On a busy machine, the journal would compress uniform padding into a single page.
    let blank = |at: (usize, u32)| {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(at);
        [' ', '\t', '\n', '\r'][hash as usize % 4]
    };
    let padding = |number| (0..8000).map(|at| blank((number, at))).collect::<String>();
    (0..count).map(|number| format!("{kind} {number} {}", padding(number))).collect()
}

/// Takes this many different messages. Returns them by their content.
async fn take(consumer: &mut QueueConsumer, count: usize) -> BTreeMap<String, HeldMessage> {
    let mut held = BTreeMap::new();
    while held.len() < count {
        let next = soon("the next message", consumer.next()).await.expect("a message");
        held.insert(next.message.text().trim_end().to_owned(), next);
    }
    held
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_messages_with_the_offsets_of_lost_and_finished_ones_are_delivered() {
    let first = TestNode::start().await;
    let client = Client::connect([first.node.grpc_address().to_string()]).expect("an address");
    // From now on, the first node stores the progress of all queues.
    client.admin().create_queue(NewQueue::new("other")).await.expect("created");
    assert!(soon("the queue is counted", client.queue("other").is_empty()).await.expect("counted"));

    let (disk, seed) = (SimDisk::new(11), first.node.grpc_address().to_string());
    let second = Process::start(&disk, &seed, None).await;
    first.create_replicated(QUEUE, 1, 1, &[("durability", "memory")]).await;
    until_led(&first, QUEUE).await;
    assert_eq!(describe(&first, QUEUE).await.partitions[0].replica_node_ids, [2]);
    client.admin().create_queue(NewQueue::new(QUEUE)).await.expect("created");
    let queue = client.queue(QUEUE);
    let mut consumer = queue.consumer(100);
    soon("the first message is stored", queue.put("first")).await.expect("put");
    for held in take(&mut consumer, 1).await.into_values() {
        soon("it is finished", held.finish()).await.expect("stored");
    }
    // Otherwise, the second node would still sync new metadata, and the messages with them.
    let version = |node: &TestNode| node.node.broker().cluster().version();
    until("both nodes have the same metadata", || version(&first) == version(&second.node)).await;

    soon("the messages are stored", queue.put_all(messages("old", OLD))).await.expect("put");
    let mut old = take(&mut consumer, OLD).await;
    let late = old.remove(&format!("old {}", OLD - 1)).expect("the last message");
    for held in old.into_values() {
        soon("it is finished", held.finish()).await.expect("stored");
    }
    let second = second.lose_power(&disk, &seed).await;
    until_led(&first, QUEUE).await;
    let (_, end) = bounds(&mut first.log().await, QUEUE, 0).await.expect("it is led");
    assert!(end < OLD as i64, "the log has lost nothing: it ends at {end}");

    soon("the messages are stored", queue.put_all(messages("new", NEW))).await.expect("put");
    let new = take(&mut consumer, NEW).await;
    assert!(new.keys().all(|text| text.starts_with("new")), "{:?}", new.keys());
    // The offset of this lost message now belongs to a new one, which must not be finished.
    soon("it is finished", late.finish()).await.expect("stored");
    assert_eq!(soon("the queue is counted", queue.len()).await.expect("counted"), NEW as u64);
    for held in new.into_values() {
        soon("it is finished", held.finish()).await.expect("stored");
    }
    assert!(soon("the queue is counted", queue.is_empty()).await.expect("counted"));
    drop(second);
}
