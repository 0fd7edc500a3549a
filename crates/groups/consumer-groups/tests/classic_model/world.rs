//! State of the model: a classic group with its members, messages and clock, and the events that change it.

use std::fmt::{self, Write as _};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use highwater_consumer_groups::classic::{
    ClassicHeartbeat, ClassicJoin, ClassicJoinAnswer, ClassicLeave, ClassicProtocol, ClassicSync,
    LeavingMember, SyncAnswer, encode_assignment, encode_subscription,
};
use highwater_consumer_groups::codec::encode_records;
use highwater_consumer_groups::membership::{Ask as MemberAsk, MemberRequest};
use highwater_consumer_groups::{
    CommitRequest, Committer, Coordinator, Decision, GroupName, GroupsConfig, GroupsError, GroupsState,
    HeartbeatRequest, JoinRequest, Leave, LeaveRequest, MemberId, Now, OffsetCommit, Subscription, Uptime,
};
use highwater_types::{Offset, PartitionIndex, TimestampMs, TopicName};

use super::client::{Ask, Body, Client, Message, REBALANCE, SESSION, joined, synced};
use super::modern::Modern;
use super::topics::Topics;

const TOPIC: &str = "t";

/// How many more events of each kind can happen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(crate) struct Faults {
    pub(crate) joins: usize,
    pub(crate) leaves: usize,
    /// Crashes of client processes. A crashed process sends no leave request, and its connection is closed.
    pub(crate) crashes: usize,
    pub(crate) losses: usize,
    pub(crate) doubles: usize,
    pub(crate) ticks: usize,
    pub(crate) failovers: usize,
    pub(crate) commits: usize,
    /// Joins by the member that uses the consumer protocol.
    pub(crate) modern_joins: usize,
}

/// An event that changes the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    Join(usize),
    /// Sends the client's next request.
    Ask(usize),
    Leave(usize),
    Crash(usize),
    Commit(usize, u8),
    Deliver(usize),
    Lose(usize),
    Double(usize),
    Tick,
    FailOver,
    /// The member that uses the consumer protocol joins or sends a heartbeat, and receives the response.
    ModernAsk,
    /// The member that uses the consumer protocol stops processing revoked partitions.
    ModernRelease,
    ModernLeave,
}

/// Complete state of the model.
#[derive(Debug, Clone)]
pub(crate) struct World {
    pub(crate) coordinator: Coordinator,
    pub(crate) clients: Vec<Client>,
    pub(crate) messages: Vec<Message>,
    pub(crate) partitions: u8,
    /// Last known owner of each partition, and the number of times that the owner has changed.
    owners: Vec<(usize, u32)>,
    /// Partition for which a previous owner's commit was wrongly accepted, if any.
    pub(crate) stale_commit: Option<u8>,
    /// The member that uses the consumer protocol.
    pub(crate) modern: Modern,
    /// Requests that the coordinator has received but not answered yet.
    waiting: Vec<Message>,
    topics: Topics,
    faults: Faults,
    replica: GroupsState,
    now: u64,
}

impl World {
    pub(crate) fn new(members: usize, partitions: u8, faults: Faults) -> Self {
        let mut topics = Topics::default();
        topics.put(TOPIC, partitions.into());
        Self {
            coordinator: Coordinator::take_over(GroupsState::default(), config(), Uptime::default()),
            clients: vec![Client::default(); members],
            messages: Vec::new(),
            partitions,
            owners: vec![(0, 0); partitions.into()],
            stale_commit: None,
            modern: Modern::default(),
            waiting: Vec::new(),
            topics,
            faults,
            replica: GroupsState::default(),
            now: 0,
        }
    }

    /// Returns all events that can happen next.
    pub(crate) fn events(&self) -> Vec<Event> {
        let faults = &self.faults;
        let mut events = Vec::new();
        for (member, client) in self.clients.iter().enumerate() {
            if !client.is_inside() && !client.is_waiting {
                events.extend((faults.joins > 0).then_some(Event::Join(member)));
                continue;
            }
            events.extend((!client.is_waiting).then_some(Event::Ask(member)));
            events.extend((faults.leaves > 0 && client.is_inside()).then_some(Event::Leave(member)));
            events.extend((faults.crashes > 0).then_some(Event::Crash(member)));
            let owned = client.owned.iter().filter(|_| faults.commits > 0);
            events.extend(owned.map(|partition| Event::Commit(member, *partition)));
        }
        for (number, message) in self.messages.iter().enumerate() {
            events.push(Event::Deliver(number));
            events.extend((faults.losses > 0).then_some(Event::Lose(number)));
            // Only commits can arrive twice, because clients resend a commit that gets no response. The
            // connection itself never duplicates a message.
            let can_double = faults.doubles > 0 && message.is_commit();
            events.extend(can_double.then_some(Event::Double(number)));
        }
        events.extend((faults.ticks > 0).then_some(Event::Tick));
        events.extend((faults.failovers > 0).then_some(Event::FailOver));
        events.extend((self.modern.is_inside() || faults.modern_joins > 0).then_some(Event::ModernAsk));
        events.extend((!self.modern.giving_up().is_empty()).then_some(Event::ModernRelease));
        events.extend((self.modern.is_inside() && faults.leaves > 0).then_some(Event::ModernLeave));
        events
    }

