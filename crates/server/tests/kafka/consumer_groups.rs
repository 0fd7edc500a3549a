//! Tests group members that use Kafka's new consumer group protocol (KIP-848).

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_harness::{eventually, soon};
use highwater_kafka_wire::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedGroup,
};
use highwater_kafka_wire::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use highwater_kafka_wire::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use highwater_kafka_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use highwater_kafka_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
};
use highwater_kafka_wire::{Api, ErrorCode};
use highwater_server::NodeConfig;
use tokio::time::Instant;
use uuid::Uuid;

use crate::support::kafka_client::KafkaClient;
use crate::support::simulated::{Simulated, live};
use crate::support::{TestNode, with_kafka};

const GROUP: &str = "billing";

/// A member that reports its partitions at the same times as Kafka's clients: in each full heartbeat, and whenever it
/// starts or stops processing partitions.
struct Member {
    client: KafkaClient,
    id: String,
    epoch: i32,
    /// Latest assignment from the group.
    assigned: BTreeSet<(Uuid, i32)>,
    /// Partitions that the member processes.
    owned: BTreeSet<(Uuid, i32)>,
}

impl Member {
    async fn join(node: &TestNode, id: &str, topics: &str) -> Self {
        Self::join_over(KafkaClient::connect(node).await, id, topics).await
    }

    async fn join_over(client: KafkaClient, id: &str, topics: &str) -> Self {
        let (assigned, owned) = (BTreeSet::new(), BTreeSet::new());
        let mut member = Self { client, id: id.to_owned(), epoch: 0, assigned, owned };
        eventually("the member joins", async || {
            member.beat(member.complete(topics)).await != ErrorCode::CoordinatorNotAvailable.code()
        })
        .await;
        member
    }

    fn changed_nothing(&self) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest {
            group_id: GROUP.to_owned(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            ..Default::default()
        }
    }

    /// Returns a heartbeat with all fields. `topics` is a pattern if it contains an asterisk, and a topic
    /// name otherwise.
    fn complete(&self, topics: &str) -> ConsumerGroupHeartbeatRequest {
        let is_pattern = topics.contains('*');
        ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(if is_pattern { Vec::new() } else { vec![topics.to_owned()] }),
            subscribed_topic_regex: is_pattern.then(|| topics.to_owned()),
            topic_partitions: Some(by_topic(&self.owned)),
            ..self.changed_nothing()
        }
    }

    /// Sends a heartbeat and returns the error code of the response.
    async fn beat(&mut self, request: ConsumerGroupHeartbeatRequest) -> i16 {
        let response: ConsumerGroupHeartbeatResponse =
            self.client.call(Api::ConsumerGroupHeartbeat, &request).await;
        if response.error_code == ErrorCode::None.code() {
            self.epoch = response.member_epoch;
            if let Some(assignment) = response.assignment {
                self.assigned = flat(&assignment);
            }
        }
        response.error_code
    }

    /// Sends a heartbeat that reports no changes.
    async fn wait(&mut self) {
        assert_eq!(self.beat(self.changed_nothing()).await, ErrorCode::None.code());
    }

    /// Sends heartbeats until this many partitions are assigned to the member.
    async fn wait_for(&mut self, partitions: usize) {
        soon("the assignment changes", async {
            while self.assigned.len() != partitions {
                self.wait().await;
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
        .await;
    }

    /// Adopts the latest assignment, and reports the partitions that the member now owns.
    async fn reconcile(&mut self) {
        self.owned = self.assigned.clone();
        let request = ConsumerGroupHeartbeatRequest {
            topic_partitions: Some(by_topic(&self.owned)),
            ..self.changed_nothing()
        };
        assert_eq!(self.beat(request).await, ErrorCode::None.code());
    }

    async fn reconnect(&mut self, node: &TestNode) {
        self.client = KafkaClient::connect(node).await;
    }

    async fn commit(&mut self, topic_id: Uuid, partition_index: i32) -> i16 {
        let partition =
            OffsetCommitRequestPartition { partition_index, committed_offset: 1, ..Default::default() };
        let topic = OffsetCommitRequestTopic { topic_id, partitions: vec![partition], ..Default::default() };
        let request = OffsetCommitRequest {
            group_id: GROUP.to_owned(),
            member_id: self.id.clone(),
            generation_id_or_member_epoch: self.epoch,
            topics: vec![topic],
            ..Default::default()
        };
        let response: OffsetCommitResponse = self.client.call(Api::OffsetCommit, &request).await;
        response.topics[0].partitions[0].error_code
    }
}

fn flat(assignment: &Assignment) -> BTreeSet<(Uuid, i32)> {
    let topics = assignment.topic_partitions.iter();
    topics.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index))).collect()
}

