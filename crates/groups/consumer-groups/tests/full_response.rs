//! Consumers of a share group that get more records than fit into one response.

use highwater_consumer_groups::share::{
    DeliveredRecords, Gaps, Outcome, PartitionLog, QueueRules, ShareJoin, ShareSettle, ShareTake, ShareWithdraw,
};
use highwater_consumer_groups::{GroupName, GroupsConfig, MemberId, Wake};
use highwater_types::Offset;
use highwater_types::limits::{SHARE_TAKE_RECORDS_MAX, SHARE_UNRECEIVED_RECORDS_MAX};

use crate::support::cluster::Cluster;
use crate::support::topics::Topics;

fn join(consumer: &str, capacity: u32, log: PartitionLog) -> ShareJoin {
    ShareJoin {
        group: GroupName::new("q").unwrap(),
        consumer: MemberId::new(consumer).unwrap(),
        capacity,
        priority: 0,
        is_exclusive: false,
        takes_one: false,
        keeps_queue: false,
        is_worker: false,
        logs: vec![log],
        held: Vec::new(),
    }
}

/// Returns a queue's topic and its log with this many records.
fn queue(records: i64) -> (Topics, PartitionLog) {
    let mut topics = Topics::default();
    topics.put("q", 1);
    topics.rules = Some(QueueRules::default());
    let log = PartitionLog {
        partition: topics.partition("q:0"),
        start: Offset(0),
        end: Offset(records),
        epoch: None,
        gaps: Gaps::Absent,
    };
    (topics, log)
}

/// Joins without a prefetch limit, and takes records until there are no more. Returns their number. The queue's upkeep
/// looks for expired records after each request.
fn take_all(cluster: &mut Cluster, topics: &Topics, consumer: &str, log: PartitionLog) -> u64 {
    let join = join(consumer, u32::MAX, log);
    let mut deliveries = cluster.coordinator.join_share(cluster.now(), topics, &join).answer.unwrap();
    let ShareJoin { group, consumer, capacity, logs, .. } = join;
    let withdraw = ShareWithdraw {
        group: group.clone(),
        logs,
        expired: vec![(log.partition, log.start)],
        waiting_max: None,
    };
    let mut take = ShareTake { group, consumer, capacity, is_paused: false, received: 0 };
    while let Some(last) = deliveries.last() {
        take.received = last.number;
        deliveries = cluster.coordinator.take(cluster.now(), topics, &take).answer.unwrap();
        cluster.coordinator.withdraw(cluster.now(), topics, &withdraw).answer.unwrap();
    }
    take.received
}

/// If a request looked at all held records, this test would take many minutes.
#[test]
fn a_consumer_holds_a_million_records_and_others_still_get_theirs() {
    let ((topics, log), mut cluster) = (queue(1_000_000), Cluster::new(GroupsConfig::default()));
    assert_eq!(take_all(&mut cluster, &topics, "holder", log), 1_000_000);
    assert_eq!(take_all(&mut cluster, &topics, "worker", PartitionLog { end: Offset(1_000_003), ..log }), 3);
}

#[test]
fn a_consumer_that_receives_nothing_does_not_keep_a_backlog_from_others() {
    let ((topics, log), mut cluster) = (queue(20_000), Cluster::new(GroupsConfig::default()));
    cluster.coordinator.join_share(cluster.now(), &topics, &join("stuck", u32::MAX, log)).answer.unwrap();
    assert_eq!(take_all(&mut cluster, &topics, "worker", log), 20_000 - SHARE_UNRECEIVED_RECORDS_MAX as u64);
}

#[test]
fn the_pending_request_of_a_consumer_is_woken_if_the_response_to_its_report_is_full() {
    let mut topics = Topics::default();
    topics.put("q", 1);
    let (partition, mut cluster) = (topics.partition("q:0"), Cluster::new(GroupsConfig::default()));
    let (group, consumer) = (GroupName::new("q").unwrap(), MemberId::new("a").unwrap());
    let join = join(
        "a",
        1,
        PartitionLog { partition, start: Offset(0), end: Offset(5000), epoch: None, gaps: Gaps::Absent },
    );
    let joined = cluster.coordinator.join_share(cluster.now(), &topics, &join);
    assert_eq!(joined.answer.unwrap().len(), 1);

    let mut finish = |offset: i64, capacity: usize| {
        let offsets = Offset(offset)..Offset(offset + 1);
        let outcomes = vec![(DeliveredRecords { partition, offsets, epoch: None }, Outcome::Finished)];
        let settle =
            ShareSettle { group: group.clone(), consumer: consumer.clone(), outcomes, deliveries: Vec::new() };
        let take = ShareTake {
            group: group.clone(),
            consumer: consumer.clone(),
            capacity: capacity as u32,
            is_paused: false,
            received: 0,
        };
        let settled = cluster.coordinator.settle_and_take(cluster.now(), &topics, &settle, &take);
        (settled.answer.unwrap().len(), settled.wakes)
    };
    assert_eq!(finish(0, 10), (10, Vec::new()));
    let wake = Wake { group: group.clone(), member: consumer.clone() };
    assert_eq!(finish(1, SHARE_TAKE_RECORDS_MAX + 1), (SHARE_TAKE_RECORDS_MAX, vec![wake]));
}