    /// Applies an event.
    pub(crate) fn happen(&mut self, event: Event) {
        match event {
            Event::Join(member) => {
                self.faults.joins -= 1;
                self.join(member);
            }
            Event::Ask(member) => self.ask(member),
            Event::Leave(member) => {
                self.faults.leaves -= 1;
                self.clients[member].owned.clear();
                self.send(member, Ask::Leave);
                self.go(member);
            }
            Event::Crash(member) => {
                self.faults.crashes -= 1;
                self.go(member);
            }
            Event::Commit(member, partition) => {
                self.faults.commits -= 1;
                let owners = self.owners[usize::from(partition)].1;
                let generation = self.clients[member].generation.unwrap();
                self.send(member, Ask::Commit { generation, partition, owners });
            }
            Event::Deliver(number) => {
                let message = self.messages.remove(number);
                self.deliver(message);
            }
            Event::Lose(number) => {
                self.faults.losses -= 1;
                let lost = self.messages.remove(number);
                // The message is lost because the connection is closed. The client notices this, and the
                // coordinator drops the client's other waiting requests.
                self.waiting.retain(|message| message.client != lost.client);
                self.clients[lost.client].is_waiting = false;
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
            Event::ModernAsk => {
                self.faults.modern_joins -= usize::from(!self.modern.is_inside());
                self.modern_ask();
            }
            Event::ModernRelease => self.modern.release(),
            Event::ModernLeave => {
                self.faults.leaves -= 1;
                let request =
                    LeaveRequest { group: group(), member: self.modern.member(), leave: Leave::ForGood };
                self.modern = Modern { id: self.modern.id + 1, membership: None };
                let decision = self.coordinator.leave(self.time(), &self.topics, &request);
                self.follow(&decision);
            }
        }
        self.note_owners();
        let clients = &self.clients;
        let is_heard = |message: &Message| message.is_request() || clients[message.client].awaits(message);
        self.messages.retain(is_heard);
    }

    /// Ends a client's process and closes its connection, so that the coordinator drops its pending requests.
    fn go(&mut self, member: usize) {
        self.waiting.retain(|message| message.client != member);
        self.clients[member].restart();
    }

    pub(crate) fn join(&mut self, member: usize) {
        self.request(member, Ask::Join { is_new: true, pending: None });
    }

    pub(crate) fn ask(&mut self, member: usize) {
        if let Some(ask) = self.clients[member].next_ask(self.partitions) {
            self.request(member, ask);
        }
    }

    /// Sends the next request of the member that uses the consumer protocol, and delivers the response.
    pub(crate) fn modern_ask(&mut self) {
        let (now, member) = (self.time(), self.modern.member());
        let MemberRequest { sent, ask } = self.modern.request(now.uptime);
        let decision = match ask {
            MemberAsk::Join => self.coordinator.join(now, &self.topics, &modern_join(member)),
            MemberAsk::Heartbeat { epoch, seen, owned } => {
                let request = HeartbeatRequest {
                    group: group(),
                    member,
                    instance: None,
                    epoch,
                    seen,
                    owned,
                    reports_late: false,
                    subscription: None,
                };
                self.coordinator.heartbeat(now, &self.topics, &request)
            }
        };
        self.modern.hear(sent, now.uptime, &decision.answer);
        self.follow(&decision);
    }

    /// Sends a request and marks the client as waiting.
    fn request(&mut self, member: usize, ask: Ask) {
        let client = &mut self.clients[member];
        (client.number, client.is_waiting) = (client.number + 1, true);
        self.send(member, ask);
    }

    fn send(&mut self, member: usize, ask: Ask) {
        let Client { id, number, .. } = self.clients[member];
        self.messages.push(Message { client: member, id, number, sent_at: self.now, body: Body::Request(ask) });
    }

    pub(crate) fn deliver(&mut self, message: Message) {
        match message.body.clone() {
            Body::Request(ask) => self.serve(message, ask),
            _ => self.clients[message.client].hear(&message, self.now),
        }
    }

    fn serve(&mut self, message: Message, ask: Ask) {
        let (now, member) = (self.time(), member_id(message.client, message.id));
        match ask {
            Ask::Join { is_new, pending } => {
                let request = ClassicJoin { is_new, pending_since: pending, ..join(member, message.client) };
                let decision = self.coordinator.join_classic(now, &self.topics, &request);
                let body = match &decision.answer {
                    Ok(ClassicJoinAnswer::Pending(since)) => {
                        let pending = Body::Request(Ask::Join { is_new, pending: Some(*since) });
                        self.waiting.push(Message { body: pending, ..message.clone() });
                        None
                    }
                    Ok(ClassicJoinAnswer::IdIssued) => Some(Body::IdIssued),
                    Ok(ClassicJoinAnswer::Joined(generation)) => Some(joined(generation)),
                    Err(refusal) => Some(refused(refusal)),
                };
                self.conclude(&message, body, &decision);
            }
            Ask::Sync { generation, assignments } => {
                let topic = TopicName::new(TOPIC).unwrap();
                let encode = |its: Vec<u8>| {
                    encode_assignment(its.iter().map(|index| (&topic, PartitionIndex(u32::from(*index)))))
                };
                let assignments = assignments.into_iter().map(|(member, its)| (member, encode(its))).collect();
                let request = ClassicSync {
                    group: group(),
                    member,
                    instance: None,
                    generation,
                    protocol_type: None,
                    protocol: None,
                    assignments,
                };
                let decision = self.coordinator.sync_classic(now, &self.topics, &request);
                let body = match &decision.answer {
                    Ok(SyncAnswer::Pending) => {
                        self.waiting.push(message.clone());
                        None
                    }
                    Ok(SyncAnswer::Synced(assignment)) => Some(synced(assignment)),
                    Err(refusal) => Some(refused(refusal)),
                };
                self.conclude(&message, body, &decision);
            }
            Ask::Beat { generation } => {
                let request = ClassicHeartbeat { group: group(), member, instance: None, generation };
                let decision = self.coordinator.heartbeat_classic(now, &self.topics, &request);
                let body = decision.answer.as_ref().map_or_else(refused, |()| Body::Alive);
                self.conclude(&message, Some(body), &decision);
            }
            Ask::Leave => {
                let members = vec![LeavingMember::Member(member, None)];
                let request = ClassicLeave { group: group(), members };
                let decision = self.coordinator.leave_classic(now, &self.topics, &request);
                self.conclude(&message, None, &decision);
            }
            Ask::Commit { generation, partition, owners } => {
                let request = commit(member, generation, partition, &self.topics);
                let decision = self.coordinator.commit(now, &self.topics, &request);
                let is_accepted =
                    decision.answer.as_ref().is_ok_and(|results| results.iter().all(Result::is_ok));
                if is_accepted && self.owners[usize::from(partition)].1 != owners {
                    self.stale_commit = Some(partition);
                }
                self.conclude(&message, None, &decision);
            }
        }
    }

    /// Replicates a decision and sends the response. Then repeats the waiting requests of all members that the
    /// decision wakes.
    fn conclude<T>(&mut self, message: &Message, body: Option<Body>, decision: &Decision<T>) {
        self.messages.extend(body.map(|body| Message { body, ..message.clone() }));
        self.follow(decision);
    }

    fn follow<T>(&mut self, decision: &Decision<T>) {
        self.replica.apply_encoded(&encode_records(&decision.records)).unwrap();
        let is_woken = |message: &Message| {
            decision.wakes.iter().any(|wake| wake.member == member_id(message.client, message.id))
        };
        self.repeat(is_woken);
    }

    fn repeat(&mut self, is_repeated: impl Fn(&Message) -> bool) {
        let (repeated, waiting) = std::mem::take(&mut self.waiting).into_iter().partition(is_repeated);
        self.waiting = waiting;
        let repeated: Vec<Message> = repeated;
        repeated.into_iter().for_each(|message| self.deliver(message));
    }

    /// Advances the clock by one second. Members notice expired timeouts before the coordinator does. Repeats
    /// all pending requests, which keeps the sessions of their senders alive.
    pub(crate) fn tick(&mut self) {
        self.now += 1;
        for member in 0..self.clients.len() {
            let id = self.clients[member].id;
            self.clients[member].look_at_clock(self.now);
            if self.clients[member].id != id {
                self.waiting.retain(|message| message.client != member);
            }
        }
        self.repeat(|_| true);
        let decision = self.coordinator.tick(self.time(), &self.topics);
        self.follow(&decision);
    }

    /// Makes another node the coordinator. Waiting requests fail and are resent to the new coordinator.
    fn fail_over(&mut self) {
        assert_eq!(self.replica, *self.coordinator.state(), "the replica differs from its coordinator");
        self.coordinator = Coordinator::take_over(self.replica.clone(), config(), self.time().uptime);
        for message in std::mem::take(&mut self.waiting) {
            let body = match message.body {
                Body::Request(Ask::Join { is_new, .. }) => Body::Request(Ask::Join { is_new, pending: None }),
                body => body,
            };
            self.messages.push(Message { body, ..message });
        }
    }

    /// Stores the current owners, to detect commits by previous owners.
    pub(crate) fn note_owners(&mut self) {
        for (member, client) in self.clients.iter().enumerate() {
            for partition in &client.owned {
                let last = &mut self.owners[usize::from(*partition)];
                if last.0 != member {
                    *last = (member, last.1 + 1);
                }
            }
        }
    }

    /// Returns a hash that identifies this state.
    pub(crate) fn key(&self) -> u64 {
        let mut messages: Vec<u64> = self.messages.iter().map(|message| self.message_key(message)).collect();
        messages.sort_unstable();
        let waiting: Vec<u64> = self.waiting.iter().map(|message| self.message_key(message)).collect();
        let clients: Vec<_> =
            self.clients.iter().map(|client| Client { number: 0, ..client.clone() }).collect();
        let mut hasher = DefaultHasher::new();
        (clients, messages, waiting, self.faults, self.now).hash(&mut hasher);
        self.modern.hash(self.time().uptime, &mut hasher);
        if self.faults.commits > 0 || self.messages.iter().any(Message::is_commit) {
            self.owners.hash(&mut hasher);
        }
        // The coordinator's own state, such as its deadlines, is private. Hash its debug output instead.
        write!(HashWriter(&mut hasher), "{:?}", self.coordinator).unwrap();
        hasher.finish()
    }

    /// Returns a hash of a message. The hash ignores the message's number, but includes whether the client is
    /// still waiting for the response.
    fn message_key(&self, message: &Message) -> u64 {
        let mut hasher = DefaultHasher::new();
        let is_awaited = self.clients[message.client].awaits(message);
        (is_awaited, Message { number: 0, ..message.clone() }).hash(&mut hasher);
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

/// Hashes text as it is formatted.
struct HashWriter<'a>(&'a mut DefaultHasher);

impl fmt::Write for HashWriter<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.write(text.as_bytes());
        Ok(())
    }
}

