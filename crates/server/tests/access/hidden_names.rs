//! Tests that an answer about one resource does not name another one that the user may not see.

use std::fmt::Debug;

use highwater_harness::soon;
use highwater_kafka_wire::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use highwater_kafka_wire::messages::describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use highwater_kafka_wire::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, RequestGroup, RequestTopic,
};
use highwater_kafka_wire::messages::share_group_describe::{
    ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use highwater_kafka_wire::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use highwater_kafka_wire::{Api, ErrorCode as Kafka};
use highwater_proto::v1::group_service_client::GroupServiceClient;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use highwater_proto::v1::{self, AccessOperation, ResourceKind};
use tonic::Code;

use crate::support::kafka_client::KafkaClient;
use crate::support::secure_node::{ADMIN, Client, SecureNode};
use crate::support::{once_led, until_ready};

const CLERK: Client = Client::User("clerk");
const GROUP: &str = "shared";
const HIDDEN: &str = "salaries";
const VISIBLE: &str = "orders";

/// Returns a node, and the ids of the hidden and the visible topic. The node is insecure, because nodes then forward
/// calls without their user.
async fn start() -> (SecureNode, [String; 2]) {
    let node = SecureNode::start_with(&["clerk"], |config| config.insecure = true).await;
    node.deny("clerk", ResourceKind::Topic, HIDDEN).await;
    node.deny("clerk", ResourceKind::Group, HIDDEN).await;
    let ids = [node.node.create(HIDDEN, 1, &[]).await, node.node.create(VISIBLE, 1, &[]).await];
    (node, ids)
}

#[track_caller]
fn assert_names_only_visible(answer: &impl Debug) {
    let text = format!("{answer:?}");
    assert!(text.contains(VISIBLE) && !text.contains(HIDDEN), "{text}");
}

#[tokio::test]
async fn no_node_shows_hidden_groups_or_the_offsets_of_hidden_topics() {
    let (node, _) = start().await;
    let mut admin = GroupServiceClient::new(node.channel(ADMIN).await);
    for group in [HIDDEN, GROUP] {
        let offsets =
            [HIDDEN, VISIBLE].map(|topic| v1::OffsetCommit { topic: topic.to_owned(), ..Default::default() });
        let request =
            v1::CommitOffsetsRequest { group: group.to_owned(), offsets: offsets.into(), ..Default::default() };
        once_led(async || admin.commit_offsets(request.clone()).await).await;
    }
    let second = node.join(2, |config| config.insecure = true).await;
    until_ready(&second).await;
    for address in [node.node.node.grpc_address(), second.node.grpc_address()] {
        let mut clerk = GroupServiceClient::new(node.channel_to(address, CLERK).await);
        let request = v1::ListGroupsRequest { page_size: 1, ..Default::default() };
        let page = soon("the groups are listed", async {
            loop {
                let page = clerk.list_groups(request.clone()).await.expect("listed").into_inner();
                if !page.groups.is_empty() {
                    return page;
                }
            }
        });
        assert_eq!(page.await.groups[0].group, GROUP);

        let request = v1::DescribeGroupRequest { group: GROUP.to_owned(), include_lag: true };
        assert_names_only_visible(&once_led(async || clerk.describe_group(request.clone()).await).await);
        let no_partitions = v1::TopicPartitions { topic: VISIBLE.to_owned(), ..Default::default() };
        for topics in [Vec::new(), vec![no_partitions]] {
            let request = v1::FetchOffsetsRequest { group: GROUP.to_owned(), topics };
            assert_names_only_visible(&once_led(async || clerk.fetch_offsets(request.clone()).await).await);
        }
    }
}

#[tokio::test]
async fn the_members_of_a_group_do_not_reveal_hidden_topics() {
    let (node, _) = start().await;
    let mut admin = GroupServiceClient::new(node.channel(ADMIN).await);
    let mut clerk = GroupServiceClient::new(node.channel(CLERK).await);
    let mut kafka = KafkaClient::connect_as(&node, CLERK).await;
    let join = v1::JoinGroupRequest {
        group: GROUP.to_owned(),
        member_id: "first".to_owned(),
        topics: vec![HIDDEN.to_owned(), VISIBLE.to_owned()],
        ..Default::default()
    };
    let mut membership =
        once_led(async || admin.join_group(join.clone()).await).await.membership.expect("joined");
    soon("the member has its partitions", async {
        loop {
            let heartbeat = v1::HeartbeatRequest {
                group: GROUP.to_owned(),
                member_id: join.member_id.clone(),
                member_epoch: membership.member_epoch,
                ..Default::default()
            };
            membership =
                clerk.heartbeat(heartbeat).await.expect("heard").into_inner().membership.expect("a member");
            if membership.assignment.as_ref().is_some_and(|assignment| assignment.topics.len() == 2) {
                return;
            }
        }
    })
    .await;
    assert_names_only_visible(&membership);

    let request = v1::DescribeGroupRequest { group: GROUP.to_owned(), include_lag: false };
    assert_names_only_visible(&clerk.describe_group(request).await.expect("described").into_inner().members);
    let request = DescribeGroupsRequest { groups: vec![GROUP.to_owned()], ..Default::default() };
    let answer: DescribeGroupsResponse = kafka.call(Api::DescribeGroups, &request).await;
    assert_names_only_visible(&answer);
    let request = ConsumerGroupDescribeRequest { group_ids: vec![GROUP.to_owned()], ..Default::default() };
    let answer: ConsumerGroupDescribeResponse = kafka.call(Api::ConsumerGroupDescribe, &request).await;
    assert_eq!(answer.groups[0].error_code, Kafka::TopicAuthorizationFailed.code());
}

#[tokio::test]
async fn questions_about_a_share_groups_hidden_topic_are_refused_as_in_kafka() {
    let (node, _) = start().await;
    let mut admin = KafkaClient::connect_as(&node, ADMIN).await;
    let mut clerk = KafkaClient::connect_as(&node, CLERK).await;
    let refused = Kafka::TopicAuthorizationFailed.code();
    let join = ShareGroupHeartbeatRequest {
        group_id: GROUP.to_owned(),
        member_id: "first".to_owned(),
        subscribed_topic_names: Some(vec![HIDDEN.to_owned(), VISIBLE.to_owned()]),
        ..Default::default()
    };
    let request = ShareGroupDescribeRequest { group_ids: vec![GROUP.to_owned()], ..Default::default() };
    soon("the group has its member", async {
        loop {
            let _: ShareGroupHeartbeatResponse = admin.call(Api::ShareGroupHeartbeat, &join).await;
            let answer: ShareGroupDescribeResponse = admin.call(Api::ShareGroupDescribe, &request).await;
            if !answer.groups[0].members.is_empty() {
                return;
            }
        }
    })
    .await;
    let answer: ShareGroupDescribeResponse = clerk.call(Api::ShareGroupDescribe, &request).await;
    assert_eq!(answer.groups[0].error_code, refused);

    let topics =
        [HIDDEN, VISIBLE].map(|name| RequestTopic { topic_name: name.to_owned(), partitions: vec![0] });
    let groups = vec![RequestGroup { group_id: GROUP.to_owned(), topics: Some(topics.into()) }];
    let request = DescribeShareGroupOffsetsRequest { groups };
    let answer: DescribeShareGroupOffsetsResponse = clerk.call(Api::DescribeShareGroupOffsets, &request).await;
    let codes: Vec<_> = answer.groups[0].topics.iter().map(|topic| topic.partitions[0].error_code).collect();
    assert_eq!(codes, [refused, 0]);
}

#[tokio::test]
async fn a_name_with_the_id_of_another_topic_reveals_nothing() {
    let (node, [hidden_id, visible_id]) = start().await;
    let mut clerk = LogServiceClient::new(node.channel(CLERK).await);
    for (topic, id, secret) in [(VISIBLE, &hidden_id, HIDDEN), (HIDDEN, &visible_id, hidden_id.as_str())] {
        let request =
            v1::ListOffsetsRequest { topic: topic.to_owned(), topic_id: id.clone(), ..Default::default() };
        let refused = clerk.list_offsets(request).await.expect_err("one of the topics is hidden");
        assert_eq!(refused.code(), Code::PermissionDenied, "{refused}");
        assert!(!refused.message().contains(secret), "{refused}");
    }
}

#[tokio::test]
async fn a_queue_does_not_reveal_its_hidden_queue_for_dead_letters() {
    let node = SecureNode::start(&["clerk"]).await;
    node.allow("clerk", AccessOperation::All, ResourceKind::Topic, "*").await;
    node.deny("clerk", ResourceKind::Topic, HIDDEN).await;
    let queue = |dead_letters: &str| v1::CreateQueueRequest {
        name: VISIBLE.to_owned(),
        dead_letter_queue: dead_letters.to_owned(),
        ..Default::default()
    };
    QueueServiceClient::new(node.channel(ADMIN).await).create_queue(queue(HIDDEN)).await.expect("created");
    let mut clerk = QueueServiceClient::new(node.channel(CLERK).await);
    assert_names_only_visible(&clerk.list_queues(v1::ListQueuesRequest::default()).await.expect("listed"));
    let request =
        v1::DescribeQueueRequest { name: VISIBLE.to_owned(), include_messages: false, ..Default::default() };
    assert_names_only_visible(&clerk.describe_queue(request).await.expect("described"));
    assert_names_only_visible(&clerk.create_queue(queue("failed")).await.expect_err("its settings differ"));
}
