//! Tests transactions of the Rust client: readers get all of a transaction's records or none, whatever ends it.

use std::time::Duration;

use highwater_client::{
    Client, ClientError, ProducerRecord, Transaction, TransactionConfig, TransactionalProducer, v1,
};
use highwater_server::NodeConfig;
use highwater_types::NodeId;
use tokio::time::sleep;

use crate::support::{self, TestNode, soon, until_healthy};

const TOPICS: [&str; 2] = ["orders", "invoices"];
const ID: &str = "checkout";

struct Scene {
    nodes: Vec<TestNode>,
    client: Client,
}

impl Scene {
    async fn new(count: u8) -> Self {
        let mut nodes: Vec<TestNode> = Vec::new();
        let addresses = |nodes: &[TestNode]| {
            nodes.iter().map(|node| node.node.grpc_address().to_string()).collect::<Vec<_>>()
        };
        for id in 1..=count.into() {
            let seeds = addresses(&nodes);
            nodes.push(
                TestNode::start_in(tempfile::tempdir().unwrap(), |config| NodeConfig {
                    node: NodeId(id),
                    seeds,
                    ..config
                })
                .await,
            );
        }
        until_healthy(&nodes[0], count.into()).await;
        for topic in TOPICS {
            nodes[0].create_replicated(topic, 1, count.into(), &[]).await;
        }
        Self { client: Client::connect(addresses(&nodes)).unwrap(), nodes }
    }

    async fn producer(&self, id: &str) -> TransactionalProducer {
        self.client.transactional_producer(TransactionConfig::new(id)).await.unwrap()
    }

    /// Returns `None` during an election.
    async fn read(&self, topic: &str) -> Option<Vec<String>> {
        let (mut offset, mut values) = (0, Vec::new());
        loop {
            let request = v1::FetchRequest {
                format: v1::RecordFormat::Records.into(),
                ..support::fetch(topic, 0, offset)
            };
            let data = support::data(
                self.nodes[0].log().await.fetch(request).await.ok()?.into_inner().results.remove(0),
            )
            .ok()?;
            values
                .extend(data.records.iter().map(|record| String::from_utf8_lossy(record.value()).into_owned()));
            if data.next_offset == std::mem::replace(&mut offset, data.next_offset) {
                return Some(values);
            }
        }
    }

    async fn until_read(&self, expected: &[&str]) {
        for topic in TOPICS {
            let values = soon("the records are readable", async {
                loop {
                    match self.read(topic).await {
                        Some(values) if values.len() >= expected.len() => return values,
                        _ => sleep(Duration::from_millis(20)).await,
                    }
                }
            });
            assert_eq!(values.await, expected, "{topic}");
        }
    }
}

/// Returns once both topics have stored the value.
async fn write<'a>(producer: &'a mut TransactionalProducer, value: &'static str) -> Transaction<'a> {
    let mut transaction = producer.begin().await.unwrap();
    for topic in TOPICS {
        transaction.send(topic, ProducerRecord::value(value)).await.unwrap().await.unwrap();
    }
    transaction
}

#[tokio::test]
async fn an_open_transaction_holds_readers_back_until_it_is_dropped() {
    let scene = Scene::new(1).await;
    let (mut producer, mut other) = (scene.producer(ID).await, scene.producer("other").await);
    write(&mut producer, "first").await.commit().await.unwrap();
    write(&mut producer, "aborted").await.abort().await.unwrap();
    let open = write(&mut producer, "dropped").await;
    write(&mut other, "second").await.commit().await.unwrap();
    scene.until_read(&["first"]).await;

    drop(open);

    scene.until_read(&["first", "second"]).await;
    write(&mut producer, "third").await.commit().await.unwrap();
    scene.until_read(&["first", "second", "third"]).await;
}

#[tokio::test]
async fn a_successor_aborts_the_open_transaction_and_fences_its_producer() {
    let scene = Scene::new(1).await;
    let mut zombie = scene.producer(ID).await;
    let open = write(&mut zombie, "zombie").await;

    let mut successor = scene.producer(ID).await;

    open.commit().await.unwrap_err();
    write(&mut successor, "successor").await.commit().await.unwrap();
    scene.until_read(&["successor"]).await;
}

#[tokio::test]
async fn a_transaction_ends_by_its_timeout_and_cannot_be_committed_afterwards() {
    let scene = Scene::new(1).await;
    let mut config = TransactionConfig::new(ID);
    config.timeout = Duration::from_secs(3);
    let mut slow = scene.client.transactional_producer(config).await.unwrap();
    let open = write(&mut slow, "late").await;

    write(&mut scene.producer("other").await, "other").await.commit().await.unwrap();
    scene.until_read(&["other"]).await;

    assert!(matches!(open.commit().await, Err(ClientError::TransactionFailed(_))));
    write(&mut slow, "again").await.commit().await.unwrap();
    scene.until_read(&["other", "again"]).await;
}

#[tokio::test]
async fn open_transactions_outlive_a_node() {
    const IDS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let mut scene = Scene::new(3).await;
    let (mut producers, mut open) = (Vec::new(), Vec::new());
    for id in IDS {
        producers.push(scene.producer(id).await);
    }
    for (producer, id) in producers.iter_mut().zip(IDS) {
        open.push(write(producer, id).await);
    }

    scene.nodes.remove(0).stop().await;

    for transaction in open.into_iter().step_by(2) {
        transaction.commit().await.unwrap();
    }
    scene.until_read(&["a", "c", "e", "g"]).await;
}
