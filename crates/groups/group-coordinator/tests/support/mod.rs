//! A fake shard log whose Raft group can delay and reject proposals and lose leadership on command, and a
//! fake topic catalog.

use std::collections::BTreeMap;
use std::future::{Future, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_consensus::RaftGroupStatus;
use highwater_consumer_groups::{
    GroupName, GroupsConfig, HeartbeatRequest, JoinRequest, MemberAnswer, MemberId, Subscription, TopicCatalog,
    TopicPartitions,
};
use highwater_group_coordinator::{
    AppliedGroups, Catalog, CoordinatorError, Replica, Shard, ShardParts, Topics,
};
use highwater_storage::{Applier, Entry, LogId, Payload};
use highwater_types::{NodeId, PartitionId, PartitionIndex, RaftIndex, SystemClock, Term, TopicId, TopicName};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

pub(crate) const A: NodeId = NodeId(1);
pub(crate) const B: NodeId = NodeId(2);

/// The log of one shard, with its replicas.
#[derive(Clone, Default)]
pub(crate) struct FakeLog(Arc<Mutex<LogState>>);

#[derive(Default)]
struct LogState {
    term: Term,
    leader: Option<NodeId>,
    /// Whether the leader has a quorum.
    is_supported: bool,
    entries: Vec<Entry>,
    replicas: BTreeMap<NodeId, Replicated>,
    /// Whether proposals wait for [`FakeLog::commit`].
    holds: bool,
    waiting: Vec<(Bytes, oneshot::Sender<Result<(), CoordinatorError>>)>,
}

struct Replicated {
    applier: Box<dyn Applier>,
    status: watch::Sender<RaftGroupStatus>,
}

impl FakeLog {
    /// Adds a node with a replica, which applies the log from the beginning.
    pub(crate) fn add(&self, node: NodeId) -> (Arc<FakeReplica>, AppliedGroups) {
        let applied = AppliedGroups::default();
        let mut state = self.0.lock();
        let mut applier = applied.applier();
        state.entries.iter().for_each(|entry| drop(applier.apply(entry)));
        let status = watch::Sender::new(RaftGroupStatus::default());
        state.replicas.insert(node, Replicated { applier, status });
        (Arc::new(FakeReplica { node, log: self.clone() }), applied)
    }

    /// Makes a node the leader in a new term. Pending proposals are lost.
    pub(crate) fn elect(&self, node: NodeId) {
        let mut state = self.0.lock();
        (state.leader, state.is_supported) = (Some(node), true);
        state.term = Term(state.term.0 + 1);
        let lost = std::mem::take(&mut state.waiting);
        lost.into_iter().for_each(|(_, proposer)| drop(proposer.send(Err(unknown()))));
        state.publish();
    }

    /// Sets whether the leader has a quorum.
    pub(crate) fn support(&self, is_supported: bool) {
        let mut state = self.0.lock();
        state.is_supported = is_supported;
        state.publish();
    }

    /// Holds all further proposals until [`FakeLog::commit`] is called.
    pub(crate) fn hold(&self) {
        self.0.lock().holds = true;
    }

    /// Returns the number of pending proposals.
    pub(crate) fn waiting(&self) -> usize {
        self.0.lock().waiting.len()
    }

    /// Commits all pending proposals. From then on, proposals are committed immediately.
    pub(crate) fn commit(&self) {
        let mut state = self.0.lock();
        state.holds = false;
        for (entry, proposer) in std::mem::take(&mut state.waiting) {
            state.append(entry);
            let _ = proposer.send(Ok(()));
        }
    }

    /// Like [`FakeLog::commit`], but reports the outcome of the pending proposals as unknown.
    pub(crate) fn commit_in_silence(&self) {
        let mut state = self.0.lock();
        state.holds = false;
        for (entry, proposer) in std::mem::take(&mut state.waiting) {
            state.append(entry);
            let _ = proposer.send(Err(unknown()));
        }
    }

    /// Returns the number of non-empty entries.
    pub(crate) fn entries(&self) -> usize {
        let says_something =
            |entry: &&Entry| !matches!(&entry.payload, Payload::Control(bytes) if bytes.is_empty());
        self.0.lock().entries.iter().filter(says_something).count()
    }
}

fn unknown() -> CoordinatorError {
    CoordinatorError::OutcomeUnknown { reason: "the leader changed".to_owned() }
}

impl LogState {
    fn append(&mut self, records: Bytes) {
        let id = LogId { term: self.term, index: RaftIndex(self.entries.len() as u64) };
        let entry = Entry { id, payload: Payload::Control(records) };
        self.replicas.values_mut().for_each(|replica| drop(replica.applier.apply(&entry)));
        self.entries.push(entry);
    }

    fn status_of(&self, node: NodeId) -> RaftGroupStatus {
        let is_leader = self.leader == Some(node);
        let is_serving = is_leader && self.is_supported;
        RaftGroupStatus {
            leader: self.leader,
            term: self.term,
            is_leader,
            is_serving,
            ..RaftGroupStatus::default()
        }
    }

    fn publish(&self) {
        for (node, replica) in &self.replicas {
            replica.status.send_replace(self.status_of(*node));
        }
    }
}

/// A replica of a [`FakeLog`].
pub(crate) struct FakeReplica {
    node: NodeId,
    log: FakeLog,
}

impl Replica for FakeReplica {
    type Proposed = Pin<Box<dyn Future<Output = Result<(), CoordinatorError>> + Send>>;

    fn commit_time_max(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }

    async fn propose(&self, term: Term, entry: Bytes) -> Self::Proposed {
        let mut state = self.log.0.lock();
        if state.leader != Some(self.node) || state.term != term {
            return Box::pin(ready(Err(CoordinatorError::NotLeader { leader: state.leader })));
        }
        if !state.holds {
            state.append(entry);
            return Box::pin(ready(Ok(())));
        }
        let (proposer, answer) = oneshot::channel();
        state.waiting.push((entry, proposer));
        Box::pin(async { answer.await.unwrap() })
    }

    fn status(&self) -> RaftGroupStatus {
        self.log.0.lock().status_of(self.node)
    }

    fn watch(&self) -> watch::Receiver<RaftGroupStatus> {
        self.log.0.lock().replicas[&self.node].status.subscribe()
    }

    async fn until_settled(&self) {
        let settled = |status: &RaftGroupStatus| status.is_serving || !status.is_leader;
        let _ = self.watch().wait_for(settled).await;
    }
}

#[derive(Clone)]
pub(crate) struct FakeTopics(Arc<TopicsState>);

struct TopicsState {
    catalog: Mutex<FakeCatalog>,
    changes: watch::Sender<u64>,
    /// Whether nodes can tell if their metadata is current.
    is_fresh: watch::Sender<bool>,
}

#[derive(Debug, Clone, Default)]
struct FakeCatalog(BTreeMap<TopicName, TopicPartitions>);

impl TopicCatalog for FakeCatalog {
    fn by_name(&self, name: &TopicName) -> Option<TopicPartitions> {
        self.0.get(name).copied()
    }

    fn by_id(&self, topic: TopicId) -> Option<TopicPartitions> {
        self.0.values().find(|known| known.topic == topic).copied()
    }
}

impl FakeTopics {
    /// Creates a catalog with one topic.
    pub(crate) fn of(name: &str, count: u32) -> Self {
        let state = TopicsState {
            catalog: Mutex::default(),
            changes: watch::Sender::new(0),
            is_fresh: watch::Sender::new(true),
        };
        let topics = Self(Arc::new(state));
        topics.set(name, topic_id(1), count);
        topics
    }

    /// Creates or replaces a topic.
    pub(crate) fn set(&self, name: &str, topic: TopicId, count: u32) {
        let name = TopicName::new(name).unwrap();
        self.0.catalog.lock().0.insert(name, TopicPartitions { topic, count });
        self.0.changes.send_modify(|version| *version += 1);
    }

    /// Deletes all topics.
    pub(crate) fn clear(&self) {
        self.0.catalog.lock().0.clear();
        self.0.changes.send_modify(|version| *version += 1);
    }

    /// Sets whether nodes can tell if their metadata is current.
    pub(crate) fn set_fresh(&self, is_fresh: bool) {
        self.0.is_fresh.send_replace(is_fresh);
    }
}

#[async_trait]
impl Topics for FakeTopics {
    fn catalog(&self) -> Catalog {
        Arc::new(self.0.catalog.lock().clone())
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.0.changes.subscribe()
    }

    async fn refresh(&self) -> Result<(), CoordinatorError> {
        self.0.is_fresh.subscribe().wait_for(|is_fresh| *is_fresh).await.map(drop).map_err(|_| unknown())
    }
}

/// Starts a shard on a node.
pub(crate) fn start(
    log: &FakeLog,
    node: NodeId,
    topics: &FakeTopics,
) -> (Shard<FakeReplica>, CancellationToken) {
    let (replica, applied) = log.add(node);
    let stopping = CancellationToken::new();
    let shard = Shard::start(ShardParts {
        replica,
        applied,
        topics: Arc::new(topics.clone()),
        markers: Arc::new(|_, _| unreachable!("these tests have no transactions")),
        clock: Arc::new(SystemClock),
        config: GroupsConfig { initial_rebalance_delay: Duration::ZERO, ..GroupsConfig::default() }
            .with_session_timeout(Duration::from_secs(45)),
        stopping: stopping.clone(),
    });
    (shard, stopping)
}

pub(crate) fn topic_id(number: u128) -> TopicId {
    TopicId(Uuid::from_u128(number))
}

pub(crate) fn partition(index: u32) -> PartitionId {
    PartitionId { topic: topic_id(1), index: PartitionIndex(index) }
}

pub(crate) fn group() -> GroupName {
    GroupName::new("billing").unwrap()
}

pub(crate) fn member(name: &str) -> MemberId {
    MemberId::new(name).unwrap()
}

pub(crate) fn join(name: &str) -> JoinRequest {
    JoinRequest {
        group: group(),
        member: member(name),
        instance: None,
        client_id: String::new(),
        client_host: String::new(),
        subscription: Subscription::new([TopicName::new("orders").unwrap()]).unwrap(),
        assignor: None,
        session_timeout: None,
        rebalance_timeout: Duration::from_secs(30),
    }
}

/// Returns the next heartbeat of a member that received the response `heard` and now owns the partitions
/// assigned in it.
pub(crate) fn heartbeat(name: &str, heard: &MemberAnswer) -> HeartbeatRequest {
    HeartbeatRequest {
        group: group(),
        member: member(name),
        instance: None,
        epoch: heard.epoch,
        seen: heard.revision,
        owned: heard.assignment.clone(),
        reports_late: false,
        subscription: None,
    }
}
