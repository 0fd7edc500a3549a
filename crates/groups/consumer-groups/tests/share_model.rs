//! Runs a share group with random events: consumers take, finish and return records, while responses are lost,
//! consumers crash, the coordinator changes, and the log gets new leaders and loses its end. A failed run prints its
//! seed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_consumer_groups::share::{
    DeliveredRecords, Gaps, Outcome, PartitionLog, QueueRules, ShareDelivery, ShareJoin, ShareRank,
    ShareSettle, ShareTake, ShareWithdraw, upkeep_member,
};
use highwater_consumer_groups::{Decision, GroupName, GroupsConfig, GroupsError, MemberId, Uptime};
use highwater_types::{LeaderEpoch, Offset, PartitionId};

use crate::support::cluster::Cluster;
use crate::support::topics::Topics;

const CONSUMERS: usize = 3;

/// State of a consumer, from the consumer's own point of view.
#[derive(Debug, Default)]
struct Consumer {
    has_joined: bool,
    received: u64,
    /// The records that the consumer holds, with the leader epochs of their deliveries.
    held: BTreeMap<Offset, Option<LeaderEpoch>>,
    /// Records that the consumer still has, although the log has lost them.
    lost: Vec<(Offset, Option<LeaderEpoch>)>,
}

struct World {
    cluster: Cluster,
    topics: Topics,
    partition: PartitionId,
    group: GroupName,
    consumers: Vec<Consumer>,
    log_end: i64,
    /// The log's leader epochs, each with its first offset.
    epochs: Vec<(LeaderEpoch, i64)>,
    /// Whether the coordinator knows the latest leader epoch.
    is_epoch_known: bool,
    /// The records that the coordinator has confirmed as finished.
    finished: BTreeSet<Offset>,
    /// The records that at least one consumer has received.
    seen: BTreeSet<Offset>,
    /// State of the random number generator (SplitMix64).
    random: u64,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut topics = Topics::default();
        topics.put("q", 1);
        // Every second run has a queue that dead-letters its oldest records, and every fourth one has priorities.
        let rules = QueueRules { waiting_max: Some(4), has_dead_letters: true, ..QueueRules::default() };
        topics.rules = (seed % 2 == 1).then_some(QueueRules { has_priorities: seed % 4 == 1, ..rules });
        let config = GroupsConfig { session_timeout: Duration::from_secs(10), ..GroupsConfig::default() };
        Self {
            cluster: Cluster::new(config),
            partition: topics.partition("q:0"),
            topics,
            group: GroupName::new("q").unwrap(),
            consumers: (0..CONSUMERS).map(|_| Consumer::default()).collect(),
            log_end: 0,
            epochs: vec![(LeaderEpoch(1), 0)],
            is_epoch_known: true,
            finished: BTreeSet::new(),
            seen: BTreeSet::new(),
            random: seed,
        }
    }

    fn below(&mut self, end: usize) -> usize {
        self.random = self.random.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((mixed ^ (mixed >> 31)) % end as u64) as usize
    }

    fn log(&self) -> Vec<PartitionLog> {
        let (partition, epoch) = (self.partition, self.epochs.last().map(|(epoch, _)| *epoch));
        vec![PartitionLog { partition, start: Offset(0), end: Offset(self.log_end), epoch, gaps: Gaps::Absent }]
    }

    /// Returns where the records of a leader epoch end in the log.
    fn end_of(&self, epoch: LeaderEpoch) -> i64 {
        let next = self.epochs.iter().find(|(later, _)| *later > epoch);
        next.map_or(self.log_end, |(_, first)| *first)
    }

    fn delivered(&self, offset: Offset, epoch: Option<LeaderEpoch>) -> DeliveredRecords {
        DeliveredRecords { partition: self.partition, offsets: offset..offset.next(), epoch }
    }

    /// Gives the log a new leader, which may lack the latest records.
    fn change_leader(&mut self) {
        let first = (self.log_end - self.below(5) as i64).max(0);
        let epoch = LeaderEpoch(self.epochs.last().map_or(0, |(epoch, _)| epoch.0) + 1);
        self.epochs.retain(|(_, start)| *start < first);
        self.epochs.push((epoch, first));
        (self.log_end, self.is_epoch_known) = (first, false);
        self.finished.retain(|offset| offset.0 < first);
        self.seen.retain(|offset| offset.0 < first);
        for consumer in &mut self.consumers {
            let lost = consumer.held.split_off(&Offset(first));
            consumer.lost.extend(lost);
        }
    }

    /// Reports the log to the coordinator, and where the leader epoch that the coordinator knows ends in it.
    fn report_log(&mut self) {
        let log = self.log();
        loop {
            let now = self.cluster.now();
            let grown = self.cluster.coordinator.logs_grew(now, &self.topics, &self.group, &log);
            self.cluster.replicate(&grown);
            let known = match grown.answer {
                Ok(()) => break,
                Err(GroupsError::NewLeaderEpoch { known, .. }) => known,
                Err(error) => panic!("{error}"),
            };
            let end = Offset(self.end_of(known));
            let coordinator = &mut self.cluster.coordinator;
            let ended = coordinator.end_epoch(now, &self.topics, &self.group, &log[0], known, end);
            self.cluster.replicate(&ended);
        }
        self.is_epoch_known = true;
    }

    fn id(consumer: usize) -> MemberId {
        MemberId::new(&format!("c{consumer}")).unwrap()
    }

    fn join(&mut self, consumer: usize) {
        let Consumer { held, lost, .. } = &self.consumers[consumer];
        let held = held.iter().map(|(offset, epoch)| (*offset, *epoch)).chain(lost.iter().copied());
        let request = ShareJoin {
            group: self.group.clone(),
            consumer: Self::id(consumer),
            capacity: 3,
            priority: 0,
            is_exclusive: false,
            takes_one: false,
            keeps_queue: false,
            is_worker: false,
            logs: self.log(),
            held: held.map(|(offset, epoch)| self.delivered(offset, epoch)).collect(),
        };
        let joined = self.cluster.coordinator.join_share(self.cluster.now(), &self.topics, &request);
        if self.receive(consumer, &joined) {
            self.consumers[consumer].has_joined = true;
        }
    }

    fn take(&mut self, consumer: usize) {
        let request = ShareTake {
            group: self.group.clone(),
            consumer: Self::id(consumer),
            capacity: 3,
            is_paused: false,
            received: self.consumers[consumer].received,
        };
        let taken = self.cluster.coordinator.take(self.cluster.now(), &self.topics, &request);
        if taken.answer.is_err() {
            let found = &mut self.consumers[consumer];
            (found.has_joined, found.received) = (false, 0);
        }
        self.receive(consumer, &taken);
    }

    /// Delivers a response, unless it is lost. Returns whether it arrived.
    fn receive(&mut self, consumer: usize, decision: &Decision<Vec<ShareDelivery>>) -> bool {
        self.cluster.replicate(decision);
        let Ok(deliveries) = &decision.answer else { return false };
        if self.below(5) == 0 {
            return false;
        }
        let known = self.consumers[consumer].received;
        for delivery in deliveries.iter().filter(|delivery| delivery.number > known) {
            let (offset, epoch) = (delivery.offset, delivery.epoch);
            self.consumers[consumer].received = delivery.number;
            if offset.0 >= self.end_of(epoch.unwrap()) {
                assert!(!self.is_epoch_known, "{offset} does not exist");
                self.consumers[consumer].lost.push((offset, epoch));
                continue;
            }
            assert!(!self.finished.contains(&offset), "{offset} was finished and is delivered again");
            let is_new = self.seen.insert(offset);
            assert!(
                is_new || delivery.is_redelivered,
                "{offset} was delivered before, and this says it was not"
            );
            self.consumers[consumer].held.insert(offset, epoch);
        }
        true
    }

    fn settle(&mut self, consumer: usize, outcome: Outcome) {
        let Some((offset, epoch)) = self.consumers[consumer].held.pop_first() else { return };
        self.report_outcome(consumer, self.delivered(offset, epoch), outcome);
        if outcome == Outcome::Finished {
            self.finished.insert(offset);
        }
    }

    /// Finishes a record that the log has lost. This must not concern the record that has its offset now.
    fn settle_lost(&mut self, consumer: usize) {
        if let Some((offset, epoch)) = self.consumers[consumer].lost.pop() {
            self.report_outcome(consumer, self.delivered(offset, epoch), Outcome::Finished);
        }
    }

    fn report_outcome(&mut self, consumer: usize, records: DeliveredRecords, outcome: Outcome) {
        let (group, consumer) = (self.group.clone(), Self::id(consumer));
        let request =
            ShareSettle { group, consumer, outcomes: vec![(records, outcome)], deliveries: Vec::new() };
        let settled = self.cluster.coordinator.settle(self.cluster.now(), &self.topics, &request);
        self.cluster.replicate(&settled);
    }

    fn advance(&mut self, by: Duration) {
        let until = self.cluster.uptime + by;
        while let Some(Uptime(due)) = self.cluster.coordinator.next_deadline().filter(|due| due.0 <= until) {
            self.cluster.uptime = self.cluster.uptime.max(due);
            let decision = self.cluster.coordinator.tick(self.cluster.now(), &self.topics);
            self.cluster.replicate(&decision);
        }
        self.cluster.uptime = until;
    }

    fn step(&mut self) {
        let consumer = self.below(CONSUMERS);
        match self.below(22) {
            0..4 => {
                self.log_end += 1;
                self.rank();
            }
            4..10 if self.consumers[consumer].has_joined => self.take(consumer),
            4..10 => self.join(consumer),
            10..15 => self.settle(consumer, Outcome::Finished),
            15 => self.settle(consumer, Outcome::Returned { delay: Duration::ZERO }),
            16 => self.settle(consumer, Outcome::Returned { delay: Duration::from_secs(3) }),
            17 if self.below(2) == 0 => self.advance(Duration::from_secs(1)),
            18 if self.below(4) == 0 => self.cluster.fail_over(),
            17..19 => self.dead_letter(),
            // The consumer's process ends, and a new process takes its place.
            19 if self.below(4) == 0 => self.consumers[consumer] = Consumer::default(),
            20 if self.below(4) == 0 => self.change_leader(),
            21 => self.settle_lost(consumer),
            _ => {}
        }
        self.check_holders();
    }

    /// Reports the log, and sets the priorities of all records whose priority is needed.
    fn rank(&mut self) {
        self.report_log();
        let (log, mut first, mut priorities) = (self.log()[0], Offset(0), Vec::new());
        loop {
            let request = ShareRank { group: self.group.clone(), log, first, priorities, keys: Vec::new() };
            let ranked = self.cluster.coordinator.rank(self.cluster.now(), &self.topics, &request);
            self.cluster.replicate(&ranked);
            let Some(next) = ranked.answer.unwrap() else { return };
            (first, priorities) = (next, vec![self.below(3) as u8]);
        }
    }

    /// Withdraws the oldest records, and finishes them as dead letters.
    fn dead_letter(&mut self) {
        self.report_log();
        let request = ShareWithdraw {
            group: self.group.clone(),
            logs: self.log(),
            expired: vec![(self.partition, Offset(self.log_end / 2))],
            waiting_max: None,
        };
        let withdrawn = self.cluster.coordinator.withdraw(self.cluster.now(), &self.topics, &request);
        self.cluster.replicate(&withdrawn);
        let epoch = self.log()[0].epoch;
        for (partition, records) in withdrawn.answer.unwrap().dead_letters {
            let finished: Vec<Offset> = (records.start.0..records.end.0).map(Offset).collect();
            assert!(finished.iter().all(|offset| !self.finished.contains(offset)), "{records:?} was finished");
            self.finished.extend(finished);
            let request = ShareSettle {
                group: self.group.clone(),
                consumer: upkeep_member(),
                deliveries: Vec::new(),
                outcomes: vec![(DeliveredRecords { partition, offsets: records, epoch }, Outcome::Finished)],
            };
            let settled = self.cluster.coordinator.settle(self.cluster.now(), &self.topics, &request);
            self.cluster.replicate(&settled);
        }
    }

    /// Checks that the coordinator counts every unfinished record exactly once, unless it is to become a dead letter.
    fn check_holders(&mut self) {
        if !self.is_epoch_known {
            // Let some other events happen first.
            if self.below(3) > 0 {
                return;
            }
            self.report_log();
        }
        let now = self.cluster.now();
        let counted = self.cluster.coordinator.backlog(now, &self.topics, &self.group, &self.log(), None);
        let backlog = counted.answer.unwrap();
        let open = self.log_end as u64 - self.finished.len() as u64;
        let counted = backlog.waiting + backlog.held;
        let is_complete = counted == open || (self.topics.rules.is_some() && counted < open);
        assert!(is_complete, "{backlog:?} of {open} open records");
    }

    /// Lets a single consumer finish all records.
    fn finish(&mut self) {
        let mut rounds = 0;
        while (self.finished.len() as i64) < self.log_end {
            rounds += 1;
            assert!(rounds < 10_000, "{} of {} records are finished", self.finished.len(), self.log_end);
            self.advance(Duration::from_secs(1));
            self.rank();
            match self.consumers[0].has_joined {
                true => self.take(0),
                false => self.join(0),
            }
            while !self.consumers[0].held.is_empty() {
                self.settle(0, Outcome::Finished);
            }
            self.dead_letter();
        }
    }
}

#[test]
fn no_record_is_lost_or_delivered_after_it_was_finished() {
    let first: u64 = std::env::var("SHARE_SEED").map_or(0, |seed| seed.parse().unwrap());
    let count = std::env::var("SHARE_SEEDS").map_or(300, |seeds| seeds.parse().unwrap());
    for seed in first..first + count {
        let mut world = World::new(seed);
        let run = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            for _ in 0..400 {
                world.step();
            }
            world.finish();
        }));
        assert!(run.is_ok(), "seed {seed}: repeat it with SHARE_SEED={seed} SHARE_SEEDS=1");
    }
}
