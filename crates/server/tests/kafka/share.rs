//! Tests members of share groups that use Kafka's protocol (KIP-932): they share the records of a partition, and
//! acknowledge each record.

use std::time::Duration;

use highwater_harness::soon;
use highwater_kafka_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use highwater_kafka_wire::messages::share_group_describe::{
    ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use highwater_kafka_wire::{Api, ErrorCode as Kafka};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use highwater_server::NodeConfig;
use highwater_types::NodeId;
use tokio::time::Instant;
use uuid::Uuid;

use crate::support;
use crate::support::clusters::leader;
use crate::support::kafka_client::KafkaClient;
use crate::support::secure_node::{ADMIN, Client, SecureNode};
use crate::support::share_member::{ACCEPT, GROUP, Member, REJECT, RELEASE, deliveries};
use crate::support::simulated::{NOW, Simulated, live};
use crate::support::{TestNode, append, append_at, batch, produce, with_kafka};

/// Starts a node with the topic "jobs".
async fn with_jobs(partitions: u32) -> TestNode {
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_kafka).await;
    node.create("jobs", partitions, &[]).await;
    node
}

#[tokio::test]
async fn two_members_share_the_records_of_a_partition() {
    let node = with_jobs(1).await;
    let mut log = node.log().await;
    log.produce(produce("jobs", 0, batch(4, 10).into_bytes())).await.expect("appended");
    let (mut first, mut second) =
        (Member::join(&node, "a", "jobs").await, Member::join(&node, "b", "jobs").await);
    first.records_max = 3;
    assert_eq!(first.receive().await, [(0, 0, 1), (0, 1, 1), (0, 2, 1)]);
    assert_eq!(second.receive().await, [(0, 3, 1)]);

    // The second member acknowledges its record with its next fetch, and waits for new records.
    assert_eq!(deliveries(second.fetch(&[(0, 3..4, ACCEPT)]).await), []);
    append(&mut log, "jobs", 0, b"new").await;
    assert_eq!(second.receive().await, [(0, 4, 1)]);
}

#[tokio::test]
async fn records_of_all_partitions_are_delivered() {
    let node = with_jobs(3).await;
    let mut log = node.log().await;
    let mut member = Member::join(&node, "a", "jobs").await;
    member.records_max = 1;
    assert_eq!(deliveries(member.fetch(&[]).await), []);
    for partition in 0..3 {
        log.produce(produce("jobs", partition, batch(2, 10).into_bytes())).await.expect("appended");
    }
    let mut received = Vec::new();
    while received.len() < 6 {
        let new = member.receive().await;
        assert_eq!(new.len(), 1, "the member asked for one record");
        received.extend(new);
    }
    let taken_by_turns: Vec<i64> = received.iter().map(|(_, offset, _)| *offset).collect();
    assert_eq!(taken_by_turns, [0, 0, 0, 1, 1, 1]);
    received.sort_unstable();
    assert_eq!(received, [(0, 0, 1), (0, 1, 1), (1, 0, 1), (1, 1, 1), (2, 0, 1), (2, 1, 1)]);
}

#[tokio::test]
async fn released_records_come_again_and_accepted_and_rejected_ones_do_not() {
    let node = with_jobs(1).await;
    let mut log = node.log().await;
    log.produce(produce("jobs", 0, batch(3, 10).into_bytes())).await.expect("appended");
    let mut member = Member::join(&node, "a", "jobs").await;
    assert_eq!(member.receive().await.len(), 3);
    assert_eq!(member.acknowledge(0, 0..1, ACCEPT).await, 0);
    assert_eq!(member.acknowledge(0, 1..2, RELEASE).await, 0);
    assert_eq!(member.acknowledge(0, 2..3, REJECT).await, 0);
    assert_eq!(member.acknowledge(0, 2..3, REJECT).await, Kafka::InvalidRecordState.code());
    assert_eq!(member.receive().await, [(0, 1, 2)]);
    assert_eq!(deliveries(member.fetch(&[(0, 1..2, ACCEPT)]).await), []);

    // A new member continues where the group stopped.
    drop(member);
    append(&mut log, "jobs", 0, b"new").await;
    assert_eq!(Member::join(&node, "b", "jobs").await.receive().await, [(0, 3, 1)]);
}

#[tokio::test]
async fn what_a_lost_member_held_comes_again() {
    let node = with_jobs(2).await;
    let mut log = node.log().await;
    append(&mut log, "jobs", 0, b"a").await;
    append(&mut log, "jobs", 1, b"b").await;
    let mut lost = Member::join(&node, "a", "jobs").await;
    let mut other = Member::join(&node, "b", "jobs").await;
    let mut held = lost.receive().await;
    while held.len() < 2 {
        held.extend(lost.receive().await);
    }
    assert_eq!(deliveries(other.fetch(&[]).await), []);
    drop(lost);
    let mut received = other.receive().await;
    while received.len() < 2 {
        received.extend(other.receive().await);
    }
    received.sort_unstable();
    assert_eq!(received, [(0, 0, 2), (1, 0, 2)]);
}

