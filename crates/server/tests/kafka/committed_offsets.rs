//! Tests offset commits over Kafka's protocol by clients that are not members of the group.

use highwater_harness::{eventually, eventually_some};
use highwater_kafka_wire::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use highwater_kafka_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use highwater_kafka_wire::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic, OffsetDeleteResponse,
};
use highwater_kafka_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
    OffsetFetchResponse, OffsetFetchResponseTopics,
};
use highwater_kafka_wire::{Api, ErrorCode};
use highwater_proto::v1;
use highwater_proto::v1::group_service_client::GroupServiceClient;
use uuid::Uuid;

use crate::support::kafka_client::KafkaClient;
use crate::support::{TestNode, once_led, until_healthy, with_kafka};

/// Last version of `OffsetCommit` and `OffsetFetch` that identifies topics by name.
const BY_NAME: i16 = 9;

async fn started() -> (TestNode, KafkaClient) {
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_kafka).await;
    let client = KafkaClient::connect(&node).await;
    (node, client)
}

/// Waits until every group has a coordinator. Returns the response that contains the coordinators.
async fn find_coordinator(client: &mut KafkaClient, groups: &[&str]) -> FindCoordinatorResponse {
    let keys = groups.iter().map(|group| (*group).to_owned()).collect();
    let request = FindCoordinatorRequest { coordinator_keys: keys, ..Default::default() };
    eventually_some("every group has a coordinator", async || {
        let found: FindCoordinatorResponse = client.call(Api::FindCoordinator, &request).await;
        found
            .coordinators
            .iter()
            .all(|coordinator| coordinator.error_code == ErrorCode::None.code())
            .then_some(found)
    })
    .await
}

fn commit_request(group: &str, topic: &str, partition: i32, offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition {
        partition_index: partition,
        committed_offset: offset,
        committed_leader_epoch: 3,
        committed_metadata: Some(format!("at {offset}")),
    };
    let topic =
        OffsetCommitRequestTopic { name: topic.to_owned(), partitions: vec![partition], ..Default::default() };
    OffsetCommitRequest { group_id: group.to_owned(), topics: vec![topic], ..Default::default() }
}

async fn commit(client: &mut KafkaClient, group: &str, topic: &str, partition: i32, offset: i64) -> i16 {
    let request = commit_request(group, topic, partition, offset);
    let response: OffsetCommitResponse = client.call_version(Api::OffsetCommit, BY_NAME, &request).await;
    response.topics[0].partitions[0].error_code
}

async fn fetch(
    client: &mut KafkaClient,
    version: i16,
    group: &str,
    topics: Option<Vec<OffsetFetchRequestTopics>>,
) -> Vec<OffsetFetchResponseTopics> {
    let group = OffsetFetchRequestGroup { group_id: group.to_owned(), topics, ..Default::default() };
    let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
    let mut response: OffsetFetchResponse = client.call_version(Api::OffsetFetch, version, &request).await;
    let group = response.groups.remove(0);
    assert_eq!(group.error_code, ErrorCode::None.code());
    group.topics
}

/// Returns one row per partition: topic, partition index, offset and error code.
fn flat(topics: &[OffsetFetchResponseTopics]) -> Vec<(String, i32, i64, i16)> {
    let partitions = topics.iter().flat_map(|topic| {
        let row = |partition: &highwater_kafka_wire::messages::offset_fetch::OffsetFetchResponsePartitions| {
            (topic.name.clone(), partition.partition_index, partition.committed_offset, partition.error_code)
        };
        topic.partitions.iter().map(row).collect::<Vec<_>>()
    });
    partitions.collect()
}

fn named(topic: &str, partitions: &[i32]) -> OffsetFetchRequestTopics {
    OffsetFetchRequestTopics {
        name: topic.to_owned(),
        partition_indexes: partitions.to_vec(),
        ..Default::default()
    }
}

