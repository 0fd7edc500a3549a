//! Random events for a queue's share group and for its model, and the comparison after each of them.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_consumer_groups::share::{
    DeliveredRecords, Gaps, LeaseAction, LeaseGrant, LeaseId, LeaseUpdate, Outcome, PartitionLog,
    ShareDelivery, ShareJoin, ShareSettle, ShareTake,
};
use highwater_consumer_groups::{Decision, GroupName, GroupsConfig, MemberId, Uptime, Wake};
use highwater_types::{Offset, PartitionId};

use super::cluster::Cluster;
use super::model::{Model, Place, Session};
use super::topics::Topics;

const CONSUMERS: usize = 3;
/// Number of events in a run, before a single consumer finishes the queue.
const EVENTS: usize = 300;
/// Time between two events. All timeouts below have other last digits, so that no two of them end at the same time.
const EVENT_INTERVAL: Duration = Duration::from_millis(10);
const SESSION_TIMEOUT: Duration = Duration::from_millis(10_001);
const DELAY: Duration = Duration::from_millis(3_003);
const LEASES: [Duration; 3] =
    [Duration::from_millis(107), Duration::from_millis(5_007), Duration::from_millis(30_007)];
/// Number of records after which the coordinator logs again that it delivers further ones.
const BURST: usize = 1_100;

/// A consumer, from its own point of view.
#[derive(Debug, Default)]
struct Consumer {
    has_joined: bool,
    received: u64,
    held: BTreeSet<Offset>,
}

