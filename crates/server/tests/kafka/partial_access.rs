//! Tests Kafka requests for several topics, of which the user may use only some.

use highwater_harness::soon;
use highwater_kafka_wire::messages::{
    alter_configs, alter_share_group_offsets as alter, create_partitions, delete_topics, fetch, metadata,
    offset_commit, offset_fetch,
};
use highwater_kafka_wire::{Api, ErrorCode as Kafka};
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::{self, AccessOperation, ResourceKind};
use uuid::Uuid;

use crate::support::kafka_client::KafkaClient;
use crate::support::secure_node::{ADMIN, Client, SecureNode};

const GROUP: &str = "billing";
/// The user may read only the second topic.
const TOPICS: [&str; 3] = ["salaries", "orders", "secrets"];

/// Returns a node, a connection of the user, and the topics with their ids.
async fn start() -> (SecureNode, KafkaClient, Vec<(String, Uuid)>) {
    let node = SecureNode::start(&["clerk"]).await;
    let (mut admin, mut topics) = (AdminServiceClient::new(node.channel(ADMIN).await), Vec::new());
    for name in TOPICS.map(str::to_owned) {
        let request = v1::CreateTopicRequest { name: name.clone(), partitions: 1, ..Default::default() };
        topics.push((
            name,
            admin.create_topic(request).await.expect("created").into_inner().topic_id.parse().expect("an id"),
        ));
    }
    node.allow("clerk", AccessOperation::Read, ResourceKind::Topic, TOPICS[1]).await;
    node.allow("clerk", AccessOperation::Read, ResourceKind::Group, GROUP).await;
    let client = KafkaClient::connect_as(&node, Client::User("clerk")).await;
    (node, client, topics)
}

/// Commits an offset for each topic until the error codes are the expected ones. The group has no coordinator at first.
async fn commit(
    client: &mut KafkaClient,
    topics: &[(String, Uuid)],
    committed_offset: i64,
    expected: [i16; 3],
) {
    let topics = topics.iter().cloned().map(|(name, topic_id)| {
        let partitions =
            vec![offset_commit::OffsetCommitRequestPartition { committed_offset, ..Default::default() }];
        offset_commit::OffsetCommitRequestTopic { name, topic_id, partitions }
    });
    let request = offset_commit::OffsetCommitRequest {
        group_id: GROUP.to_owned(),
        generation_id_or_member_epoch: -1,
        topics: topics.collect(),
        ..Default::default()
    };
    soon("the offsets are committed", async {
        loop {
            let answer: offset_commit::OffsetCommitResponse = client.call(Api::OffsetCommit, &request).await;
            if answer.topics.iter().map(|topic| topic.partitions[0].error_code).eq(expected) {
                return;
            }
        }
    })
    .await;
}

/// Returns the error code and the offset for each of the topics, or for all that the client can see.
async fn committed(client: &mut KafkaClient, topics: Option<&[&str]>) -> Vec<(i16, i64)> {
    let asked = |name: &&str| offset_fetch::OffsetFetchRequestTopic {
        name: (*name).to_owned(),
        partition_indexes: vec![0],
    };
    let topics = topics.map(|topics| topics.iter().map(asked).collect());
    let request = offset_fetch::OffsetFetchRequest { group_id: GROUP.to_owned(), topics, ..Default::default() };
    let answer: offset_fetch::OffsetFetchResponse = client.call_version(Api::OffsetFetch, 7, &request).await;
    answer
        .topics
        .iter()
        .map(|topic| (topic.partitions[0].error_code, topic.partitions[0].committed_offset))
        .collect()
}