fn by_topic(partitions: &BTreeSet<(Uuid, i32)>) -> Vec<TopicPartitions> {
    let topics: BTreeSet<Uuid> = partitions.iter().map(|(topic, _)| *topic).collect();
    let indexes =
        |topic: Uuid| partitions.iter().filter(move |(other, _)| *other == topic).map(|(_, index)| *index);
    topics
        .into_iter()
        .map(|topic_id| TopicPartitions { topic_id, partitions: indexes(topic_id).collect() })
        .collect()
}

async fn describe(node: &TestNode, group: &str) -> DescribedGroup {
    let request = ConsumerGroupDescribeRequest { group_ids: vec![group.to_owned()], ..Default::default() };
    let mut client = KafkaClient::connect(node).await;
    let mut response: ConsumerGroupDescribeResponse = client.call(Api::ConsumerGroupDescribe, &request).await;
    response.groups.remove(0)
}

/// Starts a node and creates the topic "orders" with two partitions.
async fn with_orders() -> (TestNode, Uuid) {
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_kafka).await;
    let topic = node.create("orders", 2, &[]).await.parse().expect("an id");
    (node, topic)
}

#[tokio::test]
async fn a_partition_moves_after_its_owner_has_released_it() {
    let (node, orders) = with_orders().await;
    let mut first = Member::join(&node, "a", "orders").await;
    assert_eq!(first.assigned.len(), 2);
    first.reconcile().await;

    let mut second = Member::join(&node, "b", "orders").await;
    first.wait_for(1).await;
    second.wait().await;
    assert!(second.assigned.is_empty(), "the first member still processes the partition");
    first.reconcile().await;
    second.wait_for(1).await;
    assert!(first.owned.is_disjoint(&second.assigned));

    second.reconcile().await;
    let (_, index) = *second.owned.first().expect("one partition");
    assert_eq!(second.commit(orders, index).await, ErrorCode::None.code());
    // As in Kafka, only the epoch counts. Frameworks commit for a partition after they have given it up.
    assert_eq!(first.commit(orders, index).await, ErrorCode::None.code());
    first.epoch -= 1;
    assert_eq!(first.commit(orders, index).await, ErrorCode::StaleMemberEpoch.code());
}

#[tokio::test]
async fn a_partition_that_a_member_still_prepares_does_not_move() {
    let (node, _) = with_orders().await;
    let mut first = Member::join(&node, "a", "orders").await;
    let mut second = Member::join(&node, "b", "orders").await;
    eventually("the group assigns a partition to the second member", async || {
        !describe(&node, GROUP).await.members[1].target_assignment.topic_partitions.is_empty()
    })
    .await;
    for _ in 0..3 {
        first.wait().await;
        second.wait().await;
    }
    assert_eq!((first.assigned.len(), second.assigned.len()), (2, 0));
    first.reconcile().await;
    assert_eq!(first.assigned.len(), 1);
    first.reconcile().await;
    second.wait_for(1).await;
}

#[tokio::test]
async fn a_member_continues_on_another_connection_with_a_complete_heartbeat() {
    let (node, _) = with_orders().await;
    let mut first = Member::join(&node, "a", "orders").await;
    first.reconcile().await;
    let mut second = Member::join(&node, "b", "orders").await;
    first.wait_for(1).await;
    // The member stops processing the partition, but does not notify the group.
    first.owned = first.assigned.clone();
    first.reconnect(&node).await;
    assert_eq!(first.beat(first.changed_nothing()).await, ErrorCode::CoordinatorNotAvailable.code());
    assert_eq!(first.beat(first.complete("orders")).await, ErrorCode::None.code());
    assert_eq!(first.assigned, first.owned);
    second.wait().await;
    assert!(second.assigned.is_empty(), "the first heartbeat on a connection proves nothing");
    first.wait().await;
    second.wait_for(1).await;
}

