//! Tests that a node loses no records in a power loss, and that two runs with the same seed have the same
//! results. See [`support::simulated`] for the environment.
//!
//! `SEED=<n>` runs the test with only that seed.

use std::collections::BTreeMap;
use std::env;
use std::ops::Range;
use std::sync::Arc;

use highwater_client::v1::CreateTopicRequest;
use highwater_client::{Client, ConsumerConfig, Delivered, ProducerConfig, ProducerRecord, StartPosition};
use highwater_proto::v1::DescribeClusterRequest;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_records::Record;
use highwater_storage::disk::SimDisk;
use highwater_types::{Offset, PartitionIndex};

use crate::support::simulated::{NOW, Simulated, live, seeded};

const PARTITIONS: u32 = 3;
const RECORDS: usize = 300;
/// [`NOW`] in the format of HTTP headers.
const NOW_IN_HTTP: &str = "Tue, 14 Nov 2023 22:13:20 GMT";

/// What clients observe in a run with one seed.
#[derive(Debug, PartialEq, Eq)]
struct Story {
    cluster: String,
    topic: String,
    delivered: Vec<Delivered>,
    /// The first record produced after the power loss.
    next: Delivered,
}

/// Returns the value of record `number`. Values are long, so that a few records fill a segment.
fn value(number: usize) -> String {
    format!("{number:>200}")
}

async fn create_topic(client: &Client) -> String {
    let configs = [("segment.bytes".to_owned(), "4096".to_owned())];
    let create = CreateTopicRequest {
        name: "orders".into(),
        partitions: PARTITIONS,
        configs: configs.into(),
        ..CreateTopicRequest::default()
    };
    client.admin().create_topic(create).await.expect("created").topic_id
}

/// Produces the records with these numbers and waits for all acknowledgements.
async fn send(client: &Client, numbers: Range<usize>) -> Vec<Delivered> {
    let config = ProducerConfig { batch_bytes: 1 << 10, ..ProducerConfig::default() };
    let producer = client.producer(config).expect("a producer");
    let mut deliveries = Vec::new();
    for number in numbers {
        deliveries.push(producer.send("orders", ProducerRecord::value(value(number))).await.expect("taken"));
    }
    let mut delivered = Vec::new();
    for delivery in deliveries {
        delivered.push(delivery.await.expect("acknowledged"));
    }
    delivered
}

/// Reads `count` records. Returns them keyed by partition and offset.
async fn read(client: &Client, count: usize) -> BTreeMap<(PartitionIndex, Offset), Record> {
    let config = ConsumerConfig::starting_at(StartPosition::Earliest);
    let mut consumer = client.consumer("orders", &[], config).await.expect("a consumer");
    let mut records = BTreeMap::new();
    while records.len() < count {
        let batch = consumer.next_batch().await.expect("no error").expect("not the end");
        records.extend(batch.records.into_iter().map(|record| ((batch.partition, record.offset), record)));
    }
    records
}

/// Runs a node twice on the same disk, with a power loss between the two runs.
fn story(seed: u64) -> Story {
    let disk = SimDisk::new(seed);
    let (of_node, of_client) = (seeded(seed), seeded(!seed));
    let (cluster, topic, delivered) = live(async {
        let simulated = Simulated::start(&disk, Arc::clone(&of_node)).await;
        let client = simulated.client(Arc::clone(&of_client));
        let topic = create_topic(&client).await;
        let cluster = client.admin().describe_cluster().await.expect("answered").cluster_id;
        let delivered = send(&client, 0..RECORDS).await;
        disk.crash();
        (cluster, topic, delivered)
    });
    live(async {
        let simulated = Simulated::start(&disk, of_node).await;
        let client = simulated.client(of_client);
        assert_eq!(client.admin().describe_cluster().await.expect("answered").cluster_id, cluster);
        let described = client.admin().describe_topic("orders", true).await.expect("it is there");
        assert_eq!(described.topic_id, topic);
        let records = read(&client, RECORDS).await;
        assert_eq!(records.len(), RECORDS, "nothing more than what was sent");
        for (number, delivered) in delivered.iter().enumerate() {
            let record = &records[&(delivered.partition, delivered.offset)];
            assert_eq!(record.value.as_deref(), Some(value(number).as_bytes()));
            assert_eq!(record.timestamp, NOW);
        }
        let next = send(&client, RECORDS..RECORDS + 1).await[0];
        simulated.node.shutdown().await.expect("a clean end");
        Story { cluster, topic, delivered, next }
    })
}

#[test]
fn a_simulated_node_loses_no_acked_record_to_a_power_cut_and_runs_repeat_by_seed() {
    let seed = match env::var("SEED") {
        Ok(seed) => seed.parse().expect("SEED is a number"),
        Err(_) => 20,
    };
    println!("SEED={seed}");
    let told = story(seed);
    assert_eq!(told.delivered.len(), RECORDS);
    assert_eq!(story(seed), told);
    let other = story(seed + 1);
    assert!(
        other.cluster != told.cluster && other.topic != told.topic,
        "ids are drawn from what was passed in"
    );
}

#[test]
fn a_response_has_the_date_of_the_nodes_clock() {
    live(async {
        let simulated = Simulated::start(&SimDisk::new(1), seeded(1)).await;
        let answer = AdminServiceClient::new(simulated.channel())
            .describe_cluster(DescribeClusterRequest::default())
            .await;
        let answer = answer.expect("answered");
        assert_eq!(answer.metadata().get("date").expect("dated"), NOW_IN_HTTP);
    });
}
