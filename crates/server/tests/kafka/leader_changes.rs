//! Tests what Kafka's clients see when a leader is moved on purpose.

use highwater_harness::soon;
use highwater_kafka_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use highwater_kafka_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use highwater_kafka_wire::{Api, ErrorCode};
use highwater_proto::v1;

use crate::support::clusters::leader;
use crate::support::kafka_client::KafkaClient;
use crate::support::{TestNode, batch, three_nodes_with, until_led, with_kafka};

/// Last version of `Produce` and `Fetch` that identifies topics by name.
const BY_NAME: i16 = 12;

/// Returns the first error, and the leader that comes with it.
async fn produce_until_error(mut client: KafkaClient) -> (i16, i32) {
    let partition = PartitionProduceData { index: 0, records: Some(batch(1, 1).into_bytes()) };
    let topic =
        TopicProduceData { name: "orders".to_owned(), partition_data: vec![partition], ..Default::default() };
    let request =
        ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data: vec![topic], ..Default::default() };
    loop {
        let response: ProduceResponse = client.call_version(Api::Produce, BY_NAME, &request).await;
        let result = &response.responses[0].partition_responses[0];
        if result.error_code != ErrorCode::None.code() {
            return (result.error_code, result.current_leader.leader_id);
        }
    }
}

async fn fetch_until_error(mut client: KafkaClient) -> (i16, i32) {
    let partition = FetchPartition { partition_max_bytes: 1, ..Default::default() };
    let topic = FetchTopic { topic: "orders".to_owned(), partitions: vec![partition], ..Default::default() };
    let request = FetchRequest { topics: vec![topic], ..Default::default() };
    loop {
        let response: FetchResponse = client.call_version(Api::Fetch, BY_NAME, &request).await;
        let result = &response.responses[0].partitions[0];
        if result.error_code != ErrorCode::None.code() {
            return (result.error_code, result.current_leader.leader_id);
        }
    }
}

#[tokio::test]
async fn the_first_error_after_a_transfer_names_the_new_leader() {
    let mut nodes = three_nodes_with(with_kafka).await;
    nodes[0].create_replicated("orders", 1, 3, &[]).await;
    for _ in 0..5 {
        until_led(&nodes[0], "orders").await;
        let old = leader(&nodes, "orders", 0).await;
        nodes.sort_by_key(|node: &TestNode| node.node.id().0 != old);
        let to_node_id = nodes[1].node.id().0;
        let request =
            v1::TransferLeaderRequest { topic: "orders".to_owned(), to_node_id, ..Default::default() };
        let (producer, consumer) =
            (KafkaClient::connect(&nodes[0]).await, KafkaClient::connect(&nodes[0]).await);
        let transfer = async { nodes[0].admin().await.transfer_leader(request).await.expect("moved") };
        let all = async { tokio::join!(produce_until_error(producer), fetch_until_error(consumer), transfer) };
        let (produced, fetched, _) = soon("the leader moves", all).await;
        let expected = (ErrorCode::NotLeaderOrFollower.code(), i32::try_from(to_node_id).unwrap());
        assert_eq!((produced, fetched), (expected, expected));
    }
}