#[tokio::test]
async fn a_pattern_includes_topics_that_are_created_later() {
    let (node, orders) = with_orders().await;
    let mut member = Member::join(&node, "a", "parcels-.*").await;
    assert!(member.assigned.is_empty());
    let parcels: Uuid = node.create("parcels-eu", 1, &[]).await.parse().expect("an id");
    soon("the topic is assigned", async {
        while member.assigned.is_empty() {
            member.wait().await;
        }
    })
    .await;
    assert_eq!(member.assigned, BTreeSet::from([(parcels, 0)]));
    // The member looks up the topic's name by its id, as the Java client does.
    let topic = MetadataRequestTopic { topic_id: parcels, name: Some(String::new()) };
    let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
    let metadata: MetadataResponse = member.client.call(Api::Metadata, &request).await;
    assert_eq!(metadata.topics[0].name.as_deref(), Some("parcels-eu"));
    assert_eq!(member.beat(member.complete("*")).await, ErrorCode::InvalidRegularExpression.code());
    assert_eq!(member.beat(member.complete("orders.*")).await, ErrorCode::None.code());
    soon("the other topic is assigned instead", async {
        while member.assigned != BTreeSet::from([(orders, 0), (orders, 1)]) {
            member.reconcile().await;
        }
    })
    .await;
}

/// With `subscribe(java.util.regex.Pattern)`, Java's client matches topic names itself and sends only the matching
/// ones. If no topic matches yet, the list is empty.
#[tokio::test]
async fn a_member_without_topics_gets_partitions_when_it_subscribes_to_some() {
    let (node, _) = with_orders().await;
    let mut member = Member::join(&node, "a", "orders").await;
    let nothing =
        ConsumerGroupHeartbeatRequest { subscribed_topic_names: Some(Vec::new()), ..member.complete("orders") };
    assert_eq!(member.beat(ConsumerGroupHeartbeatRequest { member_epoch: -1, ..nothing.clone() }).await, 0);
    assert_eq!(member.beat(ConsumerGroupHeartbeatRequest { member_epoch: 0, ..nothing }).await, 0);
    assert!(member.assigned.is_empty());
    assert_eq!(member.beat(member.complete("orders")).await, 0);
    member.wait_for(2).await;
}

#[tokio::test]
async fn a_group_is_described_until_its_last_member_has_left() {
    let (node, _) = with_orders().await;
    let mut member = Member::join(&node, "a", "orders").await;
    member.reconcile().await;
    let group = describe(&node, GROUP).await;
    assert_eq!((group.group_state.as_str(), group.assignor_name.as_str()), ("Stable", "uniform"));
    let described = &group.members[0];
    assert_eq!((described.member_id.as_str(), described.client_id.as_str()), ("a", "test"));
    assert_eq!(described.assignment.topic_partitions[0].topic_name, "orders");
    assert_eq!(described.assignment, described.target_assignment);

    let leave = ConsumerGroupHeartbeatRequest { member_epoch: -1, ..member.changed_nothing() };
    assert_eq!(member.beat(leave).await, ErrorCode::None.code());
    assert_eq!(member.epoch, -1);
    assert_eq!(describe(&node, GROUP).await.group_state, "Empty");
    assert_eq!(describe(&node, "nobody").await.error_code, ErrorCode::GroupIdNotFound.code());
}

#[tokio::test]
async fn incomplete_joins_and_unknown_members_are_rejected() {
    let (node, _) = with_orders().await;
    let mut member = Member::join(&node, "a", "orders").await;
    let join = || ConsumerGroupHeartbeatRequest {
        group_id: GROUP.to_owned(),
        member_id: "b".to_owned(),
        rebalance_timeout_ms: 1000,
        subscribed_topic_names: Some(vec!["orders".to_owned()]),
        ..Default::default()
    };
    let cases = [
        (ConsumerGroupHeartbeatRequest { rebalance_timeout_ms: -1, ..join() }, ErrorCode::InvalidRequest),
        (ConsumerGroupHeartbeatRequest { subscribed_topic_names: None, ..join() }, ErrorCode::InvalidRequest),
        (ConsumerGroupHeartbeatRequest { member_id: String::new(), ..join() }, ErrorCode::InvalidRequest),
        (ConsumerGroupHeartbeatRequest { member_epoch: -3, ..join() }, ErrorCode::InvalidRequest),
        (ConsumerGroupHeartbeatRequest { member_epoch: 5, ..join() }, ErrorCode::UnknownMemberId),
        (
            ConsumerGroupHeartbeatRequest { server_assignor: Some("sticky".to_owned()), ..join() },
            ErrorCode::UnsupportedAssignor,
        ),
    ];
    for (request, error) in cases {
        assert_eq!(member.beat(request.clone()).await, error.code(), "{request:?}");
    }
}

