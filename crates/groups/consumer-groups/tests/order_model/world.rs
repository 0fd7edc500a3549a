//! An ordered queue with its real coordinator, consumers, workers with leases, and a network that delays and repeats
//! requests. The checks use only what clients see. When a client gets a message:
//! - no client is processing a message with the same key, unless its session or lease has ended;
//! - no later message of the key has been delivered, and each earlier one was acknowledged or removed.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use highwater_consumer_groups::share::{
    DeliveredRecords, Gaps, KeyHash, LeaseAction, LeaseGrant, LeaseId, LeaseUpdate, Ledger, Outcome,
    PartitionLog, QueueRules, RecordCopy, ShareCopies, ShareDelivery, ShareDescription, ShareJoin, ShareRank,
    ShareSettle, ShareTake, ShareWithdraw, upkeep_member,
};
use highwater_consumer_groups::{Coordinator, Decision, GroupName, GroupsConfig, GroupsError, MemberId, Now};
use highwater_types::{LeaderEpoch, Offset};

use super::cluster::Cluster;
use super::topics::Topics;

/// Of sessions and leases. So long that only [`Event::Silence`] ends them.
const TIMEOUT: Duration = Duration::from_secs(10_000);
/// Of a return. As long as a new coordinator waits.
const DELAY: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy)]
pub(crate) enum Event {
    /// A consumer joins, or asks for messages.
    Ask(usize, Fate),
    /// A client ends one of the running jobs.
    End(usize, Outcome, Fate),
    /// One of the late requests reaches the coordinator.
    Arrive(usize),
    ReadKey,
    Wait,
    /// A worker leases a message.
    Lease,
    /// A consumer closes, and a new one takes its place.
    Leave(usize),
    /// The session of a consumer and all leases expire. Their clients go on working.
    Silence(usize),
    FailOver,
    NewLeader,
    Publish,
    Purge,
    /// The oldest message expires.
    Expire,
    /// The log loses its first message, to retention or as a straggler.
    Delete {
        is_copied: bool,
    },
}

/// What the network does with a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Answered,
    /// The answer is lost, and the request arrives once more at any later time.
    Repeated,
    Delayed,
}

#[derive(Debug, Clone)]
enum Request {
    Join(ShareJoin),
    Take(ShareTake),
    Settle(ShareSettle),
    Lease(LeaseUpdate),
}

#[derive(Debug, Clone)]
struct Consumer {
    id: MemberId,
    has_joined: bool,
    received: u64,
}

/// A message that a client is processing.
#[derive(Debug, Clone)]
struct Job {
    client: MemberId,
    delivery: ShareDelivery,
    lease: Option<LeaseId>,
    has_timed_out: bool,
}

#[derive(Clone)]
pub(crate) struct World {
    cluster: Cluster,
    topics: Topics,
    log: PartitionLog,
    keys: Vec<Option<u64>>,
    /// The message whose key the coordinator has asked for.
    unread: Option<Offset>,
    consumers: Vec<Consumer>,
    capacity: u32,
    clients: u8,
    jobs: Vec<Job>,
    late: Vec<Request>,
    /// Messages that were acknowledged, or that may have been removed.
    done: BTreeSet<i64>,
    /// The newest delivered message of each key.
    newest: BTreeMap<u64, i64>,
    faults_left: usize,
    story: Vec<Event>,
}

