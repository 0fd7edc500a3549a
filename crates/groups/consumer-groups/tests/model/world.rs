//! State of the model: a group with its members, topics, messages and clock, and the events that change it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use highwater_consumer_groups::codec::encode_records;
use highwater_consumer_groups::membership::{Ask as MemberAsk, Sent};
use highwater_consumer_groups::{
    CommitRequest, Committer, Coordinator, Decision, GroupName, GroupsConfig, GroupsState, HeartbeatRequest,
    JoinRequest, Leave, LeaveRequest, MemberAnswer, MemberId, Membership, Now, OffsetCommit, Subscription,
    TopicCatalog, TopicsChange, Uptime,
};
use highwater_types::{Offset, PartitionId, PartitionIndex, TimestampMs, TopicId, TopicName};

use super::client::{Ask, Body, Client, Message, REBALANCE, SESSION, body_of};
use super::topics::Topics;

const TOPIC: &str = "t";

/// How many more events of each kind can happen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(crate) struct Faults {
    pub(crate) joins: usize,
    pub(crate) leaves: usize,
    /// Heartbeats sent while the previous one is still unanswered.
    pub(crate) resends: usize,
    pub(crate) losses: usize,
    pub(crate) doubles: usize,
    pub(crate) ticks: usize,
    pub(crate) failovers: usize,
    /// Topic changes. They alternate between adding a partition and recreating the topic.
    pub(crate) topics: usize,
    pub(crate) commits: usize,
}

/// An event that changes the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    Join(usize),
    Leave(usize),
    Beat(usize),
    GiveUp(usize),
    Commit(usize, PartitionId),
    Deliver(usize),
    Lose(usize),
    Double(usize),
    Tick,
    FailOver,
    ChangeTopic,
}

/// Complete state of the model.
#[derive(Debug, Clone)]
pub(crate) struct World {
    pub(crate) coordinator: Coordinator,
    pub(crate) clients: Vec<Client>,
    pub(crate) topics: Topics,
    pub(crate) messages: Vec<Message>,
    pub(crate) faults: Faults,
    /// Last known owner of each partition, and the number of times that the owner has changed.
    pub(crate) owners: BTreeMap<PartitionId, (usize, u32)>,
    /// Partitions for which a commit has been accepted.
    pub(crate) committed: BTreeSet<PartitionId>,
    /// `read` contains the topics that the group has used. `added` contains the partitions that these topics
    /// gained later, because the topic was extended or recreated.
    pub(crate) read: BTreeSet<TopicId>,
    pub(crate) added: BTreeSet<PartitionId>,
    /// Partition for which a previous owner's commit was wrongly accepted, if any.
    pub(crate) stale_commit: Option<PartitionId>,
    replica: GroupsState,
    now: u64,
    /// Time of the last join or heartbeat that the coordinator accepted from each member. These times and the
    /// replicated state determine all of the coordinator's deadlines.
    heard_at: BTreeMap<MemberId, u64>,
}

impl World {
    pub(crate) fn new(members: usize, partitions: u32, faults: Faults) -> Self {
        let mut topics = Topics::default();
        topics.put(TOPIC, partitions);
        let coordinator = Coordinator::take_over(GroupsState::default(), config(), Uptime::default());
        Self {
            coordinator,
            clients: vec![Client::default(); members],
            topics,
            messages: Vec::new(),
            faults,
            owners: BTreeMap::new(),
            committed: BTreeSet::new(),
            read: BTreeSet::new(),
            added: BTreeSet::new(),
            stale_commit: None,
            replica: GroupsState::default(),
            now: 0,
            heard_at: BTreeMap::new(),
        }
    }