#[test]
fn a_silent_member_is_removed_after_the_groups_own_session_timeout() {
    live(async {
        let node = Simulated::with_running_clock(|config| {
            let groups = config.groups.clone().with_session_timeout(Duration::from_secs(600));
            NodeConfig { groups, ..config }
        })
        .await;
        node.create("orders", 2).await;
        let settings = [("consumer.heartbeat.interval.ms", "200"), ("consumer.session.timeout.ms", "6000")];
        node.kafka_client().alter_group(GROUP, &settings).await;
        let began = Instant::now();
        let silent = Member::join_over(node.kafka_client(), "a", "orders").await;
        assert_eq!(silent.assigned.len(), 2);
        let mut other = Member::join_over(node.kafka_client(), "b", "orders").await;
        let request = other.complete("orders");
        let response: ConsumerGroupHeartbeatResponse =
            other.client.call(Api::ConsumerGroupHeartbeat, &request).await;
        assert_eq!(response.heartbeat_interval_ms, 200);
        other.wait_for(2).await;
        assert!((6..15).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    });
}

#[tokio::test]
async fn a_member_subscribes_to_thousands_of_topics_and_may_poll_once_a_day() {
    let (node, _) = with_orders().await;
    let mut member = Member::join(&node, "a", "nothing").await;
    let names = (0..5000).map(|number| format!("tenant-{number}")).chain(["orders".to_owned()]);
    let request = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: Some(names.collect()),
        rebalance_timeout_ms: 24 * 60 * 60 * 1000,
        ..member.complete("orders")
    };
    assert_eq!(member.beat(request).await, ErrorCode::None.code());
    member.wait_for(2).await;
}

/// Returns the offsets that a client gets for the first two partitions of a topic, or for all topics.
async fn offsets(client: &mut KafkaClient, topic: Option<Uuid>) -> Vec<i64> {
    let both = |topic_id| {
        vec![OffsetFetchRequestTopics { topic_id, partition_indexes: vec![0, 1], ..Default::default() }]
    };
    let group =
        OffsetFetchRequestGroup { group_id: GROUP.to_owned(), topics: topic.map(both), ..Default::default() };
    let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
    let response: OffsetFetchResponse = client.call(Api::OffsetFetch, &request).await;
    let partitions = response.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|partition| partition.committed_offset).collect()
}

#[tokio::test]
async fn a_topic_that_is_younger_than_its_group_is_read_from_the_start_only_if_the_group_commits() {
    const NONE: i64 = -1;
    let (node, _) = with_orders().await;
    let mut member = Member::join(&node, "a", "parcels").await;
    let parcels = node.create("parcels", 2, &[]).await.parse().expect("an id");
    member.wait_for(2).await;
    member.reconcile().await;
    // With an offset of 0, `auto.offset.reset=latest` would read the whole topic again after each restart.
    assert_eq!(offsets(&mut member.client, Some(parcels)).await, [NONE, NONE]);
    assert_eq!(offsets(&mut member.client, None).await, [0; 0]);

    assert_eq!(member.commit(parcels, 0).await, ErrorCode::None.code());
    assert_eq!(offsets(&mut member.client, Some(parcels)).await, [1, 0]);
    assert_eq!(offsets(&mut member.client, None).await, [1], "tools list only what somebody has committed");
}

#[test]
fn a_full_group_refuses_a_further_member_for_good() {
    live(async {
        let node = Simulated::with_running_clock(|mut config| {
            config.groups.members_max = 1;
            config
        })
        .await;
        node.create("orders", 2).await;
        let _first = Member::join_over(node.kafka_client(), "a", "orders").await;
        let mut second = Member::join_over(node.kafka_client(), "b", "orders").await;
        assert_eq!(second.beat(second.complete("orders")).await, ErrorCode::GroupMaxSizeReached.code());
    });
}
