//! Commands that change cluster metadata. The proposer fills in everything that cannot be derived from the
//! metadata, such as ids, timestamps and placements.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_access::{
    AccessRule, AccountChange, Authority, Quota, QuotaEntity, ResourceKind, ScramCredential,
};
use highwater_routing::{
    DeletionStep, ExchangeKind, HostChange, Queue, QueueOptions, QueueType, RoutingChange,
};
use highwater_types::{
    ClusterId, ConfigOverrides, Incarnation, NodeId, PartitionId, PartitionIndex, TimestampMs, TopicId,
};

use crate::BackupChange;
use crate::cluster::{FeatureLevel, MetadataVersion, Recovery};
use crate::codec;
use crate::error::MetadataError;
use crate::node::{NodeMode, NodeRegistration, NodeTrouble};
use crate::partition_move::{MoveReason, PartitionMove};
use crate::settings::SettingsScope;

/// A change to one setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigChange {
    /// Sets a value, which overrides the default.
    Set {
        /// Name of the setting.
        name: String,
        /// New value, as text.
        value: String,
    },
    /// Resets the setting to its default.
    Delete {
        /// Name of the setting.
        name: String,
    },
}

impl ConfigChange {
    /// Returns the name of the changed setting.
    pub fn name(&self) -> &str {
        match self {
            Self::Set { name, .. } | Self::Delete { name } => name,
        }
    }
}

/// One change in [`MetadataCommand::ChangeHosts`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostStep {
    /// The change. For a new queue, it contains the id of the topic to create.
    pub change: HostChange,
    /// Replicas of the topic to create. Empty for other changes.
    pub replicas: Vec<NodeId>,
}