    /// Returns all events that can happen next.
    pub(crate) fn events(&self) -> Vec<Event> {
        let faults = &self.faults;
        let mut events = Vec::new();
        for (member, client) in self.clients.iter().enumerate() {
            let is_waiting = self.is_waiting(member);
            if !client.is_member() {
                events.extend((!is_waiting && faults.joins > 0).then_some(Event::Join(member)));
                continue;
            }
            events.extend((!is_waiting || faults.resends > 0).then_some(Event::Beat(member)));
            events.extend((!client.giving_up().is_empty()).then_some(Event::GiveUp(member)));
            events.extend((faults.leaves > 0).then_some(Event::Leave(member)));
            let owned = client.owned();
            let owned = owned.iter().filter(|_| faults.commits > 0);
            events.extend(owned.map(|partition| Event::Commit(member, partition)));
        }
        for number in 0..self.messages.len() {
            events.push(Event::Deliver(number));
            events.extend((faults.losses > 0).then_some(Event::Lose(number)));
            events.extend((faults.doubles > 0).then_some(Event::Double(number)));
        }
        events.extend((faults.ticks > 0).then_some(Event::Tick));
        events.extend((faults.failovers > 0).then_some(Event::FailOver));
        events.extend((faults.topics > 0).then_some(Event::ChangeTopic));
        events
    }

    /// Applies an event.
    pub(crate) fn happen(&mut self, event: Event) {
        match event {
            Event::Join(member) => {
                self.faults.joins -= 1;
                self.ask(member);
            }
            Event::Leave(member) => {
                self.faults.leaves -= 1;
                self.send(member, Ask::Leave);
                self.clients[member].go();
            }
            Event::Beat(member) => {
                self.faults.resends -= usize::from(self.is_waiting(member));
                self.ask(member);
            }
            Event::GiveUp(member) => self.clients[member].give_up(),
            Event::Commit(member, partition) => {
                self.faults.commits -= 1;
                let owners = self.owners.get(&partition).map_or(0, |(_, count)| *count);
                let epoch = self.clients[member].membership.as_ref().and_then(Membership::epoch).unwrap();
                self.send(member, Ask::Commit { epoch, partition, owners });
            }
            Event::Deliver(number) => {
                let message = self.messages.remove(number);
                self.deliver(&message);
            }
            Event::Lose(number) => {
                self.faults.losses -= 1;
                self.messages.remove(number);
            }
            Event::Double(number) => {
                self.faults.doubles -= 1;
                self.messages.push(self.messages[number].clone());
            }
            Event::Tick => {
                self.faults.ticks -= 1;
                self.tick();
            }
            Event::FailOver => {
                self.faults.failovers -= 1;
                self.fail_over();
            }
            Event::ChangeTopic => self.change_topic(),
        }
        self.note_owners();
        self.note_read();
    }

    /// Returns whether a join or heartbeat from the member, or the response to it, is in flight.
    fn is_waiting(&self, member: usize) -> bool {
        let its = self.messages.iter().filter(|message| message.client == member);
        its.filter(|message| self.clients[member].is_mine(message)).any(|message| !is_commit(message))
    }

    /// Sends the member's next request.
    pub(crate) fn ask(&mut self, member: usize) {
        let (sent, ask) = self.clients[member].request(self.now);
        self.post(member, sent, ask);
    }

    /// Sends a request that does not come from the member state machine.
    fn send(&mut self, member: usize, ask: Ask) {
        let sent = self.clients[member].last.unwrap();
        self.post(member, Sent { at: self.time().uptime, ..sent }, ask);
    }

    fn post(&mut self, member: usize, sent: Sent, ask: Ask) {
        let id = self.clients[member].id;
        self.messages.push(Message { client: member, id, sent, body: Body::Request(ask) });
    }

    pub(crate) fn deliver(&mut self, message: &Message) {
        match &message.body {
            Body::Request(ask) => self.serve(message, ask),
            Body::Answer(_) | Body::Refusal(_) => self.clients[message.client].hear(message, self.now),
        }
    }