/// In a cluster, most leaders have to ask another node which records a member gets.
#[tokio::test]
async fn a_member_receives_records_from_each_leader_of_a_cluster() {
    let directory = || tempfile::tempdir().expect("a temporary directory");
    let mut nodes = vec![TestNode::start_in(directory(), with_kafka).await];
    for id in 2..=3 {
        let seeds = vec![nodes[0].node.grpc_address().to_string()];
        let join = |config| with_kafka(NodeConfig { node: NodeId(id), seeds, ..config });
        nodes.push(TestNode::start_in(directory(), join).await);
    }
    let topic: Uuid = nodes[0].create_replicated("jobs", 3, 3, &[]).await.parse().expect("an id");
    let mut log = nodes[0].log().await;
    for partition in 0..3 {
        let leader = leader(&nodes, "jobs", usize::try_from(partition).expect("small")).await;
        append(&mut log, "jobs", partition, b"job").await;
        let node = nodes.iter().find(|node| node.node.id().0 == leader).expect("a node");
        let (client, id) = (KafkaClient::connect(node).await, "a".to_owned());
        let partition = i32::try_from(partition).expect("small");
        let mut member = Member { client, id, topic, partitions: vec![partition], epoch: 0, records_max: 100 };
        assert_eq!(member.receive().await, [(partition, 0, 1)]);
        assert_eq!(member.acknowledge(partition, 0..1, RELEASE).await, 0);
        assert_eq!(member.receive().await, [(partition, 0, 2)]);
        assert_eq!(deliveries(member.fetch(&[(partition, 0..1, ACCEPT)]).await), []);
    }
}

#[tokio::test]
async fn a_wrong_session_is_rejected() {
    let node = with_jobs(1).await;
    let mut member = Member::join(&node, "a", "jobs").await;
    member.epoch = 5;
    assert_eq!(member.fetch(&[]).await.error_code, Kafka::ShareSessionNotFound.code());
    member.epoch = 0;
    assert_eq!(member.fetch(&[(0, 0..1, ACCEPT)]).await.error_code, Kafka::InvalidRequest.code());
    member.epoch = 0;
    assert_eq!(member.fetch(&[]).await.error_code, 0);
    member.epoch = 7;
    assert_eq!(member.fetch(&[]).await.error_code, Kafka::InvalidShareSessionEpoch.code());
    member.epoch = 1;
    assert_eq!(member.fetch(&[]).await.error_code, 0);
}

#[tokio::test]
async fn a_member_is_a_consumer_of_the_queue_with_the_name_of_its_group() {
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_kafka).await;
    let mut queues = QueueServiceClient::new(node.connect().await);
    let queue = v1::CreateQueueRequest { name: GROUP.to_owned(), ..Default::default() };
    queues.create_queue(queue).await.expect("created");
    let message = || v1::NewQueueMessage { body: "a job".into(), ..Default::default() };
    let put = v1::PutMessagesRequest {
        queue: GROUP.to_owned(),
        messages: vec![message(), message()],
        ..Default::default()
    };
    queues.put_messages(put).await.expect("put");
    let mut member = Member::join(&node, "a", GROUP).await;
    assert_eq!(member.receive().await, [(0, 0, 1), (0, 1, 1)]);
    assert_eq!(member.acknowledge(0, 0..1, ACCEPT).await, 0);
    let describe =
        v1::DescribeQueueRequest { name: GROUP.to_owned(), include_messages: false, ..Default::default() };
    let described = queues.describe_queue(describe.clone()).await.expect("described").into_inner();
    let queue = described.queue.expect("a queue");
    assert_eq!((queue.waiting, queue.held, queue.consumers), (0, 1, 1), "the member holds the other message");
    assert_eq!(member.acknowledge(0, 1..2, REJECT).await, 0);
    let described = queues.describe_queue(describe).await.expect("described").into_inner();
    let queue = described.queue.expect("a queue");
    assert_eq!((queue.waiting, queue.held), (0, 0));
}

#[tokio::test]
async fn a_member_receives_a_message_that_its_queue_has_moved_out_of_the_log() {
    let node = with_jobs(1).await;
    let client = highwater_client::Client::connect([node.node.grpc_address().to_string()]).expect("an address");
    client.admin().create_queue(highwater_client::NewQueue::new(GROUP)).await.expect("created");
    soon("the message is stored", client.queue(GROUP).put("slow")).await.expect("put");
    let held = soon("it is delivered", client.queue(GROUP).get()).await.expect("taken").expect("it is there");
    support::stragglers::overtake(&node, &client, GROUP).await;
    soon("it is returned", held.requeue(Duration::ZERO)).await.expect("stored");
    let mut member = Member::join(&node, "a", GROUP).await;
    assert_eq!(member.receive().await, [(0, 0, 2)]);
    assert_eq!(member.acknowledge(0, 0..1, ACCEPT).await, 0);
    assert!(soon("the queue is counted", client.queue(GROUP).is_empty()).await.expect("counted"));
}