pub(super) struct World {
    cluster: Cluster,
    topics: Topics,
    partition: PartitionId,
    group: GroupName,
    consumers: Vec<Consumer>,
    model: Model,
    /// For each record, the number of consumers that have seen it.
    seen: Vec<u32>,
    /// The record of each lease that was ever requested.
    leases: Vec<Offset>,
    /// State of the random number generator (SplitMix64).
    random: u64,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let mut topics = Topics::default();
        topics.put("q", 1);
        let config = GroupsConfig { session_timeout: SESSION_TIMEOUT, ..GroupsConfig::default() };
        Self {
            cluster: Cluster::new(config),
            partition: topics.partition("q:0"),
            topics,
            group: GroupName::new("q").unwrap(),
            consumers: (0..CONSUMERS).map(|_| Consumer::default()).collect(),
            model: Model::new(CONSUMERS),
            seen: Vec::new(),
            leases: Vec::new(),
            random: seed,
        }
    }

    /// Runs random events. Then lets a single consumer finish all records.
    pub(super) fn run(mut self) {
        self.join(0);
        for _ in 0..EVENTS {
            self.advance(EVENT_INTERVAL);
            self.event();
        }
        for rounds in 0.. {
            assert!(rounds < 10_000, "the last consumer does not get all records: {:?}", self.model.length());
            self.advance(Duration::from_secs(1));
            match self.consumers[0].has_joined {
                true => self.take(0, 90),
                false => self.join(0),
            }
            while let Some(offset) = self.consumers[0].held.first().copied() {
                self.settle(0, offset, Outcome::Finished);
            }
            if self.model.length() == (0, 0) {
                return;
            }
        }
    }

    fn event(&mut self) {
        let consumer = self.below(CONSUMERS);
        let held: Vec<Offset> = self.consumers[consumer].held.iter().copied().collect();
        let one = if held.is_empty() { None } else { Some(held[self.below(held.len())]) };
        match (self.below(45), one) {
            (0..8, _) => {
                let count = if self.below(150) == 0 { BURST } else { 1 + self.below(2) };
                self.put(count);
            }
            (8..20, _) if self.consumers[consumer].has_joined => {
                let capacity = self.below(4);
                self.take(consumer, capacity);
            }
            (8..21, _) => self.join(consumer),
            (21..25, Some(one)) => self.settle(consumer, one, Outcome::Finished),
            (25..30, Some(one)) => {
                let returned = Outcome::Returned { delay: Duration::ZERO };
                let outcome = if self.below(5) == 0 { returned } else { Outcome::Finished };
                let capacity = self.below(4);
                self.settle_and_take(consumer, one, outcome, capacity);
            }
            (30, Some(one)) => self.settle(consumer, one, Outcome::Returned { delay: Duration::ZERO }),
            (31..33, Some(one)) => self.settle(consumer, one, Outcome::Returned { delay: DELAY }),
            (33, Some(one)) => self.settle(consumer, one, Outcome::Unseen),
            (34, _) => self.leave(consumer),
            // The consumer's process ends, and a new one takes its place.
            (35, _) => self.consumers[consumer] = Consumer::default(),
            (36, _) if self.below(2) == 0 => self.fail_over(),
            (37, _) if self.below(8) == 0 => self.purge(),
            (38, _) => {
                let seconds = [1, 1, 2, 4, 11][self.below(5)];
                self.advance(Duration::from_secs(seconds));
            }
            (39, _) if self.below(4) == 0 => {
                self.cluster.skew_ms = [0, 3_600_000, -3_600_000][self.below(3)];
            }
            (40..42, Some(one)) => self.lease(consumer, one),
            (42..45, _) if !self.leases.is_empty() => self.update_lease(),
            _ => {}
        }
    }

    fn below(&mut self, end: usize) -> usize {
        self.random = self.random.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((mixed ^ (mixed >> 31)) % end as u64) as usize
    }

    fn log(&self) -> PartitionLog {
        let end = Offset(self.model.records.len() as i64);
        PartitionLog { partition: self.partition, start: Offset(0), end, epoch: None, gaps: Gaps::Absent }
    }

    fn delivered(&self, offset: Offset) -> DeliveredRecords {
        DeliveredRecords { partition: self.partition, offsets: offset..offset.next(), epoch: None }
    }

    fn id(consumer: usize) -> MemberId {
        MemberId::new(&format!("c{consumer}")).unwrap()
    }

    fn put(&mut self, count: usize) {
        self.model.put(count);
        self.seen.resize(self.model.records.len(), 0);
        let (now, log) = (self.cluster.now(), [self.log()]);
        let grown = self.cluster.coordinator.logs_grew(now, &self.topics, &self.group, &log);
        self.compare(&grown, None);
    }

    fn join(&mut self, consumer: usize) {
        let held = self.consumers[consumer].held.clone();
        (self.consumers[consumer].has_joined, self.consumers[consumer].received) = (false, 0);
        let request = ShareJoin {
            group: self.group.clone(),
            consumer: Self::id(consumer),
            capacity: 3,
            priority: 0,
            is_exclusive: false,
            takes_one: false,
            keeps_queue: false,
            is_worker: false,
            logs: vec![self.log()],
            held: held.iter().map(|offset| self.delivered(*offset)).collect(),
        };
        let joined = self.cluster.coordinator.join_share(self.cluster.now(), &self.topics, &request);
        let session = Session { capacity: 3, until: self.cluster.uptime + SESSION_TIMEOUT };
        self.model.join(consumer, session, &held, self.cluster.uptime, self.cluster.now().wall.0);
        self.compare(&joined, Some(consumer));
        self.consumers[consumer].has_joined = self.receive(consumer, joined.answer.unwrap());
    }

    fn take_request(&self, consumer: usize, capacity: usize) -> ShareTake {
        ShareTake {
            group: self.group.clone(),
            consumer: Self::id(consumer),
            capacity: capacity as u32,
            is_paused: false,
            received: self.consumers[consumer].received,
        }
    }

    fn take(&mut self, consumer: usize, capacity: usize) {
        let request = self.take_request(consumer, capacity);
        let taken = self.cluster.coordinator.take(self.cluster.now(), &self.topics, &request);
        self.taken(consumer, capacity, taken);
    }

    /// Compares the response to a consumer's request for records with the model, and delivers it.
    fn taken(&mut self, consumer: usize, capacity: usize, taken: Decision<Vec<ShareDelivery>>) {
        let session = Session { capacity, until: self.cluster.uptime + SESSION_TIMEOUT };
        let is_known = self.model.sessions[consumer].is_some();
        self.model.sessions[consumer] = is_known.then_some(session);
        self.compare(&taken, Some(consumer));
        assert_eq!(taken.answer.is_ok(), is_known, "consumer {consumer}: {:?}", taken.answer);
        match taken.answer {
            Ok(deliveries) => drop(self.receive(consumer, deliveries)),
            Err(_) => self.consumers[consumer].has_joined = false,
        }
    }

    /// Delivers a response, unless it is lost. Returns whether it arrived.
    fn receive(&mut self, consumer: usize, deliveries: Vec<ShareDelivery>) -> bool {
        let is_lost = self.below(6) == 0;
        for ShareDelivery { number, offset, returns, is_redelivered, .. } in deliveries {
            let index = offset.0 as usize;
            let record = &mut self.model.records[index];
            assert!(
                matches!(record.place, Place::Held { by, .. } if by == consumer),
                "consumer {consumer} gets {offset}, which is {:?}",
                record.place
            );
            record.place = Place::Held { by: consumer, was_sent: true };
            assert_eq!(returns, record.returns, "returns of {offset}");
            let may_be_known = record.returns > 0 || index < self.model.redelivered_below;
            assert_eq!(is_redelivered, may_be_known, "{offset} is delivered, {record:?}");
            assert!(is_redelivered || self.seen[index] == 0, "{offset} was seen before, {record:?}");
            if !is_lost {
                self.seen[index] += 1;
                self.consumers[consumer].held.insert(offset);
                self.consumers[consumer].received = number;
            }
        }
        !is_lost
    }

    fn settle_request(&self, consumer: usize, offset: Offset, outcome: Outcome) -> ShareSettle {
        ShareSettle {
            deliveries: Vec::new(),
            group: self.group.clone(),
            consumer: Self::id(consumer),
            outcomes: vec![(self.delivered(offset), outcome)],
        }
    }

    fn settle(&mut self, consumer: usize, offset: Offset, outcome: Outcome) {
        let request = self.settle_request(consumer, offset, outcome);
        let settled = self.cluster.coordinator.settle(self.cluster.now(), &self.topics, &request);
        self.settled(consumer, offset, outcome);
        self.compare(&settled, None);
    }

    /// Reports an outcome, and takes the next records with the same request.
    fn settle_and_take(&mut self, consumer: usize, offset: Offset, outcome: Outcome, capacity: usize) {
        let settle = self.settle_request(consumer, offset, outcome);
        let (now, take) = (self.cluster.now(), self.take_request(consumer, capacity));
        let taken = self.cluster.coordinator.settle_and_take(now, &self.topics, &settle, &take);
        // Otherwise, nothing is stored, and the consumer still holds the record.
        if self.model.sessions[consumer].is_some() {
            self.settled(consumer, offset, outcome);
        }
        self.taken(consumer, capacity, taken);
    }

    /// Updates the model after an outcome was stored. Only the consumer that holds a record can return it, but any can finish
    /// it.
    fn settled(&mut self, consumer: usize, offset: Offset, outcome: Outcome) {
        let now = self.cluster.now();
        self.consumers[consumer].held.remove(&offset);
        let record = &mut self.model.records[offset.0 as usize];
        let is_holder = matches!(record.place, Place::Held { by, .. } if by == consumer);
        match outcome {
            Outcome::Finished => record.place = Place::Finished,
            Outcome::Returned { delay } if is_holder => record.give_back(now.uptime.0, delay, now.wall.0),
            Outcome::Unseen if is_holder => record.place = Place::PutBack,
            _ => {}
        }
        if outcome == Outcome::Unseen {
            self.seen[offset.0 as usize] -= 1;
        }
    }

    fn leave(&mut self, consumer: usize) {
        let Consumer { has_joined, received, held } = std::mem::take(&mut self.consumers[consumer]);
        let (now, id) = (self.cluster.now(), Self::id(consumer));
        // A consumer whose join failed does not know the numbers of its deliveries.
        let received = has_joined.then_some(received);
        let left = self.cluster.coordinator.leave_share(now, &self.topics, &self.group, &id, received);
        if has_joined {
            self.model.has_received(consumer, &held);
        }
        self.model.leave(consumer, self.cluster.uptime);
        self.compare(&left, None);
    }

    fn lease_id(number: usize) -> LeaseId {
        LeaseId((number as u128).to_le_bytes())
    }

    /// Leases a record that the consumer may have lost. The request arrives twice.
    fn lease(&mut self, consumer: usize, offset: Offset) {
        let (now, number, duration) = (self.cluster.now(), self.leases.len(), LEASES[self.below(3)]);
        self.leases.push(offset);
        self.consumers[consumer] = Consumer::default();
        let place = &mut self.model.records[offset.0 as usize].place;
        let is_holder = matches!(*place, Place::Held { by, .. } if by == consumer);
        if is_holder {
            *place = Place::Leased { number, duration, until: Some(now.uptime.0 + duration) };
        }
        self.model.leave(consumer, now.uptime.0);
        let request = LeaseGrant {
            group: self.group.clone(),
            worker: Self::id(consumer),
            partition: self.partition,
            records: vec![(offset, None)],
            id: Self::lease_id(number),
            duration,
        };
        for _ in 0..2 {
            let granted = self.cluster.coordinator.grant_leases(now, &self.topics, &request);
            assert_eq!(granted.answer, Ok(Vec::from_iter(is_holder.then_some(offset))));
            self.compare(&granted, None);
        }
    }

    /// Extends or ends one of the latest leases, which may have ended. The request names it twice.
    fn update_lease(&mut self) {
        let number = self.leases.len().saturating_sub(1 + self.below(3));
        let action = match self.below(6) {
            0 => LeaseAction::End(Outcome::Finished),
            1 => LeaseAction::End(Outcome::Unseen),
            2 => LeaseAction::End(Outcome::Returned { delay: DELAY }),
            other => LeaseAction::Extend(LEASES[other - 3]),
        };
        let (now, offset) = (self.cluster.now(), self.leases[number]);
        let leases = vec![(offset, Self::lease_id(number)); 2];
        let request = LeaseUpdate { group: self.group.clone(), partition: self.partition, leases, action };
        let updated = self.cluster.coordinator.update_leases(now, &self.topics, &request);
        let record = &mut self.model.records[offset.0 as usize];
        let end = match record.place {
            Place::Leased { number: own, duration, until } if own == number => {
                until.or(Some(now.uptime.0 + duration))
            }
            _ => None,
        };
        assert_eq!(updated.answer, Ok(if end.is_some() { Vec::new() } else { request.leases }));
        match end.map(|end| (end, action)) {
            Some((end, LeaseAction::Extend(duration))) if end < now.uptime.0 + duration => {
                record.place = Place::Leased { number, duration, until: Some(now.uptime.0 + duration) };
            }
            Some((_, LeaseAction::End(Outcome::Finished))) => record.place = Place::Finished,
            Some((_, LeaseAction::End(Outcome::Returned { delay }))) => {
                record.give_back(now.uptime.0, delay, now.wall.0)
            }
            Some((_, LeaseAction::End(Outcome::Unseen))) => {
                record.place = Place::PutBack;
                self.seen[offset.0 as usize] -= 1;
            }
            _ => {}
        }
        self.compare(&updated, None);
    }

    fn purge(&mut self) {
        let (now, log) = (self.cluster.now(), [self.log()]);
        let purged = self.cluster.coordinator.purge(now, &self.topics, &self.group, &log);
        match self.model.claims_until {
            Some(_) => assert!(purged.answer.is_err(), "consumers may hold the records"),
            None => assert_eq!(purged.answer, Ok(self.model.purge())),
        }
        self.compare(&purged, None);
    }

    fn fail_over(&mut self) {
        let group = self.cluster.replica.share_group(&self.group).unwrap();
        let reach = group.ledger(self.partition).unwrap().reach().0 as usize;
        self.cluster.fail_over();
        self.model.fail_over(reach, self.cluster.uptime);
    }

    fn advance(&mut self, by: Duration) {
        let until = self.cluster.uptime + by;
        while let Some(Uptime(due)) = self.cluster.coordinator.next_deadline().filter(|due| due.0 <= until) {
            self.cluster.uptime = self.cluster.uptime.max(due);
            let ticked = self.cluster.coordinator.tick(self.cluster.now(), &self.topics);
            self.model.pass_time(self.cluster.uptime, self.cluster.now().wall.0);
            self.compare(&ticked, None);
        }
        self.cluster.uptime = until;
    }

    /// Replicates a decision, and compares the coordinator with the model. `asker` has sent the request.
    fn compare<T>(&mut self, decision: &Decision<T>, asker: Option<usize>) {
        self.cluster.replicate(decision);
        assert_eq!(self.cluster.replica, *self.cluster.coordinator.state(), "the log has another state");
        let described = self.cluster.coordinator.describe_share(&self.group, &self.log());
        let consumer_of = |id: &MemberId| (0..CONSUMERS).find(|consumer| Self::id(*consumer) == *id).unwrap();

        let mut delivered = BTreeSet::new();
        let next = self.model.deliverable(self.cluster.uptime);
        for held in &described.held {
            let (index, by) = (held.offset.0 as usize, consumer_of(&held.consumer));
            let record = &mut self.model.records[index];
            assert_eq!(held.returns, record.returns, "returns of {index}");
            let ledger = self.cluster.replica.share_group(&self.group).unwrap().ledger(self.partition).unwrap();
            let is_leased = matches!(record.place, Place::Leased { .. });
            assert_eq!(
                ledger.leases().contains_key(&held.offset),
                is_leased,
                "the lease of {index}, {record:?}"
            );
            if is_leased || matches!(record.place, Place::Held { by: known, .. } if known == by) {
                continue;
            }
            assert!(next.contains(&index), "consumer {by} gets {index}, which is {record:?}");
            record.place = Place::Held { by, was_sent: false };
            delivered.insert(index);
            let session = self.model.sessions[by].expect("only consumers that have joined get records");
            assert!(self.model.held_by(by) <= session.capacity, "consumer {by} gets more than it wants");
            let wake = Wake { group: self.group.clone(), member: Self::id(by) };
            assert!(asker == Some(by) || decision.wakes.contains(&wake), "nobody wakes consumer {by}");
        }
        let expected: BTreeSet<usize> = next.iter().take(delivered.len()).copied().collect();
        assert_eq!(delivered, expected, "delivered in another order");
        if next.len() > delivered.len() {
            let has_capacity = |consumer: &usize| {
                let session = self.model.sessions[*consumer];
                session.is_some_and(|session| self.model.held_by(*consumer) < session.capacity)
            };
            assert_eq!((0..CONSUMERS).find(has_capacity), None, "{:?} is not delivered", next[delivered.len()]);
        }

        let (waiting, held) = self.model.length();
        assert_eq!(described.held.len() as u64, held, "the coordinator has lost a holder");
        let (now, log) = (self.cluster.now(), [self.log()]);
        let counted = self.cluster.coordinator.backlog(now, &self.topics, &self.group, &log, None);
        assert!(counted.records.is_empty(), "counting changes nothing");
        let backlog = counted.answer.unwrap();
        assert_eq!((backlog.waiting, backlog.held), (waiting, held), "the length of the queue");
        let joined = self.model.sessions.iter().flatten().count();
        let consuming = self.model.sessions.iter().flatten().filter(|session| session.capacity > 0).count();
        assert_eq!((backlog.consumers, described.consumers.len()), (consuming, joined));
        let first = self.model.records.iter().position(|record| record.place != Place::Finished);
        let floor = first.unwrap_or(self.model.records.len());
        assert_eq!(backlog.floor, Some(Offset(floor as i64)), "the first unfinished record");
    }
}
