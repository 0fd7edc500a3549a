//! The group coordinator shared by the fake nodes: the real state machine, kept in memory, with a configurable
//! session timeout.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_consumer_groups::{
    Coordinator, Decision, GroupName, GroupsConfig, GroupsError, GroupsState, MemberAnswer, MemberId, Now,
    PartitionSet, TopicCatalog, TopicPartitions, Uptime, Wake,
};
use highwater_proto::v1;
use highwater_types::{ErrorCode, PartitionId, PartitionIndex, TimestampMs, TopicId, TopicName};
use tokio::time::Instant;

/// The only topic. Every name except "missing" refers to it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Catalog(pub(crate) TopicPartitions);

impl TopicCatalog for Catalog {
    fn by_name(&self, name: &TopicName) -> Option<TopicPartitions> {
        (name.as_str() != "missing").then_some(self.0)
    }

    fn by_id(&self, topic: TopicId) -> Option<TopicPartitions> {
        (topic == self.0.topic).then_some(self.0)
    }
}

/// Simulated coordinator outage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Out {
    /// The coordinator is being replaced.
    NoCoordinator,
    /// Calls are received but never answered.
    Silent,
}

/// Consumer groups and the faults injected into their coordinator.
pub(crate) struct Groups {
    pub(crate) coordinator: Coordinator,
    origin: Instant,
    pub(crate) wakes: BTreeSet<Wake>,
    pub(crate) out: Option<Out>,
    /// Clients whose heartbeats and join requests are never answered.
    pub(crate) unheard: BTreeSet<String>,
    /// How many join requests have been received, and how many have been processed.
    pub(crate) joins: (u64, u64),
    /// Number of heartbeats processed.
    pub(crate) heartbeats: u64,
    /// Client, partition and offset of each accepted commit.
    pub(crate) commits: Vec<(String, u32, i64)>,
    /// Time that a commit needs to reach the coordinator.
    pub(crate) commit_delay: Duration,
    /// A topic that has just been deleted. Assignments still contain its partition, but with an empty topic
    /// name.
    pub(crate) deleted: Option<TopicId>,
}

impl Default for Groups {
    fn default() -> Self {
        let config = GroupsConfig {
            session_timeout: Duration::from_secs(20),
            heartbeat_interval: Duration::from_secs(5),
            ..GroupsConfig::default()
        };
        Self {
            coordinator: Coordinator::take_over(GroupsState::default(), config, Uptime::default()),
            origin: Instant::now(),
            wakes: BTreeSet::new(),
            out: None,
            unheard: BTreeSet::new(),
            joins: (0, 0),
            heartbeats: 0,
            commits: Vec::new(),
            commit_delay: Duration::ZERO,
            deleted: None,
        }
    }
}

impl Groups {
    pub(crate) fn now(&self) -> Now {
        Now {
            uptime: Uptime(self.origin.elapsed()),
            wall: TimestampMs(1),
            latest: TimestampMs(1),
            trusted: TimestampMs(1),
        }
    }

    /// Replaces the coordinator with one that has a different session timeout.
    pub(crate) fn take_over(&mut self, session_timeout: Duration) {
        let heartbeat_interval = session_timeout / 4;
        let config = GroupsConfig { session_timeout, heartbeat_interval, ..self.coordinator.config().clone() };
        let state = self.coordinator.state().clone();
        self.coordinator = Coordinator::take_over(state, config, self.now().uptime);
    }

    /// Schedules the wake-ups that a coordinator decision requests, and returns the decision's result.
    pub(crate) fn decided<T>(&mut self, decision: Decision<T>) -> Result<T, Box<v1::ErrorDetail>> {
        self.wakes.extend(decision.wakes);
        decision.answer.map_err(|error| Box::new(detail(&error)))
    }

    /// Returns the client name and owned partitions of each member.
    pub(crate) fn members(&self, group: &str) -> Vec<(String, Vec<u32>)> {
        let name = GroupName::new(group).expect("a name");
        let Some(group) = self.coordinator.state().group(&name) else { return Vec::new() };
        let owned = |set: &PartitionSet| set.iter().map(|partition| partition.index.0).collect();
        let members = group.members();
        members.map(|m| (m.description.client_id.clone(), owned(&m.current.assignment()))).collect()
    }

    pub(crate) fn is_stable(&self, group: &str) -> bool {
        let name = GroupName::new(group).expect("a name");
        let group = self.coordinator.state().group(&name);
        group.is_some_and(|group| group.phase() == highwater_consumer_groups::GroupPhase::Stable)
    }

    /// Returns the group's committed offset for one partition of the topic.
    pub(crate) fn committed(&self, group: &str, topic: TopicId, partition: u32) -> Option<i64> {
        let name = GroupName::new(group).expect("a name");
        let partition = PartitionId { topic, index: PartitionIndex(partition) };
        Some(self.coordinator.state().group(&name)?.offset(partition)?.offset.0)
    }

    /// Returns the client id of a member.
    pub(crate) fn client_of(&self, group: &GroupName, member: &MemberId) -> Option<String> {
        let member = self.coordinator.state().group(group)?.member(member)?;
        Some(member.description.client_id.clone())
    }

    /// Converts the coordinator's response to a protobuf message.
    pub(crate) fn standing(&self, answer: MemberAnswer, topic: &str) -> v1::GroupMembership {
        let millis = |time: Duration| u32::try_from(time.as_millis()).expect("short");
        v1::GroupMembership {
            member_epoch: answer.epoch.0,
            revision: answer.revision.0,
            assignment: answer.assignment.map(|set| self.assignment(&set, topic)),
            is_to_give_up: answer.is_to_give_up,
            heartbeat_interval_ms: millis(self.coordinator.config().heartbeat_interval),
            session_timeout_ms: millis(self.coordinator.config().session_timeout),
        }
    }

    fn assignment(&self, set: &PartitionSet, topic: &str) -> v1::GroupAssignment {
        let of = |run: &[PartitionId]| v1::TopicPartitions {
            topic: topic.to_owned(),
            topic_id: run[0].topic.to_string(),
            partitions: run.iter().map(|partition| partition.index.0).collect(),
        };
        let deleted = self.deleted.map(|id| v1::TopicPartitions {
            topic: String::new(),
            topic_id: id.to_string(),
            partitions: vec![0],
        });
        let known = set.as_slice().chunk_by(|a, b| a.topic == b.topic).map(of);
        v1::GroupAssignment { topics: known.chain(deleted).collect() }
    }
}

pub(crate) fn detail(error: &GroupsError) -> v1::ErrorDetail {
    v1::ErrorDetail::new(error.code(), error.to_string())
}

/// Error returned for all calls while the coordinator is being replaced.
pub(crate) fn no_coordinator() -> v1::ErrorDetail {
    v1::ErrorDetail::new(ErrorCode::LeaderNotAvailable, "told to")
}

/// Converts an assignment received from a client.
pub(crate) fn partitions(told: v1::GroupAssignment) -> PartitionSet {
    let of = |topic: v1::TopicPartitions| {
        let id = TopicId(topic.topic_id.parse().expect("an id"));
        topic.partitions.into_iter().map(move |index| PartitionId { topic: id, index: PartitionIndex(index) })
    };
    told.topics.into_iter().flat_map(of).collect()
}