pub(crate) fn group() -> GroupName {
    GroupName::new("g").unwrap()
}

fn member_id(member: usize, id: u32) -> MemberId {
    MemberId::new(&format!("m{member}.{id}")).unwrap()
}

fn refused(refusal: &GroupsError) -> Body {
    Body::Refusal(refusal.code().name())
}

fn config() -> GroupsConfig {
    GroupsConfig {
        classic_session_timeout_min: Duration::from_secs(1),
        assignment_interval: Duration::ZERO,
        offsets_check_interval: Duration::from_secs(1 << 40),
        initial_rebalance_delay: Duration::ZERO,
        ..GroupsConfig::default()
    }
}

/// A JoinGroup request. A client with an odd index must obtain a member id before it can join.
fn join(member: MemberId, client: usize) -> ClassicJoin {
    ClassicJoin {
        group: group(),
        member,
        is_new: false,
        needs_id_first: client % 2 == 1,
        can_skip_assignment: false,
        pending_since: None,
        instance: None,
        client_id: String::new(),
        client_host: String::new(),
        session_timeout: Duration::from_secs(SESSION),
        rebalance_timeout: Some(Duration::from_secs(REBALANCE)),
        protocol_type: "consumer".to_owned(),
        protocols: vec![ClassicProtocol {
            name: "range".to_owned(),
            metadata: encode_subscription([TopicName::new(TOPIC).unwrap()].iter()),
        }],
    }
}

fn modern_join(member: MemberId) -> JoinRequest {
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

fn commit(
    member: MemberId,
    epoch: highwater_consumer_groups::Epoch,
    partition: u8,
    topics: &Topics,
) -> CommitRequest {
    let offset = OffsetCommit {
        partition: topics.partition(&format!("{TOPIC}:{partition}")),
        offset: Offset(1),
        leader_epoch: None,
        metadata: String::new(),
        may_rewind: true,
    };
    CommitRequest { group: group(), committer: Committer::Member { member, epoch }, offsets: vec![offset] }
}