/// A command that changes cluster metadata. Strings are exactly as the client sent them, and are validated
/// when the command is applied.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "commands are decoded and applied one at a time")]
pub enum MetadataCommand {
    /// Creates the cluster. Must be the first command.
    ClusterBorn {
        /// Id of the new cluster.
        cluster: ClusterId,
        /// Initial feature level.
        feature_level: FeatureLevel,
        /// Creation time, by the proposer's clock.
        at: TimestampMs,
    },
    /// Recovers the cluster from the data of one surviving node. The cluster gets a new id, so nodes with the
    /// old id no longer belong to it. The recovery writes this command directly to the surviving node's log
    /// while the node is stopped. The command is never proposed.
    ClusterRecovered {
        /// Details of the recovery, including the old cluster id.
        recovery: Recovery,
        /// New cluster id.
        cluster: ClusterId,
    },
    /// Registers a node or updates its registration. A node reports a new incarnation if its data directory was
    /// wiped or replaced.
    RegisterNode {
        /// Cluster that the node claims to belong to.
        cluster: ClusterId,
        /// Registration data reported by the node.
        node: NodeRegistration,
    },
    /// Sets the mode of a node.
    SetNodeMode {
        /// Node to change.
        node: NodeId,
        /// New mode.
        mode: NodeMode,
        /// Time of the change, by the proposer's clock.
        at: TimestampMs,
    },
    /// Removes a node without replicas from the cluster. The node can rejoin later, but only with an empty data
    /// directory.
    RemoveNode {
        /// Node to remove.
        node: NodeId,
        /// Incarnation observed by the proposer. Prevents a delayed command from removing a node that has
        /// since rejoined under the same id.
        incarnation: Incarnation,
        /// Metadata voters that form a majority after the removal, according to the proposer. The command is
        /// rejected if any of them has since been removed or replaced. Otherwise, two concurrent removals could
        /// together leave the metadata group without a majority.
        counted_on: Vec<(NodeId, Incarnation)>,
        /// Time of the request, by the proposer's clock.
        at: TimestampMs,
    },
    /// Raises the feature level of the cluster.
    RaiseFeatureLevel {
        /// New feature level.
        level: FeatureLevel,
    },
    /// Creates a topic. All of its partitions start in phase `Creating`.
    CreateTopic {
        /// Id of the new topic.
        topic: TopicId,
        /// Name of the new topic.
        name: String,
        /// Replicas of each partition, in partition order.
        placement: Vec<Vec<NodeId>>,
        /// Settings that override the defaults, by name.
        overrides: ConfigOverrides,
        /// Whether the topic is internal to the cluster. True if and only if the topic is named `__groups` or
        /// its name starts with `__highwater_`.
        internal: bool,
        /// Whether the replication factor is the default, which grows with the cluster.
        is_default_factor: bool,
        /// Creation time, by the proposer's clock.
        at: TimestampMs,
    },
    /// Changes settings of a topic. Settings that are not listed remain unchanged.
    AlterTopicConfigs {
        /// Topic to change.
        topic: TopicId,
        /// The changes, at most one per setting.
        changes: Vec<ConfigChange>,
    },
    /// Adds partitions to a topic.
    AddPartitions {
        /// Topic to extend.
        topic: TopicId,
        /// Partition count observed by the proposer. If the count has since changed, the command is rejected,
        /// because `placement` would apply to the wrong partitions.
        partitions_before: u32,
        /// Replicas of each new partition.
        placement: Vec<Vec<NodeId>>,
    },
    /// Moves partitions to other nodes or reorders their replicas, and pins them. All moves are applied, or none.
    ReassignPartitions {
        /// The moves, at most one per partition and at most [`highwater_types::limits::MOVES_PER_COMMAND_MAX`]
        /// in total.
        moves: Vec<PartitionMove>,
        /// New replication factors, by topic. The moves must give every partition of these topics the new
        /// number of replicas. Other topics keep their replication factor.
        replication_factors: BTreeMap<TopicId, u32>,
        /// Time of the request, by the proposer's clock.
        at: TimestampMs,
    },
    /// Cancels reassignments and restores the previous replicas.
    CancelReassignments {
        /// Partitions whose reassignments are cancelled. Partitions without a reassignment in progress are
        /// ignored.
        partitions: Vec<PartitionId>,
    },
    /// Completes a reassignment. The leader of the partition proposes this command once the members of its Raft
    /// group are exactly the target replicas. Nodes that have left the group can then delete their replicas.
    ReassignmentDone {
        /// Reassigned partition.
        partition: PartitionId,
        /// Current members of the Raft group.
        replicas: Vec<NodeId>,
        /// Value of [`crate::Reassignment::since`] for the completed reassignment.
        since: MetadataVersion,
    },
    /// Marks partitions as ready after their Raft groups have been initialized.
    PartitionsReady {
        /// Topic of the partitions.
        topic: TopicId,
        /// Partitions that are ready.
        partitions: Vec<PartitionIndex>,
    },
    /// Deletes a topic. Its name can be reused immediately, but its data is kept for a grace period.
    DeleteTopic {
        /// Topic to delete.
        topic: TopicId,
        /// Time of the deletion, by the proposer's clock.
        at: TimestampMs,
    },
    /// Reports that a node has deleted the data of a deleted topic. The topic's record is removed once every
    /// node that held such data has sent this report.
    ForgetTopic {
        /// Deleted topic.
        topic: TopicId,
        /// Node that deleted its copy.
        node: NodeId,
        /// Time of the report, by the proposer's clock. Must not be before the end of the grace period.
        at: TimestampMs,
    },
    /// Allocates the next block of producer ids. Not idempotent: applying this command twice allocates two
    /// blocks.
    AllocateProducerIds {
        /// Number of ids to allocate, from 1 to [`highwater_types::limits::PRODUCER_ID_BLOCK`].
        count: i64,
    },
    /// Changes RabbitMQ's accounts in order, either all of them or none.
    ChangeAccounts {
        /// The changes.
        changes: Vec<AccountChange>,
        /// The right of the client that asks for them.
        by: Authority,
    },
    /// Creates a user or replaces the user's credentials. If `credentials` is empty, deletes the user.
    SetUser {
        /// Name of the user.
        name: String,
        /// New credentials, at most one per mechanism.
        credentials: Vec<ScramCredential>,
    },
    /// Removes access rules, then adds others.
    ChangeAccessRules {
        /// Rules to add.
        add: Vec<AccessRule>,
        /// Rules to remove.
        remove: Vec<AccessRule>,
    },
    /// Changes a quota.
    ChangeQuota {
        /// Clients that share the quota.
        entity: QuotaEntity,
        /// Limits to set. `None` leaves a limit unchanged, and 0 removes it.
        change: Quota,
    },
    /// Changes virtual hosts and their contents in order, either completely or not at all. A new queue in `/` can adopt the
    /// topic with the same name. Otherwise, the command creates a topic, which is later deleted together with the queue.
    ChangeHosts {
        /// At most [`highwater_types::limits::HOST_CHANGES_PER_COMMAND_MAX`] changes.
        steps: Vec<HostStep>,
        /// Time of the change, by the proposer's clock.
        at: TimestampMs,
    },
    /// A single change in the host `/`, in the form that nodes without virtual hosts can decode.
    ChangeRouting {
        /// The change. For a new queue, it contains the id of the topic to create.
        change: RoutingChange,
        /// Replicas of the topic to create. Empty for other changes.
        replicas: Vec<NodeId>,
        /// Time of the change, by the proposer's clock.
        at: TimestampMs,
    },
    /// Revokes all certificates of a user that were issued before a given time.
    RevokeCertificates {
        /// Name of the user.
        user: String,
        /// Certificates issued at this time or later stay valid.
        issued_before: TimestampMs,
        /// Time of the request, by the proposer's clock. Revocations whose certificates have all expired by
        /// this time are deleted.
        at: TimestampMs,
    },
    /// Changes settings of a group, of a node or of the whole cluster. Settings that are not listed remain unchanged.
    AlterSettings {
        /// What the settings apply to.
        scope: SettingsScope,
        /// The changes, at most one per setting.
        changes: Vec<ConfigChange>,
    },
    /// Starts moves that the cluster has planned itself. Unlike [`MetadataCommand::ReassignPartitions`], does not pin the
    /// partitions.
    MoveReplicas {
        /// The moves, at most one per partition.
        moves: Vec<PartitionMove>,
        /// New replication factors, by topic.
        replication_factors: BTreeMap<TopicId, u32>,
        /// Why the replicas move. Only a drain may move a pinned partition.
        reason: MoveReason,
        /// Time of the request, by the proposer's clock.
        at: TimestampMs,
    },
    /// Pins or unpins partitions; see [`crate::PartitionRecord::is_pinned`].
    PinPartitions {
        /// Topic of the partitions.
        topic: TopicId,
        /// First partition to change. All later ones change too.
        first: PartitionIndex,
        /// New state.
        is_pinned: bool,
    },
    /// Records what the balancer has found out about a node.
    SetNodeTrouble {
        /// Node to change.
        node: NodeId,
        /// Incarnation observed by the proposer.
        incarnation: Incarnation,
        /// The node's trouble, or `None` if it is over.
        trouble: Option<NodeTrouble>,
    },
    /// Records an operator's consent that an empty data directory replaces a node's, even if records are lost.
    AllowReplacement {
        /// Node whose data is given up.
        node: NodeId,
        /// Incarnation of the data directory that is given up.
        incarnation: Incarnation,
    },
    /// Brings a deleted topic back, with its id, settings and data.
    UndeleteTopic {
        /// Deleted topic.
        topic: TopicId,
        /// Name for the topic, which may differ from its earlier one.
        name: String,
    },
    /// Ends the time in which a deleted topic can be brought back. Only then may nodes erase its data.
    PurgeTopic {
        /// Deleted topic.
        topic: TopicId,
        /// Time of the deletion that the proposer has seen. A delayed command does not affect a later deletion.
        deleted_at: TimestampMs,
    },
    /// Records a restore point, or restores one.
    ChangeBackup(BackupChange),
}

