//! Tests that an idempotent producer of the Rust client keeps its sequence numbers: while the leader of a partition is
//! restarted, and when a topic is deleted. Every record must be acknowledged once and in order.

use std::sync::atomic::{AtomicBool, Ordering};

use highwater_client::{Client, ConsumerConfig, ProducerConfig, ProducerRecord, StartPosition};
use highwater_harness::soon;
use highwater_proto::v1::{DeleteTopicRequest, UndeleteTopicRequest};
use highwater_records::split_batches;
use highwater_server::NodeConfig;
use highwater_types::{NodeId, Offset, PartitionIndex};

use crate::support::{TestNode, data, describe, fetch, three_nodes};

const TOPIC: &str = "orders";

fn record(number: usize) -> ProducerRecord {
    ProducerRecord { partition: Some(PartitionIndex(0)), ..ProducerRecord::value(format!("{number:08}")) }
}

/// Returns the index of the node that leads the topic's partition.
async fn leader(nodes: &[TestNode]) -> usize {
    soon("a leader is known", async {
        loop {
            for node in nodes {
                let leader = describe(node, TOPIC).await.partitions[0].leader_node_id;
                let at = nodes.iter().position(|node| Some(node.node.id().0) == leader);
                if let Some(at) = at {
                    return at;
                }
            }
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    })
    .await
}

/// Stops the leader, waits until more records are acknowledged without it, and restarts it with the same data
/// and ports.
async fn bounce_leader(nodes: &mut Vec<TestNode>, acked: &tokio::sync::watch::Receiver<usize>) {
    let gone = nodes.remove(leader(nodes).await);
    let (id, grpc, peer) = (gone.node.id(), gone.node.grpc_address(), gone.node.peer_address());
    let seeds: Vec<String> = nodes.iter().map(|node| node.node.grpc_address().to_string()).collect();
    let directory = soon("it stops", gone.stop()).await;
    let before = *acked.borrow();
    let mut acked = acked.clone();
    soon("records are acknowledged without it", acked.wait_for(|acked| *acked > before + 50))
        .await
        .expect("the producer runs");
    let change = |config: NodeConfig| NodeConfig { node: NodeId(id.0), seeds, grpc, peer, ..config };
    nodes.push(soon("it starts again", TestNode::start_in(directory, change)).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarting_leaders_lose_repeat_and_reorder_no_record_of_an_idempotent_producer() {
    let mut nodes = three_nodes().await;
    nodes[0].create_replicated(TOPIC, 1, 3, &[]).await;
    let client = Client::connect([nodes[0].node.grpc_address().to_string()]).expect("an address");
    let producer = client.producer(ProducerConfig::default()).expect("a producer");
    let (tell, acked) = tokio::sync::watch::channel(0);
    let is_over = AtomicBool::new(false);
    let produce = async {
        let mut sent = 0;
        while !is_over.load(Ordering::Relaxed) {
            let mut deliveries = Vec::new();
            for number in sent..sent + 10 {
                deliveries.push(producer.send(TOPIC, record(number)).await.expect("buffered"));
            }
            for (number, delivery) in (sent..).zip(deliveries) {
                let delivered = soon("an acknowledgement", delivery.wait()).await.expect("no error surfaces");
                assert_eq!(delivered.offset, Offset(i64::try_from(number).expect("small")));
            }
            sent += 10;
            tell.send_replace(sent);
        }
        sent
    };
    let bounce = async {
        // The client has the address of one node, which must run until it has named the others.
        soon("the first records are acknowledged", acked.clone().changed()).await.expect("the producer runs");
        for _ in 0..2 {
            bounce_leader(&mut nodes, &acked).await;
        }
        is_over.store(true, Ordering::Relaxed);
    };
    let (sent, ()) = tokio::join!(produce, bounce);

    let config = ConsumerConfig::starting_at(StartPosition::Earliest);
    let mut consumer = client.consumer(TOPIC, &[], config).await.expect("a consumer");
    let mut read = 0;
    while read < sent {
        let batch =
            soon("the next batch", consumer.next_batch()).await.expect("no error").expect("not the end");
        for record in batch.records {
            assert_eq!(record.offset, Offset(i64::try_from(read).expect("small")));
            assert_eq!(record.value.as_deref(), Some(format!("{read:08}").as_bytes()));
            read += 1;
        }
    }
    drop((consumer, producer));
    for node in nodes {
        soon("it stops", node.stop()).await;
    }
}

#[tokio::test]
async fn deleting_a_topic_does_not_restart_the_sequence_numbers_of_others() {
    let node = TestNode::start().await;
    for topic in ["kept", "deleted"] {
        node.create(topic, 1, &[]).await;
    }
    let client = Client::connect([node.node.grpc_address().to_string()]).expect("an address");
    let producer = client.producer(ProducerConfig::default()).expect("a producer");
    let send = async |topic: &str| producer.send(topic, record(0)).await?.wait().await;
    for topic in ["kept", "deleted"] {
        soon("it is delivered", send(topic)).await.expect("acknowledged");
    }
    let delete = DeleteTopicRequest { topic: "deleted".to_owned(), ..Default::default() };
    node.admin().await.delete_topic(delete).await.expect("deleted");
    soon("the topic is gone", async { while send("deleted").await.is_ok() {} }).await;
    soon("it is delivered", send("kept")).await.expect("acknowledged");
    let fetched = node.log().await.fetch(fetch("kept", 0, 0)).await.expect("answered").into_inner();
    let data = data(fetched.results.into_iter().next().expect("one")).expect("batches");
    let batches = data.batches.into_iter().flat_map(split_batches).map(|batch| batch.expect("a batch"));
    let places: Vec<_> = batches.map(|batch| (batch.producer_epoch().0, batch.base_sequence().0)).collect();
    assert_eq!(places, [(0, 0), (0, 1)]);
    soon("it stops", node.stop()).await;
}

#[tokio::test]
async fn a_record_for_an_undeleted_topic_is_not_taken_for_a_duplicate() {
    let node = TestNode::start().await;
    node.create(TOPIC, 1, &[]).await;
    let client = Client::connect([node.node.grpc_address().to_string()]).expect("an address");
    let producer = client.producer(ProducerConfig::default()).expect("a producer");
    let send = async || producer.send(TOPIC, record(0)).await?.wait().await;
    let mut last = soon("it is delivered", send()).await.expect("acknowledged").offset;
    let delete = DeleteTopicRequest { topic: TOPIC.to_owned(), ..Default::default() };
    node.admin().await.delete_topic(delete).await.expect("deleted");
    soon("the topic is gone", async {
        while let Ok(delivered) = send().await {
            last = delivered.offset;
        }
    })
    .await;
    let undelete = UndeleteTopicRequest { topic: TOPIC.to_owned(), ..Default::default() };
    node.admin().await.undelete_topic(undelete).await.expect("undeleted");
    assert_eq!(soon("it is delivered", send()).await.expect("acknowledged").offset, Offset(last.0 + 1));
    soon("it stops", node.stop()).await;
}