    fn serve(&mut self, message: &Message, ask: &Ask) {
        let (now, id) = (self.time(), member_id(message.client, message.id));
        match ask {
            Ask::Member(MemberAsk::Join) => {
                let decision = self.coordinator.join(now, &self.topics, &join(id.clone()));
                self.reply(message, &id, &decision);
            }
            Ask::Member(MemberAsk::Heartbeat { epoch, seen, owned }) => {
                let request = HeartbeatRequest {
                    group: group(),
                    member: id.clone(),
                    instance: None,
                    epoch: *epoch,
                    seen: *seen,
                    owned: owned.clone(),
                    reports_late: false,
                    subscription: None,
                };
                let decision = self.coordinator.heartbeat(now, &self.topics, &request);
                self.reply(message, &id, &decision);
            }
            Ask::Leave => {
                let request = LeaveRequest { group: group(), member: id, leave: Leave::ForGood };
                let decision = self.coordinator.leave(now, &self.topics, &request);
                self.replicate(&decision);
            }
            Ask::Commit { epoch, partition, owners } => {
                let request = commit(id, *epoch, *partition);
                let decision = self.coordinator.commit(now, &self.topics, &request);
                self.replicate(&decision);
                let is_accepted = decision.answer.is_ok_and(|results| results.iter().all(Result::is_ok));
                let owners_now = self.owners.get(partition).map_or(0, |(_, count)| *count);
                if is_accepted {
                    self.committed.insert(*partition);
                }
                if is_accepted && owners_now != *owners {
                    self.stale_commit = Some(*partition);
                }
            }
        }
    }

    fn reply(&mut self, message: &Message, id: &MemberId, decision: &Decision<MemberAnswer>) {
        self.replicate(decision);
        let body = match &decision.answer {
            Ok(answer) => {
                self.heard_at.insert(id.clone(), self.now);
                body_of(answer)
            }
            Err(refusal) => Body::Refusal(refusal.code().name()),
        };
        self.messages.push(Message { body, ..message.clone() });
    }

    fn replicate<T>(&mut self, decision: &Decision<T>) {
        self.replica.apply_encoded(&encode_records(&decision.records)).unwrap();
    }

    /// Advances the clock by one second. Members notice expired timeouts before the coordinator does.
    pub(crate) fn tick(&mut self) {
        self.now += 1;
        self.clients.iter_mut().for_each(|client| client.look_at_clock(self.now));
        let decision = self.coordinator.tick(self.time(), &self.topics);
        self.replicate(&decision);
    }

    fn fail_over(&mut self) {
        assert_eq!(self.replica, *self.coordinator.state(), "the replica differs from its coordinator");
        self.coordinator = Coordinator::take_over(self.replica.clone(), config(), self.time().uptime);
        self.heard_at.values_mut().for_each(|heard_at| *heard_at = self.now);
        let decision = self.coordinator.tick(self.time(), &self.topics);
        self.replicate(&decision);
    }

    fn change_topic(&mut self) {
        let before = self.topics.by_name(&TopicName::new(TOPIC).unwrap()).unwrap();
        let count = before.count;
        let mut change = TopicsChange::default();
        match self.faults.topics % 2 {
            0 => change.names.push(self.topics.put(TOPIC, count + 1)),
            _ => {
                change.deleted.push(self.topics.delete(TOPIC));
                change.names.push(self.topics.put(TOPIC, count));
            }
        }
        self.faults.topics -= 1;
        let has_members = self.coordinator.state().group(&group()).is_some_and(|g| g.members().len() > 0);
        let came = self.partitions().into_iter().filter(|partition| match partition.topic == before.topic {
            true => partition.index.0 >= count && self.read.contains(&before.topic),
            false => has_members,
        });
        self.added.extend(came.collect::<Vec<_>>());
        let decision = self.coordinator.topics_changed(self.time(), &self.topics, &change);
        self.replicate(&decision);
    }

    /// If the group has members, records that it uses the topic.
    fn note_read(&mut self) {
        let has_members = self.coordinator.state().group(&group()).is_some_and(|g| g.members().len() > 0);
        if has_members {
            self.read.insert(self.topics.by_name(&TopicName::new(TOPIC).unwrap()).unwrap().topic);
        }
    }