impl MetadataCommand {
    /// Returns the lowest feature level at which every node can decode this command. The command that raises
    /// the feature level requires only level 1.
    pub fn feature_level(&self) -> FeatureLevel {
        match self {
            Self::CreateTopic { is_default_factor: true, .. } => FeatureLevel::GROWING_FACTORS,
            Self::ClusterBorn { .. }
            | Self::RegisterNode { .. }
            | Self::RaiseFeatureLevel { .. }
            | Self::CreateTopic { .. }
            | Self::AlterTopicConfigs { .. }
            | Self::AddPartitions { .. }
            | Self::PartitionsReady { .. }
            | Self::DeleteTopic { .. }
            | Self::ForgetTopic { .. }
            | Self::AllocateProducerIds { .. } => FeatureLevel::ONE_NODE,
            Self::ClusterRecovered { .. }
            | Self::SetNodeMode { .. }
            | Self::RemoveNode { .. }
            | Self::ReassignPartitions { .. }
            | Self::CancelReassignments { .. }
            | Self::ReassignmentDone { .. } => FeatureLevel::SEVERAL_NODES,
            Self::ChangeAccessRules { add, remove }
                if add.iter().chain(remove).any(|rule| rule.host.is_some_and(|host| host.has_prefix())) =>
            {
                FeatureLevel::IDENTITIES
            }
            Self::ChangeAccessRules { add, remove }
                if add.iter().chain(remove).any(|rule| rule.kind == ResourceKind::Subject) =>
            {
                FeatureLevel::SCHEMAS
            }
            Self::ChangeAccounts { changes, .. } if changes.iter().any(AccountChange::came_with_parity) => {
                FeatureLevel::RABBITMQ_PARITY
            }
            Self::ChangeAccounts { .. } => FeatureLevel::VIRTUAL_HOSTS,
            Self::SetUser { .. }
            | Self::ChangeAccessRules { .. }
            | Self::ChangeQuota { .. }
            | Self::RevokeCertificates { .. } => FeatureLevel::ACCESS_CONTROL,
            Self::ChangeHosts { steps, .. }
                if steps.iter().any(|step| matches!(step.change, HostChange::Update { .. })) =>
            {
                FeatureLevel::HOST_UPDATES
            }
            Self::ChangeHosts { steps, .. } if changes_in_hosts(steps).any(came_with_careful_deletions) => {
                FeatureLevel::CAREFUL_QUEUE_DELETIONS
            }
            Self::ChangeRouting { change, .. } if came_with_careful_deletions(change) => {
                FeatureLevel::CAREFUL_QUEUE_DELETIONS
            }
            Self::ChangeHosts { steps, .. } if changes_in_hosts(steps).any(has_deletion_epoch) => {
                FeatureLevel::ANNOUNCED_DELETIONS
            }
            Self::ChangeRouting { change, .. } if has_deletion_epoch(change) => {
                FeatureLevel::ANNOUNCED_DELETIONS
            }
            Self::ChangeHosts { steps, .. } if changes_in_hosts(steps).any(came_with_parity) => {
                FeatureLevel::RABBITMQ_PARITY
            }
            Self::ChangeRouting { change, .. } if came_with_parity(change) => FeatureLevel::RABBITMQ_PARITY,
            Self::ChangeHosts { .. } => FeatureLevel::VIRTUAL_HOSTS,
            Self::ChangeRouting { change, .. } if came_with_hosts(change) => FeatureLevel::VIRTUAL_HOSTS,
            Self::ChangeRouting { change, .. } => match change {
                RoutingChange::AlterQueue { .. } => FeatureLevel::QUEUE_CHANGES,
                RoutingChange::SetPolicy(_) | RoutingChange::DeletePolicy { .. } => FeatureLevel::POLICIES,
                // Only snapshots contain such a queue, and older nodes would forget how it was declared.
                RoutingChange::DeclareQueue(queue) if queue.properties.declared.is_some() => {
                    FeatureLevel::QUEUE_CHANGES
                }
                RoutingChange::DeclareExchange { properties, .. } if properties.is_delayed => {
                    FeatureLevel::DELAYED_MESSAGES
                }
                _ => FeatureLevel::QUEUES,
            },
            Self::AlterSettings { .. } => FeatureLevel::DYNAMIC_SETTINGS,
            Self::ChangeBackup(BackupChange::NoteErasure(_)) => FeatureLevel::NOTED_ERASURES,
            Self::ChangeBackup(BackupChange::Stamp(_)) => FeatureLevel::BUCKET_FORMAT_2,
            Self::ChangeBackup(_) => FeatureLevel::BUCKET,
            Self::MoveReplicas { .. }
            | Self::PinPartitions { .. }
            | Self::SetNodeTrouble { .. }
            | Self::AllowReplacement { .. }
            | Self::UndeleteTopic { .. }
            | Self::PurgeTopic { .. } => FeatureLevel::SELF_CARE,
        }
    }

