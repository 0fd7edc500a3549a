//! Tests that an administrator can reset and delete the progress of a share group, but never that of a queue.

use highwater_harness::eventually;
use highwater_kafka_wire::messages::delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use highwater_kafka_wire::messages::{
    alter_share_group_offsets as alter, delete_share_group_offsets as delete,
};
use highwater_kafka_wire::{Api, ErrorCode as Kafka};
use highwater_proto::v1;
use highwater_proto::v1::queue_service_client::QueueServiceClient;

use crate::support::kafka_client::KafkaClient;
use crate::support::share_member::{ACCEPT, GROUP, Member, RELEASE, deliveries};
use crate::support::{TestNode, append, with_kafka};

#[derive(Debug, Clone, Copy)]
enum Change {
    /// Resets partition 0 to this offset.
    Reset(i64),
    DeleteOffsets,
    DeleteGroup,
}

const CHANGES: [Change; 3] = [Change::Reset(0), Change::DeleteOffsets, Change::DeleteGroup];

impl Change {
    /// Returns the error code of the group, or else that of the topic.
    async fn request(self, node: &TestNode, topic: &str) -> i16 {
        let (mut client, group_id, topic_name) =
            (KafkaClient::connect(node).await, GROUP.to_owned(), topic.to_owned());
        match self {
            Self::Reset(start_offset) => {
                let partitions = vec![alter::RequestPartition { partition_index: 0, start_offset }];
                let topics = vec![alter::RequestTopic { topic_name, partitions }];
                let request = alter::AlterShareGroupOffsetsRequest { group_id, topics };
                let answer: alter::AlterShareGroupOffsetsResponse =
                    client.call(Api::AlterShareGroupOffsets, &request).await;
                answer.responses.first().map_or(answer.error_code, |topic| topic.partitions[0].error_code)
            }
            Self::DeleteOffsets => {
                let request = delete::DeleteShareGroupOffsetsRequest {
                    group_id,
                    topics: vec![delete::RequestTopic { topic_name }],
                };
                let answer: delete::DeleteShareGroupOffsetsResponse =
                    client.call(Api::DeleteShareGroupOffsets, &request).await;
                answer.responses.first().map_or(answer.error_code, |topic| topic.error_code)
            }
            Self::DeleteGroup => {
                let request = DeleteGroupsRequest { groups_names: vec![group_id] };
                client.call::<DeleteGroupsResponse>(Api::DeleteGroups, &request).await.results[0].error_code
            }
        }
    }

    /// Repeats the request until the group has a coordinator that has seen its last member leave.
    async fn apply(self, node: &TestNode, topic: &str) {
        eventually("the group is changed", async || self.request(node, topic).await == 0).await;
    }
}

/// Starts a node whose topic "jobs" has three records in each partition.
async fn with_jobs(partitions: u32) -> TestNode {
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_kafka).await;
    node.create("jobs", partitions, &[]).await;
    let mut log = node.log().await;
    for record in 0..3 * partitions {
        append(&mut log, "jobs", record % partitions, b"job").await;
    }
    node
}

async fn receive(member: &mut Member, records: usize) -> Vec<(i32, i64, i16)> {
    let mut received = Vec::new();
    while received.len() < records {
        received.extend(member.receive().await);
    }
    received.sort_unstable();
    received
}

#[tokio::test]
async fn records_come_again_after_each_change_but_not_while_the_group_has_a_member() {
    let node = with_jobs(1).await;
    for change in CHANGES {
        let mut member = Member::join(&node, "a", "jobs").await;
        assert_eq!(receive(&mut member, 3).await, [(0, 0, 1), (0, 1, 1), (0, 2, 1)], "before {change:?}");
        assert_eq!(member.acknowledge(0, 0..2, ACCEPT).await, 0);
        assert_eq!(change.request(&node, "jobs").await, Kafka::NonEmptyGroup.code(), "{change:?}");
        drop(member);
        change.apply(&node, "jobs").await;
    }
    assert_eq!(Change::DeleteGroup.request(&node, "jobs").await, Kafka::GroupIdNotFound.code());
    assert_eq!(Change::Reset(0).request(&node, "missing").await, Kafka::UnknownTopicOrPartition.code());
    assert_eq!(
        receive(&mut Member::join(&node, "a", "jobs").await, 3).await,
        [(0, 0, 1), (0, 1, 1), (0, 2, 1)]
    );
}

#[tokio::test]
async fn a_reset_leaves_the_other_partitions_alone_and_survives_a_restart() {
    for restarts in [false, true] {
        let mut node = with_jobs(2).await;
        let mut member = Member::join(&node, "a", "jobs").await;
        receive(&mut member, 6).await;
        for (partition, offsets, kind) in [(0, 0..3, ACCEPT), (1, 0..1, RELEASE), (1, 1..3, ACCEPT)] {
            assert_eq!(member.acknowledge(partition, offsets, kind).await, 0);
        }
        drop(member);
        Change::Reset(2).apply(&node, "jobs").await;
        if restarts {
            node = TestNode::start_in(node.stop().await, with_kafka).await;
        }
        let mut member = Member::join(&node, "b", "jobs").await;
        assert_eq!(receive(&mut member, 2).await, [(0, 2, 1), (1, 0, 2)]);
        assert_eq!(deliveries(member.fetch(&[]).await), []);
    }
}

#[tokio::test]
async fn a_new_group_can_start_at_the_end_of_the_log_but_not_beyond_it() {
    let node = with_jobs(1).await;
    Change::Reset(3).apply(&node, "jobs").await;
    assert_eq!(Change::Reset(4).request(&node, "jobs").await, Kafka::OffsetOutOfRange.code());
    append(&mut node.log().await, "jobs", 0, b"new").await;
    assert_eq!(Member::join(&node, "a", "jobs").await.receive().await, [(0, 3, 1)]);
}

#[tokio::test]
async fn the_group_of_a_queue_is_neither_reset_nor_deleted() {
    let node = with_jobs(1).await;
    let queue = v1::CreateQueueRequest { name: GROUP.to_owned(), ..Default::default() };
    QueueServiceClient::new(node.connect().await).create_queue(queue).await.expect("created");
    append(&mut node.log().await, GROUP, 0, b"job").await;
    Member::join(&node, "a", GROUP).await.receive().await;
    for change in CHANGES {
        assert_eq!(change.request(&node, GROUP).await, Kafka::InvalidRequest.code(), "{change:?}");
    }
}