#[tokio::test]
async fn committed_offsets_are_returned_for_some_or_all_topics() {
    let (node, mut client) = started().await;
    node.create("orders", 2, &[]).await;
    node.create("parcels", 1, &[]).await;
    find_coordinator(&mut client, &["billing"]).await;
    assert_eq!(commit(&mut client, "billing", "orders", 1, 40).await, ErrorCode::None.code());
    assert_eq!(commit(&mut client, "billing", "parcels", 0, 7).await, ErrorCode::None.code());
    assert_eq!(
        commit(&mut client, "billing", "orders", 1, 12).await,
        ErrorCode::None.code(),
        "offsets may go back"
    );

    let some = vec![named("orders", &[0, 1]), named("nowhere", &[0])];
    let found = fetch(&mut client, BY_NAME, "billing", Some(some)).await;
    let row = |topic: &str, partition, offset| (topic.to_owned(), partition, offset, ErrorCode::None.code());
    assert_eq!(flat(&found), [row("orders", 0, -1), row("orders", 1, 12), row("nowhere", 0, -1)]);
    let committed = &found[0].partitions[1];
    assert_eq!((committed.committed_leader_epoch, committed.metadata.as_deref()), (3, Some("at 12")));

    let all = fetch(&mut client, BY_NAME, "billing", None).await;
    assert_eq!(flat(&all), [row("orders", 1, 12), row("parcels", 0, 7)]);
    assert!(fetch(&mut client, BY_NAME, "billing", Some(Vec::new())).await.is_empty());
    assert!(fetch(&mut client, BY_NAME, "new", None).await.is_empty());
}

#[tokio::test]
async fn old_clients_fetch_the_offsets_of_one_group() {
    let (node, mut client) = started().await;
    node.create("orders", 1, &[]).await;
    find_coordinator(&mut client, &["billing"]).await;
    commit(&mut client, "billing", "orders", 0, 5).await;
    let topic = OffsetFetchRequestTopic { name: "orders".to_owned(), partition_indexes: vec![0] };
    let request =
        OffsetFetchRequest { group_id: "billing".to_owned(), topics: Some(vec![topic]), ..Default::default() };
    for version in 1..=7 {
        let response: OffsetFetchResponse = client.call_version(Api::OffsetFetch, version, &request).await;
        assert_eq!(response.topics[0].partitions[0].committed_offset, 5, "version {version}");
    }
}

#[tokio::test]
async fn topics_are_identified_by_id_in_the_newest_version() {
    let (node, mut client) = started().await;
    let id: Uuid = node.create("orders", 1, &[]).await.parse().expect("an id");
    find_coordinator(&mut client, &["billing"]).await;
    let unknown = Uuid::from_u128(1);
    let partition = OffsetCommitRequestPartition { committed_offset: 9, ..Default::default() };
    let topics = [id, unknown].map(|topic_id| OffsetCommitRequestTopic {
        topic_id,
        partitions: vec![partition.clone()],
        ..Default::default()
    });
    let request =
        OffsetCommitRequest { group_id: "billing".to_owned(), topics: topics.into(), ..Default::default() };
    let response: OffsetCommitResponse = client.call(Api::OffsetCommit, &request).await;
    let errors: Vec<i16> = response.topics.iter().map(|topic| topic.partitions[0].error_code).collect();
    assert_eq!(errors, [ErrorCode::None.code(), ErrorCode::UnknownTopicId.code()]);

    let topics = [id, unknown].map(|topic_id| OffsetFetchRequestTopics {
        topic_id,
        partition_indexes: vec![0],
        ..Default::default()
    });
    let found = fetch(&mut client, 10, "billing", Some(topics.into())).await;
    let found: Vec<_> =
        found.iter().map(|topic| (topic.topic_id, topic.partitions[0].committed_offset)).collect();
    assert_eq!(found, [(id, 9), (unknown, -1)]);
}