    /// Encodes the command for replication.
    pub fn encode(&self) -> Bytes {
        codec::encode_command(self)
    }

    /// Decodes a command encoded by [`MetadataCommand::encode`].
    ///
    /// # Errors
    /// Returns an error if the bytes are malformed or were written by a newer build.
    pub fn decode(bytes: &[u8]) -> Result<Self, MetadataError> {
        codec::decode_command(bytes)
    }
}

/// Returns whether nodes without virtual hosts would misread a change.
fn came_with_hosts(change: &RoutingChange) -> bool {
    let are_new = |options: &QueueOptions| {
        options.queue_type != QueueType::Classic
            || options.order_by.is_some()
            || options.source.is_some()
            || options.max_age_ms.or(options.segment_bytes).or(options.consumer_timeout_ms).is_some()
    };
    let is_new = |Queue { properties, .. }: &Queue| {
        properties.never_adopts
            || !properties.arguments.is_empty()
            || are_new(&properties.options)
            || properties.declared.as_deref().is_some_and(are_new)
    };
    match change {
        RoutingChange::DeclareQueue(queue) => is_new(queue),
        RoutingChange::AlterQueue { before, after } => is_new(before) || is_new(after),
        RoutingChange::DeclareExchange { properties, .. } => {
            properties.kind == ExchangeKind::ConsistentHash || !properties.arguments.is_empty()
        }
        RoutingChange::SetPolicy(policy) => policy.rule.is_some(),
        RoutingChange::DeleteOperatorPolicy { .. } => true,
        _ => false,
    }
}

