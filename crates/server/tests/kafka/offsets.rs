//! Tests queries for offsets and leader epochs over Kafka's protocol: `ListOffsets` and `OffsetForLeaderEpoch`.

use highwater_kafka_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopic,
};
use highwater_kafka_wire::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopic,
};
use highwater_kafka_wire::{Api, ErrorCode};
use highwater_types::TimestampMs;

use crate::support::kafka_client::KafkaClient;
use crate::support::{TestNode, append_at, with_kafka};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// Starts a node with three records in "orders", with the timestamps 1000, 3000 and 2000.
async fn with_records() -> TestNode {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = TestNode::start_in(directory, with_kafka).await;
    node.create("orders", 1, &[("retention.ms", "-1")]).await;
    let mut log = node.log().await;
    for time in [1000, 3000, 2000] {
        append_at(&mut log, "orders", 0, b"value", TimestampMs(time)).await;
    }
    node
}

async fn find(
    client: &mut KafkaClient,
    partition_index: i32,
    current_leader_epoch: i32,
    timestamp: i64,
) -> ListOffsetsPartitionResponse {
    let partition = ListOffsetsPartition { partition_index, current_leader_epoch, timestamp };
    let topic = ListOffsetsTopic { name: "orders".to_owned(), partitions: vec![partition] };
    let request = ListOffsetsRequest { topics: vec![topic], ..Default::default() };
    let mut response: ListOffsetsResponse = client.call(Api::ListOffsets, &request).await;
    response.topics.remove(0).partitions.remove(0)
}

async fn end_of_epoch(
    client: &mut KafkaClient,
    current_leader_epoch: i32,
    leader_epoch: i32,
) -> EpochEndOffset {
    let partition = OffsetForLeaderPartition { partition: 0, current_leader_epoch, leader_epoch };
    let topic = OffsetForLeaderTopic { topic: "orders".to_owned(), partitions: vec![partition] };
    let request = OffsetForLeaderEpochRequest { topics: vec![topic], ..Default::default() };
    let mut response: OffsetForLeaderEpochResponse = client.call(Api::OffsetForLeaderEpoch, &request).await;
    response.topics.remove(0).partitions.remove(0)
}

#[tokio::test]
async fn offsets_are_found_by_position_and_by_time() {
    let node = with_records().await;
    let mut client = KafkaClient::connect(&node).await;
    let epoch = find(&mut client, 0, -1, LATEST).await.leader_epoch;
    for (timestamp, offset, time) in
        [(EARLIEST, 0, -1), (LATEST, 3, -1), (MAX_TIMESTAMP, 1, 3000), (EARLIEST_LOCAL, 0, -1), (1500, 1, 3000)]
    {
        let found = find(&mut client, 0, epoch, timestamp).await;
        assert_eq!(found.error_code, ErrorCode::None.code(), "{timestamp}");
        assert_eq!((found.offset, found.timestamp, found.leader_epoch), (offset, time, epoch), "{timestamp}");
    }
    for nothing in [3001, LATEST_TIERED, EARLIEST_PENDING_UPLOAD] {
        let found = find(&mut client, 0, epoch, nothing).await;
        assert_eq!(found, ListOffsetsPartitionResponse::default(), "{nothing}");
    }
    assert_eq!(find(&mut client, 0, -1, -7).await.error_code, ErrorCode::UnsupportedVersion.code());
    assert_eq!(find(&mut client, 9, -1, LATEST).await.error_code, ErrorCode::UnknownTopicOrPartition.code());
}

#[tokio::test]
async fn a_client_with_another_leader_epoch_gets_no_offsets() {
    let node = with_records().await;
    let mut client = KafkaClient::connect(&node).await;
    let epoch = find(&mut client, 0, -1, LATEST).await.leader_epoch;
    for (known, error) in
        [(epoch - 1, ErrorCode::FencedLeaderEpoch), (epoch + 1, ErrorCode::UnknownLeaderEpoch)]
    {
        assert_eq!(find(&mut client, 0, known, LATEST).await.error_code, error.code());
        assert_eq!(end_of_epoch(&mut client, known, epoch).await.error_code, error.code());
    }
}

#[tokio::test]
async fn each_epoch_ends_where_the_next_one_begins() {
    let node = with_records().await;
    let mut client = KafkaClient::connect(&node).await;
    let old = find(&mut client, 0, -1, LATEST).await.leader_epoch;
    drop(client);

    let node = TestNode::start_in(node.stop().await, with_kafka).await;
    append_at(&mut node.log().await, "orders", 0, b"value", TimestampMs(4000)).await;
    let mut client = KafkaClient::connect(&node).await;
    let new = find(&mut client, 0, -1, LATEST).await.leader_epoch;
    assert!(new > old, "the restarted node was elected again");
    assert_eq!(find(&mut client, 0, new, EARLIEST).await.leader_epoch, old);

    let mut end = async |epoch| {
        let end = end_of_epoch(&mut client, new, epoch).await;
        assert_eq!(end.error_code, ErrorCode::None.code());
        (end.leader_epoch, end.end_offset)
    };
    assert_eq!(end(old).await, (old, 3));
    assert_eq!(end(new).await, (new, 4));
    assert_eq!(end(new + 1).await, (-1, -1), "the epoch is in the future");
}
