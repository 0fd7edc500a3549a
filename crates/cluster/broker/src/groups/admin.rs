//! Lists, describes and deletes consumer groups. Groups are stored in shards, which are the partitions of an
//! internal topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use highwater_consumer_groups::{Coordinator, Group, GroupKind, GroupName, GroupPhase, GroupsError};
use highwater_node_runtime::error::BrokerError;
use highwater_types::{NodeId, PartitionId, PartitionIndex};

use super::ConsumerGroups;
use super::coordinator::refused;
use super::offsets::partitions_with_start;

/// Consecutive groups in the order of their names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupRange {
    /// The start of each name.
    pub prefix: String,
    /// Exclusive.
    pub after: String,
    /// Maximum number of groups.
    pub limit: usize,
}

impl GroupRange {
    /// Every group.
    pub const ALL: Self = Self { prefix: String::new(), after: String::new(), limit: usize::MAX };
}

/// An entry in a list of consumer groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSummary {
    /// Name of the group.
    pub name: GroupName,
    /// Phase of the group.
    pub phase: GroupPhase,
    /// Number of members.
    pub members: usize,
    /// Group type.
    pub kind: GroupKind,
    /// Protocol type of a classic group, such as `consumer`. `None` if it is unknown, and for all other groups.
    pub protocol_type: Option<String>,
}

/// A group with its members and offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    /// Name of the group.
    pub name: GroupName,
    /// Durable state of the group.
    pub group: Arc<Group>,
    /// Current phase of the group. For a classic group, this is more accurate than [`Group::phase`], because it
    /// also shows whether members have to rejoin.
    pub phase: GroupPhase,
    /// Node that coordinates the group.
    pub coordinator: NodeId,
}

impl ConsumerGroups {
    /// Lists the groups of a range that this node coordinates and that are wanted, sorted by name.
    /// Also returns the number of shards on this node that cannot be read at the moment, because they have lost
    /// their quorum.
    pub async fn list(
        &self,
        range: GroupRange,
        is_wanted: impl Fn(&str) -> bool + Clone + Send + 'static,
    ) -> (Vec<GroupSummary>, usize) {
        let GroupRange { prefix, after, limit } = range;
        let (mut listed, unreadable) = self
            .read_led_shards(move |coordinator| {
                let groups = coordinator.state().groups_from(prefix.as_str().max(&after));
                let named = groups.take_while(|(name, _)| name.as_str().starts_with(&prefix));
                let wanted = named.filter(|(name, _)| name.as_str() != after && is_wanted(name.as_str()));
                wanted
                    .take(limit)
                    .map(|(name, group)| summary(name, group, coordinator.phase(name, group)))
                    .collect()
            })
            .await;
        listed.sort_by(|a, b| a.name.cmp(&b.name));
        listed.truncate(limit);
        (listed, unreadable)
    }

    /// Describes all groups coordinated by this node. Skips groups in shards that are currently unreadable.
    pub async fn describe_all(&self) -> Vec<GroupDescription> {
        let coordinator = self.cluster.node();
        let all = self.read_led_shards(move |shard| {
            let groups = shard.state().group_versions().map(|(name, group)| GroupDescription {
                name: name.clone(),
                group: Arc::clone(group),
                phase: shard.phase(name, group),
                coordinator,
            });
            groups.collect()
        });
        all.await.0
    }

    /// Returns the partitions that a group reads, or for which its starting position is known: all partitions of the
    /// subscribed topics, partitions with a committed offset, and partitions added to a topic after the group
    /// started reading it.
    pub fn partitions_of(&self, group: &Group) -> BTreeSet<PartitionId> {
        let mut partitions = partitions_with_start(&self.cluster.image(), group);
        for (_, read) in &group.head().topics {
            partitions.extend(
                (0..read.count).map(|index| PartitionId { topic: read.topic, index: PartitionIndex(index) }),
            );
        }
        partitions
    }

    /// Runs `look` on each shard led by this node. Returns the combined results and the number of unreadable
    /// shards.
    pub(super) async fn read_led_shards<T: Send + 'static>(
        &self,
        look: impl Fn(&Coordinator) -> Vec<T> + Clone + Send + 'static,
    ) -> (Vec<T>, usize) {
        let is_led = |id: PartitionId| self.replicas.group(id).is_some_and(|group| group.status().is_leader);
        let led = self.replicas.shards().into_iter().filter(|(id, _)| is_led(*id));
        let looks = led.map(|(_, shard)| {
            let look = look.clone();
            async move { shard.read_coordinator(move |coordinator| Ok(look(coordinator))).await }
        });
        let (mut found, mut unreadable) = (Vec::new(), 0);
        for groups in join_all(looks).await {
            match groups {
                Ok(groups) => found.extend(groups),
                Err(_) => unreadable += 1,
            }
        }
        (found, unreadable)
    }

    /// Describes a group. The description reflects every change that was acknowledged before this call.
    ///
    /// # Errors
    /// Returns `UNKNOWN_GROUP` if the group does not exist. If another node coordinates the group, returns
    /// `NOT_LEADER` with a hint to that node.
    pub async fn describe(&self, name: GroupName) -> Result<GroupDescription, BrokerError> {
        let unknown = GroupsError::UnknownGroup { group: name.clone() };
        let Some(shard) = self.shard(&name).await? else { return Err(refused(&unknown)) };
        let named = name.clone();
        let look = move |coordinator: &Coordinator| match (
            coordinator.state().group(&named),
            coordinator.state().share_group(&named),
        ) {
            (Some(group), _) => Ok((group.clone(), coordinator.phase(&named, group))),
            (None, Some(_)) => Err(GroupsError::OnlyShareGroup { group: named }),
            (None, None) => Err(unknown),
        };
        let (group, phase) = shard.read_coordinator(look).await.map_err(|error| self.explain(error))?;
        Ok(GroupDescription { name, group: Arc::new(group), phase, coordinator: self.cluster.node() })
    }

    /// Deletes a group and its offsets. On return, the deletion is durable on a majority.
    ///
    /// # Errors
    /// Returns `UNKNOWN_GROUP` if the group does not exist, and `GROUP_NOT_EMPTY` if it has members. If another
    /// node coordinates the group, returns `NOT_LEADER` with a leader hint.
    pub async fn delete(&self, name: GroupName) -> Result<(), BrokerError> {
        let Some(shard) = self.shard(&name).await? else {
            return Err(refused(&GroupsError::UnknownGroup { group: name }));
        };
        shard.delete_group(name).await.map_err(|error| self.explain(error))
    }
}

fn summary(name: &GroupName, group: &Group, phase: GroupPhase) -> GroupSummary {
    GroupSummary {
        name: name.clone(),
        phase,
        members: group.members().len(),
        kind: group.head().kind,
        protocol_type: group.protocol_type().map(str::to_owned),
    }
}
