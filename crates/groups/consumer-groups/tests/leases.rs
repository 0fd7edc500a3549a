//! Workers and the rules of a queue that its model does not have.

use std::time::Duration;

use highwater_consumer_groups::share::{
    Gaps, LeaseAction, LeaseGrant, LeaseId, LeaseUpdate, Outcome, PartitionLog, QueueRules, ShareDelivery,
    ShareJoin,
};
use highwater_consumer_groups::{Coordinator, Decision, GroupName, GroupsConfig, MemberId};
use highwater_types::limits::SHARE_LEASES_MAX;
use highwater_types::{ErrorCode, LeaderEpoch, Offset};

use crate::support::cluster::Cluster;
use crate::support::topics::Topics;

const LEASE: LeaseId = LeaseId([7; 16]);

struct Queue {
    cluster: Cluster,
    topics: Topics,
    log: PartitionLog,
}

fn group() -> GroupName {
    GroupName::new("q").unwrap()
}

impl Queue {
    fn new(rules: QueueRules) -> Self {
        let mut topics = Topics::default();
        topics.put("q", 1);
        topics.rules = Some(rules);
        let (partition, epoch) = (topics.partition("q:0"), Some(LeaderEpoch(1)));
        let log = PartitionLog { partition, start: Offset(0), end: Offset(100_000), epoch, gaps: Gaps::Absent };
        Self { cluster: Cluster::new(GroupsConfig::default()), topics, log }
    }

    fn store<T>(&mut self, decision: Decision<T>) -> T {
        self.cluster.replicate(&decision);
        decision.answer.unwrap()
    }

    fn join(&mut self, capacity: u32) -> Decision<Vec<ShareDelivery>> {
        let request = ShareJoin {
            group: group(),
            consumer: MemberId::new("w").unwrap(),
            capacity,
            priority: 0,
            is_exclusive: false,
            takes_one: false,
            keeps_queue: false,
            is_worker: true,
            logs: vec![self.log],
            held: Vec::new(),
        };
        self.cluster.coordinator.join_share(self.cluster.now(), &self.topics, &request)
    }

    fn take(&mut self, count: u32) -> Vec<Offset> {
        let joined = self.join(count);
        let request = LeaseGrant {
            group: group(),
            worker: MemberId::new("w").unwrap(),
            partition: self.log.partition,
            records: self.store(joined).iter().map(|delivery| (delivery.offset, delivery.epoch)).collect(),
            id: LEASE,
            duration: Duration::from_secs(3600),
        };
        let granted = self.cluster.coordinator.grant_leases(self.cluster.now(), &self.topics, &request);
        self.store(granted)
    }

    /// Returns whether the lease was still valid.
    fn finish(&mut self, offset: i64) -> bool {
        let (leases, action) = (vec![(Offset(offset), LEASE)], LeaseAction::End(Outcome::Finished));
        let request = LeaseUpdate { group: group(), partition: self.log.partition, leases, action };
        let updated = self.cluster.coordinator.update_leases(self.cluster.now(), &self.topics, &request);
        self.store(updated).is_empty()
    }

    fn pass_two_minutes(&mut self) {
        self.cluster.uptime += Duration::from_secs(120);
        let ticked = self.cluster.coordinator.tick(self.cluster.now(), &self.topics);
        self.store(ticked);
    }
}

#[test]
fn a_worker_whose_node_dies_before_the_lease_costs_no_delivery_and_no_auto_delete_queue() {
    let mut queue = Queue::new(QueueRules::default());
    for _ in 0..2 {
        let joined = queue.join(1);
        let first = queue.store(joined)[0];
        assert_eq!((first.offset, first.returns, first.is_redelivered), (Offset(0), 0, false));
        queue.pass_two_minutes();
    }
    let counted =
        queue.cluster.coordinator.backlog(queue.cluster.now(), &queue.topics, &group(), &[queue.log], None);
    assert!(!queue.store(counted).has_lost_consumers());
}

#[test]
fn a_worker_is_the_single_active_consumer_until_its_leases_end_also_after_a_failover() {
    let mut queue = Queue::new(QueueRules { has_single_consumer: true, ..QueueRules::default() });
    assert_eq!(queue.take(1), [Offset(0)]);
    queue.cluster.fail_over();
    queue.pass_two_minutes();
    assert!(queue.take(1).is_empty());
    assert!(queue.finish(0));
    assert_eq!(queue.take(1), [Offset(1)]);
}

#[test]
fn the_lease_of_a_lost_record_does_not_finish_the_next_one_with_its_offset() {
    let mut queue = Queue::new(QueueRules::default());
    queue.take(2);
    queue.log.epoch = Some(LeaderEpoch(2));
    let (now, log) = (queue.cluster.now(), queue.log);
    let ended =
        queue.cluster.coordinator.end_epoch(now, &queue.topics, &group(), &log, LeaderEpoch(1), Offset(1));
    queue.store(ended);
    assert_eq!((queue.finish(0), queue.finish(1)), (true, false));
    assert_eq!(queue.take(1), [Offset(1)]);
}

#[test]
fn a_restored_queue_does_not_wait_for_the_workers_of_the_lost_cluster() {
    let mut queue = Queue::new(QueueRules::default());
    queue.take(1);
    let (now, cluster) = (queue.cluster.now(), &mut queue.cluster);
    cluster.replica.remove_all_members(now.wall);
    cluster.coordinator = Coordinator::take_over(cluster.replica.clone(), cluster.config.clone(), now.uptime);
    queue.pass_two_minutes();
    assert!(!queue.finish(0));
    assert_eq!(queue.take(1), [Offset(0)]);
}

#[test]
fn at_the_limit_of_leases_a_worker_is_refused_until_one_ends() {
    let mut queue = Queue::new(QueueRules::default());
    let leased: usize = (0..SHARE_LEASES_MAX.div_ceil(1000)).map(|_| queue.take(1000).len()).sum();
    assert_eq!(leased, SHARE_LEASES_MAX);
    assert_eq!(queue.join(1).answer.unwrap_err().code(), ErrorCode::Throttled);
    assert!(queue.finish(0));
    assert_eq!(queue.take(5).len(), 1);
}