/// KafkaJS resets a group to the beginning or the end of a topic by committing -2 or -1.
#[tokio::test]
async fn a_negative_offset_is_kept_and_lets_the_consumer_choose_where_to_start() {
    let (node, mut client) = started().await;
    node.create("orders", 1, &[]).await;
    find_coordinator(&mut client, &["billing"]).await;
    for offset in [5, -2, -1] {
        assert_eq!(commit(&mut client, "billing", "orders", 0, offset).await, ErrorCode::None.code());
        let found = fetch(&mut client, BY_NAME, "billing", Some(vec![named("orders", &[0])])).await;
        assert_eq!(found[0].partitions[0].committed_offset, offset);
        let request = v1::FetchOffsetsRequest { group: "billing".to_owned(), topics: Vec::new() };
        let mut groups = GroupServiceClient::new(node.connect().await);
        let found = once_led(async || groups.fetch_offsets(request.clone()).await).await.offsets;
        assert_eq!(found[0].offset, Some(offset).filter(|offset| *offset >= 0), "for clients of the gRPC API");
    }
}

#[tokio::test]
async fn deleted_offsets_are_gone() {
    let (node, mut client) = started().await;
    node.create("orders", 1, &[]).await;
    find_coordinator(&mut client, &["billing"]).await;
    commit(&mut client, "billing", "orders", 0, 5).await;
    let topic = OffsetDeleteRequestTopic {
        name: "orders".to_owned(),
        partitions: vec![OffsetDeleteRequestPartition { partition_index: 0 }],
    };
    let mut request = OffsetDeleteRequest { group_id: "billing".to_owned(), topics: vec![topic] };
    let deleted: OffsetDeleteResponse = client.call(Api::OffsetDelete, &request).await;
    assert_eq!(deleted.topics[0].partitions[0].error_code, ErrorCode::None.code());
    assert!(fetch(&mut client, BY_NAME, "billing", None).await.is_empty());
    request.group_id = "nobody".to_owned();
    let deleted: OffsetDeleteResponse = client.call(Api::OffsetDelete, &request).await;
    assert_eq!(deleted.error_code, ErrorCode::GroupIdNotFound.code());
}

#[tokio::test]
async fn the_coordinator_of_several_groups_is_a_broker_with_a_kafka_listener() {
    let (node, mut client) = started().await;
    let found = find_coordinator(&mut client, &["billing", "shipping"]).await;
    let port = node.node.kafka_address().expect("a listener").port();
    for (coordinator, group) in found.coordinators.iter().zip(["billing", "shipping"]) {
        assert_eq!((coordinator.key.as_str(), coordinator.port), (group, i32::from(port)));
    }
    let request = FindCoordinatorRequest { key: "billing".to_owned(), ..Default::default() };
    for version in 0..=3 {
        let found: FindCoordinatorResponse = client.call_version(Api::FindCoordinator, version, &request).await;
        assert_eq!(found.port, i32::from(port), "version {version}");
    }
}

#[tokio::test]
async fn a_transactional_producer_finds_its_coordinator() {
    let (node, mut client) = started().await;
    until_healthy(&node, 1).await;
    let request = FindCoordinatorRequest {
        key_type: 1,
        coordinator_keys: vec!["payments".to_owned()],
        ..Default::default()
    };
    let found: FindCoordinatorResponse = client.call(Api::FindCoordinator, &request).await;
    let coordinator = &found.coordinators[0];
    assert_eq!((coordinator.error_code, coordinator.node_id), (ErrorCode::None.code(), 1));
}

#[tokio::test]
async fn commits_take_effect_although_their_client_does_not_wait_for_the_responses() {
    const COMMITS: i64 = 20;
    let (node, mut client) = started().await;
    node.create("orders", 1, &[]).await;
    find_coordinator(&mut client, &["billing"]).await;
    let mut hasty = KafkaClient::connect(&node).await;
    for offset in 1..=COMMITS {
        hasty.send(Api::OffsetCommit, BY_NAME, &commit_request("billing", "orders", 0, offset)).await;
    }
    hasty.stop_sending().await;
    eventually("the last commit is stored", async || {
        fetch(&mut client, BY_NAME, "billing", Some(vec![named("orders", &[0])])).await[0].partitions[0]
            .committed_offset
            == COMMITS
    })
    .await;
}