pub(crate) fn run_randomly(seed: u64) {
    let below = |step: u64, end: usize| (hash((seed, step)) % end as u64) as usize;
    let keys = (0..24).map(|place| Some(below(place, 4) as u64).filter(|key| *key > 0)).collect();
    let mut world = World::new(keys, 3, 1 + (seed % 3) as u32, usize::MAX);
    world.topics.rules =
        world.topics.rules.map(|rules| QueueRules { has_dead_letters: seed % 2 == 1, ..rules });
    for step in 100..300 {
        let mut events = world.events();
        // Otherwise, the queue would be empty or without a coordinator most of the time.
        events.retain(|event| {
            (step % 2 == 0 || !event.is_fault()) && (step > 250 || !matches!(event, Event::Purge))
        });
        world.happen(events[below(step, events.len())]);
    }
    world.drain();
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn group() -> GroupName {
    GroupName::new("q").unwrap()
}

impl Event {
    fn is_fault(self) -> bool {
        !matches!(
            self,
            Self::Ask(_, Fate::Answered)
                | Self::End(_, Outcome::Finished, Fate::Answered)
                | Self::Arrive(_)
                | Self::ReadKey
                | Self::Wait
        )
    }
}

impl World {
    pub(crate) fn new(keys: Vec<Option<u64>>, consumers: usize, capacity: u32, faults: usize) -> Self {
        let mut topics = Topics::default();
        topics.put("q", 1);
        topics.rules = Some(QueueRules { is_ordered: true, ..QueueRules::default() });
        let (partition, end) = (topics.partition("q:0"), Offset(keys.len() as i64));
        let mut world = Self {
            cluster: Cluster::new(GroupsConfig {
                offsets_check_interval: TIMEOUT,
                ..GroupsConfig::default().with_session_timeout(TIMEOUT)
            }),
            log: PartitionLog {
                partition,
                start: Offset(0),
                end,
                epoch: Some(LeaderEpoch(1)),
                gaps: Gaps::Absent,
            },
            topics,
            keys,
            unread: None,
            consumers: Vec::new(),
            capacity,
            clients: 0,
            jobs: Vec::new(),
            late: Vec::new(),
            done: BTreeSet::new(),
            newest: BTreeMap::new(),
            faults_left: faults,
            story: Vec::new(),
        };
        world.consumers = (0..consumers).map(|_| world.new_client()).collect();
        world.report_keys(Offset(0), world.keys.len());
        world
    }

    /// Is equal for worlds with the same future.
    pub(crate) fn key(&self) -> u64 {
        let Self { cluster, log, unread, consumers, jobs, late, done, newest, faults_left, .. } = self;
        hash((
            format!("{:?}", (&cluster.coordinator, log, consumers, jobs, late)),
            cluster.uptime,
            unread,
            done,
            newest,
            faults_left,
        ))
    }

    pub(crate) fn describe(&self) -> ShareDescription {
        self.cluster.coordinator.describe_share(&group(), &self.log)
    }

    pub(crate) fn events(&self) -> Vec<Event> {
        let mut events =
            vec![Event::Lease, Event::FailOver, Event::NewLeader, Event::Publish, Event::Purge, Event::Expire];
        let returned = [Duration::ZERO, DELAY].map(|delay| Outcome::Returned { delay });
        for fate in [Fate::Answered, Fate::Repeated, Fate::Delayed] {
            events.extend((0..self.consumers.len()).map(|consumer| Event::Ask(consumer, fate)));
            for outcome in [Outcome::Finished, Outcome::Unseen].into_iter().chain(returned) {
                events.extend((0..self.jobs.len()).map(|job| Event::End(job, outcome, fate)));
            }
        }
        events.extend(
            (0..self.consumers.len()).flat_map(|consumer| [Event::Leave(consumer), Event::Silence(consumer)]),
        );
        events.extend((0..self.late.len()).map(Event::Arrive));
        events.extend(self.unread.map(|_| Event::ReadKey));
        let is_due =
            self.cluster.coordinator.next_deadline().is_some_and(|due| due.0 <= self.cluster.uptime + DELAY);
        events.extend(is_due.then_some(Event::Wait));
        if self.log.start < self.log.end {
            events.extend([false, true].map(|is_copied| Event::Delete { is_copied }));
        }
        events.retain(|event| self.faults_left > 0 || !event.is_fault());
        events
    }

    pub(crate) fn happen(&mut self, event: Event) {
        self.story.push(event);
        self.faults_left -= usize::from(event.is_fault());
        let log = self.log;
        match event {
            Event::Ask(consumer, fate) => self.ask(consumer, fate),
            Event::End(job, outcome, fate) => self.end(job, outcome, fate),
            Event::Arrive(place) => {
                let request = self.late.remove(place);
                self.send(request, Fate::Answered);
            }
            Event::ReadKey => self.read_key(),
            Event::Wait => self.advance(DELAY),
            Event::Lease => self.lease(),
            Event::Leave(consumer) => {
                let next = self.new_client();
                let Consumer { id, received, .. } = std::mem::replace(&mut self.consumers[consumer], next);
                self.jobs.retain(|job| job.client != id);
                self.decide(|it, now, topics| it.leave_share(now, topics, &group(), &id, Some(received)))
                    .unwrap();
            }
            Event::Silence(consumer) => self.silence(Some(consumer)),
            Event::FailOver => {
                self.cluster.fail_over();
                self.report_keys(log.end, 0);
            }
            Event::NewLeader => {
                let ended = log.epoch.unwrap();
                let log = PartitionLog { epoch: Some(LeaderEpoch(ended.0 + 1)), ..log };
                self.log = log;
                self.decide(|it, now, topics| it.end_epoch(now, topics, &group(), &log, ended, log.end))
                    .unwrap();
            }
            Event::Publish => {
                self.keys.push(Some(1));
                self.log.end = log.end.next();
                self.report_keys(log.end, 0);
            }
            Event::Purge => {
                if self.decide(|it, now, topics| it.purge(now, topics, &group(), &[log])).is_ok() {
                    self.done.extend(0..log.end.0);
                }
            }
            Event::Expire => self.expire(),
            Event::Delete { is_copied } => self.delete(is_copied),
        }
    }

    /// Checks that stuck clients hold up only their own keys, and that the queue becomes empty when they go on.
    pub(crate) fn drain(mut self) {
        while !self.late.is_empty() {
            self.happen(Event::Arrive(0));
        }
        self.advance(DELAY);
        let (fresh, stuck) = (self.new_client(), self.jobs.len());
        self.consumers.push(fresh);
        self.work(self.consumers.len() - 1, stuck);
        let held: Vec<Offset> = self.describe().held.iter().map(|held| held.offset).collect();
        // Only a deleted message that a client still holds can keep keys from being read.
        assert!(self.unread.is_none() || held.iter().any(|held| *held < self.log.start), "{:?}", self.story);
        for offset in (0..self.unread.unwrap_or(self.log.end).0)
            .map(Offset)
            .filter(|offset| !self.ledger().is_finished(*offset))
        {
            let is_blocked = held.iter().any(|held| *held == offset || self.have_same_key(*held, offset));
            assert!(is_blocked, "{offset} waits without a reason after {:?}", self.story);
        }
        // A late join can bring back a consumer that has left, until its session expires.
        if self.story.iter().any(|event| matches!(event, Event::Leave(_))) {
            self.silence(None);
        }
        for _ in 0..=self.keys.len() {
            if self.ledger().floor() < self.log.end {
                (0..self.consumers.len()).for_each(|consumer| self.work(consumer, 0));
            }
        }
        assert_eq!(self.ledger().floor(), self.log.end, "messages are stuck after {:?}", self.story);
        assert_eq!(self.done.len(), self.keys.len(), "messages are lost after {:?}", self.story);
        self.cluster.fail_over();
    }

    /// Lets a consumer finish all that it gets. The first `stuck` jobs go on running.
    fn work(&mut self, consumer: usize, stuck: usize) {
        loop {
            let unread = self.unread;
            self.read_key();
            self.ask(consumer, Fate::Answered);
            if self.jobs.len() > stuck {
                self.end(stuck, Outcome::Finished, Fate::Answered);
            } else if self.unread == unread {
                return;
            }
        }
    }

    fn start(&mut self, client: &MemberId, delivery: ShareDelivery, lease: Option<LeaseId>) {
        let (offset, story) = (delivery.offset, &self.story);
        for other in self.jobs.iter().filter(|job| !job.has_timed_out).map(|job| job.delivery.offset) {
            assert!(
                other != offset && !self.have_same_key(other, offset),
                "{offset} runs beside {other} after {story:?}"
            );
        }
        if let Some(key) = self.keys[offset.0 as usize] {
            let overtaken = (0..offset.0)
                .find(|earlier| self.keys[*earlier as usize] == Some(key) && !self.done.contains(earlier));
            assert_eq!(overtaken, None, "{offset} overtakes after {story:?}");
            assert!(
                self.newest.insert(key, offset.0) <= Some(offset.0),
                "{offset} comes too late after {story:?}"
            );
        }
        self.jobs.push(Job { client: client.clone(), delivery, lease, has_timed_out: false });
    }

    fn ask(&mut self, consumer: usize, fate: Fate) {
        let Consumer { id, has_joined, received } = self.consumers[consumer].clone();
        let request = match has_joined {
            true => Request::Take(ShareTake {
                group: group(),
                consumer: id.clone(),
                capacity: self.capacity,
                is_paused: false,
                received,
            }),
            false => Request::Join(self.join(&id, false)),
        };
        let Some(answer) = self.send(request, fate) else { return };
        self.consumers[consumer].has_joined = answer.is_ok();
        if has_joined && answer.is_err() {
            return self.ask(consumer, fate);
        }
        for delivery in answer.unwrap().into_iter().filter(|delivery| delivery.number > received) {
            self.consumers[consumer].received = delivery.number;
            self.start(&id, delivery, None);
        }
    }

    fn join(&self, id: &MemberId, is_worker: bool) -> ShareJoin {
        let own = self.jobs.iter().filter(|job| job.client == *id);
        ShareJoin {
            group: group(),
            consumer: id.clone(),
            capacity: self.capacity,
            priority: 0,
            is_exclusive: false,
            takes_one: false,
            keeps_queue: false,
            is_worker,
            logs: vec![self.log],
            held: own.map(|job| records(job.delivery)).collect(),
        }
    }

    fn end(&mut self, job: usize, outcome: Outcome, fate: Fate) {
        let Job { client, delivery, lease, .. } = self.jobs.remove(job);
        self.done.extend((outcome == Outcome::Finished).then_some(delivery.offset.0));
        let request = match lease {
            Some(id) => Request::Lease(LeaseUpdate {
                group: group(),
                partition: delivery.partition,
                leases: vec![(delivery.offset, id)],
                action: LeaseAction::End(outcome),
            }),
            None => Request::Settle(ShareSettle {
                group: group(),
                consumer: client,
                outcomes: vec![(records(delivery), outcome)],
                deliveries: vec![delivery.number],
            }),
        };
        self.send(request, fate);
    }

    fn lease(&mut self) {
        let (worker, id) = (self.new_client().id, LeaseId([self.clients; 16]));
        let Some(Ok(deliveries)) = self.send(Request::Join(self.join(&worker, true)), Fate::Answered) else {
            return;
        };
        let records = deliveries.iter().take(1).map(|first| (first.offset, first.epoch)).collect();
        let grant = LeaseGrant {
            group: group(),
            worker,
            partition: self.log.partition,
            records,
            id,
            duration: TIMEOUT,
        };
        if !self.decide(|it, now, topics| it.grant_leases(now, topics, &grant)).unwrap().is_empty() {
            self.start(&grant.worker, deliveries[0], Some(id));
        }
    }

    fn silence(&mut self, silent: Option<usize>) {
        let id = silent.map(|silent| &self.consumers[silent].id);
        for job in &mut self.jobs {
            job.has_timed_out |= job.lease.is_some() || Some(&job.client) == id;
        }
        for time in [DELAY, TIMEOUT / 2, TIMEOUT / 2] {
            self.advance(time);
            (0..self.consumers.len())
                .filter(|other| Some(*other) != silent)
                .for_each(|other| self.ask(other, Fate::Answered));
        }
    }

    fn expire(&mut self) {
        let (log, end) = (self.log, self.ledger().floor().next().min(self.log.end));
        self.done.insert(end.0 - 1);
        let request = ShareWithdraw {
            group: group(),
            logs: vec![log],
            expired: vec![(log.partition, end)],
            waiting_max: None,
        };
        for (partition, offsets) in
            self.decide(|it, now, topics| it.withdraw(now, topics, &request)).unwrap().dead_letters
        {
            let outcomes = vec![(DeliveredRecords { partition, offsets, epoch: log.epoch }, Outcome::Finished)];
            self.late.push(Request::Settle(ShareSettle {
                group: group(),
                consumer: upkeep_member(),
                outcomes,
                deliveries: Vec::new(),
            }));
        }
    }

    fn delete(&mut self, is_copied: bool) {
        let first = self.log.start;
        if is_copied {
            let request = ShareCopies {
                group: group(),
                log: self.log,
                copies: vec![RecordCopy { original: first, copy: first }],
            };
            self.decide(|it, now, topics| it.store_copies(now, topics, &request)).unwrap();
        } else {
            self.done.insert(first.0);
        }
        self.log.start = first.next();
        self.report_keys(first, 0);
    }

    fn read_key(&mut self) {
        if let Some(first) = self.unread {
            let exists =
                first >= self.log.start || self.ledger().copies_in(first..first.next()).next().is_some();
            self.report_keys(first, usize::from(exists));
        }
    }

    fn report_keys(&mut self, first: Offset, count: usize) {
        let keys = self.keys[first.0 as usize..][..count].iter().map(|key| key.map(KeyHash)).collect();
        let request = ShareRank { group: group(), log: self.log, first, priorities: Vec::new(), keys };
        self.unread = self.decide(|it, now, topics| it.rank(now, topics, &request)).unwrap();
    }

    fn send(&mut self, request: Request, fate: Fate) -> Option<Result<Vec<ShareDelivery>, GroupsError>> {
        self.late.extend((fate != Fate::Answered).then(|| request.clone()));
        let answer = match request {
            _ if fate == Fate::Delayed => return None,
            Request::Join(join) => self.decide(|it, now, topics| it.join_share(now, topics, &join)),
            Request::Take(take) => self.decide(|it, now, topics| it.take(now, topics, &take)),
            Request::Settle(settle) => {
                self.decide(|it, now, topics| it.settle(now, topics, &settle)).map(|()| Vec::new())
            }
            Request::Lease(update) => {
                self.decide(|it, now, topics| it.update_leases(now, topics, &update)).map(|_| Vec::new())
            }
        };
        (fate == Fate::Answered).then_some(answer)
    }

    fn advance(&mut self, time: Duration) {
        self.cluster.uptime += time;
        self.decide(|it, now, topics| it.tick(now, topics)).unwrap();
    }

    fn decide<T>(
        &mut self,
        decide: impl FnOnce(&mut Coordinator, Now, &Topics) -> Decision<T>,
    ) -> Result<T, GroupsError> {
        let now = self.cluster.now();
        let decision = decide(&mut self.cluster.coordinator, now, &self.topics);
        self.cluster.replicate(&decision);
        decision.answer
    }

    fn new_client(&mut self) -> Consumer {
        self.clients += 1;
        Consumer { id: MemberId::new(&format!("c{}", self.clients)).unwrap(), has_joined: false, received: 0 }
    }

    fn ledger(&self) -> &Ledger {
        self.cluster.replica.share_group(&group()).unwrap().ledger(self.log.partition).unwrap()
    }

    fn have_same_key(&self, a: Offset, b: Offset) -> bool {
        self.keys[a.0 as usize].is_some_and(|key| self.keys[b.0 as usize] == Some(key))
    }
}

fn records(ShareDelivery { partition, offset, epoch, .. }: ShareDelivery) -> DeliveredRecords {
    DeliveredRecords { partition, offsets: offset..offset.next(), epoch }
}