#[tokio::test]
async fn only_the_forbidden_topics_of_a_request_fail() {
    let (node, mut clerk, topics) = start().await;
    let (mut admin, denied) =
        (KafkaClient::connect_as(&node, ADMIN).await, Kafka::TopicAuthorizationFailed.code());
    commit(&mut admin, &topics, 1, [0; 3]).await;
    commit(&mut clerk, &topics, 2, [denied, 0, denied]).await;
    assert_eq!(committed(&mut admin, Some(&TOPICS)).await, [(0, 1), (0, 2), (0, 1)]);
    assert_eq!(committed(&mut clerk, Some(&TOPICS)).await, [(denied, -1), (0, 2), (denied, -1)]);
    assert_eq!(committed(&mut clerk, Some(&TOPICS[..1])).await, [(denied, -1)]);
    assert_eq!(committed(&mut clerk, None).await, [(0, 2)]);

    let asked = |(topic, topic_id)| fetch::FetchTopic { topic, topic_id, partitions: vec![Default::default()] };
    let request = fetch::FetchRequest { topics: topics.into_iter().map(asked).collect(), ..Default::default() };
    let answer: fetch::FetchResponse = clerk.call(Api::Fetch, &request).await;
    let is_denied: Vec<bool> =
        answer.responses.iter().map(|topic| topic.partitions[0].error_code == denied).collect();
    assert_eq!(is_denied, [true, false, true]);
}

#[tokio::test]
async fn the_id_of_a_forbidden_topic_does_not_reveal_its_name() {
    let (_node, mut clerk, topics) = start().await;
    let (name, topic_id) = topics[0].clone();
    let by_id = Some(vec![metadata::MetadataRequestTopic { topic_id, name: None }]);
    for topics in [by_id, None] {
        let request = metadata::MetadataRequest { topics, ..Default::default() };
        let answer: metadata::MetadataResponse = clerk.call(Api::Metadata, &request).await;
        assert!(answer.topics.len() == 1 && !format!("{answer:?}").contains(&name), "{answer:?}");
    }
    let topics = vec![delete_topics::DeleteTopicState { name: None, topic_id }];
    let request = delete_topics::DeleteTopicsRequest { topics, ..Default::default() };
    let answer: delete_topics::DeleteTopicsResponse = clerk.call(Api::DeleteTopics, &request).await;
    assert_eq!(answer.responses[0].error_code, Kafka::TopicAuthorizationFailed.code());
    assert!(!format!("{answer:?}").contains(&name), "{answer:?}");
}

#[tokio::test]
async fn a_user_without_rights_to_the_cluster_is_told_of_no_operation_on_it() {
    let (_node, mut clerk, _) = start().await;
    let request =
        metadata::MetadataRequest { include_cluster_authorized_operations: true, ..Default::default() };
    let answer: metadata::MetadataResponse = clerk.call_version(Api::Metadata, 10, &request).await;
    assert_eq!(answer.cluster_authorized_operations, 0);
}

#[tokio::test]
async fn an_overlong_name_is_not_repeated_for_each_partition() {
    let (_node, mut clerk, _) = start().await;
    let topic =
        alter::RequestTopic { topic_name: "n".repeat(30_000), partitions: vec![Default::default(); 100] };
    let request = alter::AlterShareGroupOffsetsRequest { group_id: GROUP.to_owned(), topics: vec![topic] };
    let answer: alter::AlterShareGroupOffsetsResponse = clerk.call(Api::AlterShareGroupOffsets, &request).await;
    let last = &answer.responses[0].partitions[99];
    assert_eq!(last.error_code, Kafka::TopicAuthorizationFailed.code());
    assert!(last.error_message.as_ref().is_some_and(|message| message.len() < 400));
}

#[tokio::test]
async fn changing_a_topic_with_an_overlong_name_fails_and_keeps_the_connection() {
    let node = SecureNode::start(&[]).await;
    let (mut admin, name) = (KafkaClient::connect_as(&node, ADMIN).await, "n".repeat(1000));
    let topics =
        vec![create_partitions::CreatePartitionsTopic { name: name.clone(), count: 2, assignments: None }];
    let request = create_partitions::CreatePartitionsRequest { topics, ..Default::default() };
    let answer: create_partitions::CreatePartitionsResponse = admin.call(Api::CreatePartitions, &request).await;
    assert_ne!(answer.results[0].error_code, 0);

    let topic =
        alter_configs::AlterConfigsResource { resource_type: 2, resource_name: name, configs: Vec::new() };
    let request = alter_configs::AlterConfigsRequest { resources: vec![topic], ..Default::default() };
    let answer: alter_configs::AlterConfigsResponse = admin.call(Api::AlterConfigs, &request).await;
    assert_ne!(answer.responses[0].error_code, 0);
}