    /// Stores the current owners, to detect commits by previous owners.
    pub(crate) fn note_owners(&mut self) {
        for (member, client) in self.clients.iter().enumerate() {
            for partition in client.owned().iter() {
                let last = self.owners.entry(partition).or_insert((member, 0));
                if last.0 != member {
                    *last = (member, last.1 + 1);
                }
            }
        }
    }

    /// Returns all existing partitions.
    pub(crate) fn partitions(&self) -> Vec<PartitionId> {
        let known = self.topics.by_name(&TopicName::new(TOPIC).unwrap()).unwrap();
        (0..known.count).map(|index| PartitionId { topic: known.topic, index: PartitionIndex(index) }).collect()
    }

    /// Returns a hash that identifies this state. Hashes ages and differences instead of absolute times and
    /// numbers, so that equivalent states have the same hash.
    pub(crate) fn key(&self) -> u64 {
        let age = |at: u64| (self.now - at).min(SESSION + 1);
        let mut messages: Vec<_> = self
            .messages
            .iter()
            .map(|message| {
                let client = &self.clients[message.client];
                let is_mine = client.is_mine(message);
                let last = client.last.filter(|_| is_mine && !is_commit(message)).map_or(0, |last| last.number);
                let asked_since = last.saturating_sub(message.sent.number);
                let sent_at = message.sent.at.0.as_secs();
                (message.client, message.id, is_mine, asked_since, age(sent_at), &message.body)
            })
            .collect();
        messages.sort();
        let mut hasher = DefaultHasher::new();
        messages.hash(&mut hasher);
        let left = |until: Uptime| until.0.checked_sub(self.time().uptime.0);
        for client in &self.clients {
            (client.id, &client.processes).hash(&mut hasher);
            let Some(known) = &client.membership else { continue };
            (known.clone().request(self.time().uptime).ask, known.is_due()).hash(&mut hasher);
            (known.owned(), known.giving_up()).hash(&mut hasher);
            (known.session_until().map(left), known.release_by().map(left)).hash(&mut hasher);
        }
        let heard: Vec<_> = self.heard_at.iter().map(|(id, at)| (id, age(*at))).collect();
        (heard, self.faults, self.coordinator.state(), &self.added).hash(&mut hasher);
        if self.faults.commits > 0 || self.messages.iter().any(is_commit) {
            self.owners.hash(&mut hasher);
        }
        hasher.finish()
    }

    /// Returns the current time. The wall clock is frozen, so that the search does not distinguish states by
    /// their wall-clock time.
    fn time(&self) -> Now {
        Now {
            uptime: Uptime(Duration::from_secs(self.now)),
            wall: TimestampMs(0),
            latest: TimestampMs(0),
            trusted: TimestampMs(0),
        }
    }
}

pub(crate) fn group() -> GroupName {
    GroupName::new("g").unwrap()
}

pub(crate) fn member_id(member: usize, id: u32) -> MemberId {
    MemberId::new(&format!("m{member}.{id}")).unwrap()
}

fn is_commit(message: &Message) -> bool {
    matches!(message.body, Body::Request(Ask::Commit { .. }))
}

fn config() -> GroupsConfig {
    GroupsConfig {
        session_timeout: Duration::from_secs(SESSION),
        assignment_interval: Duration::ZERO,
        offsets_check_interval: Duration::from_secs(1 << 40),
        ..GroupsConfig::default()
    }
}

fn join(member: MemberId) -> JoinRequest {
    JoinRequest {
        group: group(),
        member,
        instance: None,
        client_id: String::new(),
        client_host: String::new(),
        subscription: Subscription::new([TopicName::new(TOPIC).unwrap()]).unwrap(),
        assignor: None,
        session_timeout: None,
        rebalance_timeout: Duration::from_secs(REBALANCE),
    }
}

fn commit(member: MemberId, epoch: highwater_consumer_groups::Epoch, partition: PartitionId) -> CommitRequest {
    let offset = OffsetCommit {
        partition,
        offset: Offset(1),
        leader_epoch: None,
        metadata: String::new(),
        may_rewind: true,
    };
    CommitRequest { group: group(), committer: Committer::Member { member, epoch }, offsets: vec![offset] }
}