fn changes_in_hosts(steps: &[HostStep]) -> impl Iterator<Item = &RoutingChange> {
    steps.iter().filter_map(|step| match &step.change {
        HostChange::Routing { change, .. } => Some(change),
        _ => None,
    })
}

fn came_with_careful_deletions(change: &RoutingChange) -> bool {
    match change {
        RoutingChange::DeleteIfUnused { step, .. } => {
            matches!(step, DeletionStep::AnnounceIfEmpty | DeletionStep::DeleteOnRequest)
        }
        RoutingChange::NoteDelays { .. } => true,
        RoutingChange::DeclareQueue(queue) => {
            queue.properties.is_deleted_if_empty || queue.properties.delays != Default::default()
        }
        _ => false,
    }
}

fn has_deletion_epoch(change: &RoutingChange) -> bool {
    match change {
        RoutingChange::DeleteIfUnused { .. } => true,
        RoutingChange::DeclareQueue(queue) => queue.properties.deletion_epoch != Default::default(),
        _ => false,
    }
}

/// Returns whether nodes below [`FeatureLevel::RABBITMQ_PARITY`] would reject or misread a change.
fn came_with_parity(change: &RoutingChange) -> bool {
    match change {
        RoutingChange::SetPolicy(policy) => policy.has_translated_pattern(),
        RoutingChange::DeclareQueue(queue) => !queue.properties.earlier_ttls.is_empty(),
        _ => false,
    }
}