#[tokio::test]
async fn a_group_with_the_name_of_a_queue_reads_no_other_topic() {
    let node = with_jobs(1).await;
    let queue = v1::CreateQueueRequest { name: GROUP.to_owned(), ..Default::default() };
    QueueServiceClient::new(node.connect().await).create_queue(queue).await.expect("created");
    let mut member = Member::join(&node, "a", "jobs").await;
    let refused = soon("the node refuses the group", async {
        loop {
            if let Some(topic) = member.fetch(&[]).await.responses.pop() {
                return topic.partitions[0].error_code;
            }
        }
    })
    .await;
    assert_eq!(refused, Kafka::UnknownServerError.code());
}

#[tokio::test]
async fn a_share_group_is_listed_and_described() {
    let node = with_jobs(1).await;
    append(&mut node.log().await, "jobs", 0, b"a").await;
    let mut member = Member::join(&node, "a", "jobs").await;
    member.receive().await;
    let request = ListGroupsRequest { types_filter: vec!["share".to_owned()], ..Default::default() };
    let listed: ListGroupsResponse = member.client.call(Api::ListGroups, &request).await;
    let listed: Vec<_> = listed.groups.iter().map(|group| (&*group.group_id, &*group.group_state)).collect();
    assert_eq!(listed, [(GROUP, "Stable")]);
    let request = ShareGroupDescribeRequest { group_ids: vec![GROUP.to_owned()], ..Default::default() };
    let described: ShareGroupDescribeResponse = member.client.call(Api::ShareGroupDescribe, &request).await;
    let members = &described.groups[0].members;
    assert_eq!((members.len(), &*members[0].member_id), (1, "a"));
    assert_eq!(members[0].assignment.topic_partitions[0].topic_name, "jobs");
}

#[tokio::test]
async fn a_member_needs_the_right_to_read_the_topic() {
    let node = SecureNode::start(&["clerk"]).await;
    let request = v1::CreateTopicRequest { name: "jobs".to_owned(), partitions: 1, ..Default::default() };
    let created = AdminServiceClient::new(node.channel(ADMIN).await).create_topic(request).await;
    let topic = created.expect("created").into_inner().topic_id.parse().expect("an id");
    node.allow("clerk", v1::AccessOperation::Read, v1::ResourceKind::Group, GROUP).await;
    let client = KafkaClient::connect_as(&node, Client::User("clerk")).await;
    let (id, partitions) = ("a".to_owned(), vec![0]);
    let mut member = Member { client, id, topic, partitions, epoch: 0, records_max: 100 };
    let refused = member.fetch(&[]).await;
    let data = &refused.responses[0].partitions[0];
    assert_eq!(data.error_code, Kafka::TopicAuthorizationFailed.code(), "{data:?}");
}

#[test]
fn a_record_comes_again_after_the_groups_own_lock_duration() {
    live(async {
        let node = Simulated::with_running_clock(|config| config).await;
        node.create("jobs", 1).await;
        append_at(&mut LogServiceClient::new(node.channel()), "jobs", 0, b"a", NOW).await;
        let mut first = Member::join_over(node.kafka_client(), "a", "jobs").await;
        first.client.alter_group(GROUP, &[("share.record.lock.duration.ms", "1000")]).await;
        let began = Instant::now();
        let response = first.fetch(&[]).await;
        assert_eq!(response.acquisition_lock_timeout_ms, 1000);
        if deliveries(response).is_empty() {
            assert_eq!(first.receive().await, [(0, 0, 1)]);
        }
        let mut second = Member::join_over(node.kafka_client(), "b", "jobs").await;
        assert_eq!(second.receive().await, [(0, 0, 2)]);
        // With the default, the record would come again after 30 seconds.
        assert!((1..10).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    });
}

#[tokio::test]
async fn a_group_can_skip_old_records_and_give_up_one_that_is_always_released() {
    let node = with_jobs(1).await;
    let mut log = node.log().await;
    append(&mut log, "jobs", 0, b"old").await;
    let settings = [("share.auto.offset.reset", "latest"), ("share.delivery.count.limit", "2")];
    KafkaClient::connect(&node).await.alter_group(GROUP, &settings).await;
    let mut member = Member::join(&node, "a", "jobs").await;
    member.records_max = 1;
    // The group starts to read with the first fetch that finds its coordinator.
    let poison = soon("the member receives a record", async {
        loop {
            append(&mut log, "jobs", 0, b"new").await;
            if let Some((_, offset, _)) = deliveries(member.fetch(&[]).await).pop() {
                return offset;
            }
        }
    })
    .await;
    assert!(poison > 1, "{poison}");
    append(&mut log, "jobs", 0, b"next").await;
    assert_eq!(member.acknowledge(0, poison..poison + 1, RELEASE).await, 0);
    assert_eq!(member.receive().await, [(0, poison, 2)]);
    assert_eq!(member.acknowledge(0, poison..poison + 1, RELEASE).await, 0);
    assert_eq!(member.receive().await, [(0, poison + 1, 1)]);
}
