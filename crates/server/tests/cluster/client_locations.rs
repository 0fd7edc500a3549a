//! Tests that clients get the addresses and the replicas that suit where they are: outside the cluster's network, or in a rack.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::{Client, ClientConfig, ProducerConfig, ProducerRecord};
use highwater_harness::{free_address, soon};
use highwater_kafka_wire::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
};
use highwater_kafka_wire::messages::metadata::{MetadataRequest, MetadataResponse};
use highwater_kafka_wire::{Api, ErrorCode};
use highwater_server::NodeConfig;
use highwater_types::{NodeId, PartitionIndex};
use parking_lot::Mutex;
use tokio::time::sleep;
use tonic::transport::Endpoint;

use crate::support::clusters::leader;
use crate::support::kafka_client::KafkaClient;
use crate::support::{TestNode, append, until_healthy, with_kafka};

/// Starts three nodes, each in a rack of its own and with external addresses, and creates the topic "orders".
async fn cluster() -> Vec<TestNode> {
    let mut nodes: Vec<TestNode> = Vec::new();
    for id in 1..=3 {
        let grpc = free_address();
        let change = |config| NodeConfig {
            node: NodeId(id),
            grpc,
            seeds: nodes.first().map(|seed| seed.node.grpc_address().to_string()).into_iter().collect(),
            rack: Some(format!("rack-{id}")),
            kafka_external: Some(SocketAddr::from(([127, 0, 0, 1], 0))),
            advertised_kafka_external: Some(format!("outside.example:{id}")),
            advertised_grpc_external: Some(format!("localhost:{}", grpc.port())),
            ..with_kafka(config)
        };
        let node = TestNode::start_in(tempfile::tempdir().expect("a directory"), change).await;
        nodes.push(node);
    }
    until_healthy(&nodes[0], 3).await;
    nodes[0].create_replicated("orders", 3, 3, &[]).await;
    until_healthy(&nodes[0], 3).await;
    nodes
}

async fn fetch(node: &TestNode, rack: &str, fetch_offset: i64) -> PartitionData {
    let partitions = vec![FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "orders".to_owned(), partitions, ..Default::default() }];
    let request = FetchRequest {
        max_wait_ms: 30_000,
        min_bytes: 1,
        topics,
        rack_id: rack.to_owned(),
        ..Default::default()
    };
    let mut response: FetchResponse =
        KafkaClient::connect(node).await.call_version(Api::Fetch, 12, &request).await;
    response.responses.remove(0).partitions.remove(0)
}

fn has_records(data: &PartitionData) -> bool {
    data.records.as_ref().is_some_and(|records| records.0.iter().any(|bytes| !bytes.is_empty()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_outside_the_network_use_only_external_addresses() {
    let nodes = cluster().await;
    let hosts = async |listener: Option<SocketAddr>| {
        let mut client = KafkaClient::connect_to(listener.expect("it listens")).await;
        let response: MetadataResponse = client.call(Api::Metadata, &MetadataRequest::default()).await;
        response.brokers.into_iter().map(|broker| broker.host).collect::<Vec<_>>()
    };
    assert_eq!(hosts(nodes[0].node.kafka_address()).await, ["127.0.0.1"; 3]);
    assert_eq!(hosts(nodes[0].node.kafka_external_address()).await, ["outside.example"; 3]);

    for host in ["localhost", "127.0.0.1"] {
        let dialed = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&dialed);
        let dial = Arc::new(move |endpoint: Endpoint| {
            noted.lock().push(endpoint.uri().to_string());
            endpoint.connect_lazy()
        });
        let config = ClientConfig {
            dial,
            ..ClientConfig::new([format!("{host}:{}", nodes[0].node.grpc_address().port())])
        };
        let producer = Client::with_config(config)
            .expect("an address")
            .producer(ProducerConfig::default())
            .expect("valid");
        for partition in 0..3 {
            leader(&nodes, "orders", partition as usize).await;
            let record =
                ProducerRecord { partition: Some(PartitionIndex(partition)), ..ProducerRecord::value("one") };
            producer.send("orders", record).await.expect("sent").wait().await.expect("stored");
        }
        let dialed = dialed.lock();
        assert!(dialed.len() > 1 && dialed.iter().all(|uri| uri.contains(host)), "{dialed:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_reads_from_the_follower_in_its_rack_while_that_is_in_sync() {
    let mut nodes = cluster().await;
    let id = leader(&nodes, "orders", 0).await;
    let leading = nodes.remove(id as usize - 1);
    let near = nodes[0].node.id().0;
    let (rack, mut log) = (format!("rack-{near}"), leading.log().await);
    append(&mut log, "orders", 0, b"first").await;
    let until_sent_to = async |replica: i32| {
        soon("the leader names the replica", async {
            loop {
                match fetch(&leading, &rack, 0).await {
                    data if data.preferred_read_replica == replica && data.error_code == 0 => return data,
                    _ => sleep(Duration::from_millis(50)).await,
                }
            }
        })
        .await
    };
    assert!(!has_records(&until_sent_to(near as i32).await));
    for served_by_leader in ["", "rack-9", &format!("rack-{id}")] {
        assert!(has_records(&fetch(&leading, served_by_leader, 0).await), "{served_by_leader}");
    }
    soon("the follower serves", async { while !has_records(&fetch(&nodes[0], &rack, 0).await) {} }).await;
    // A long poll on the follower ends with the next record, although no other one follows it.
    let (polled, _) = tokio::join!(fetch(&nodes[0], &rack, 1), append(&mut log, "orders", 0, b"second"));
    assert!(has_records(&polled) && polled.high_watermark == 2, "{polled:?}");

    assert_eq!(fetch(&nodes[0], "", 0).await.error_code, ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(fetch(&nodes[0], &rack, 99).await.error_code, ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(fetch(&leading, &rack, 99).await.preferred_read_replica, -1);
    nodes.remove(0).stop().await;
    assert!(has_records(&until_sent_to(-1).await));
}
