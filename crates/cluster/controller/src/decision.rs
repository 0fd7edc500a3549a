//! Decides the outcome of commands without changing any state. Runs when the proposer checks a command, and
//! again when each node applies it.

mod access;
mod alter_topic;
pub(crate) mod backup;
mod cluster;
mod create_topic;
mod delete_topic;
mod join_cluster;
mod node_mode;
mod partitions;
mod queue_topic;
mod reassignments;
mod remove_node;
mod routing;
mod settings;
mod undelete_topic;

use std::sync::Arc;

use highwater_routing::{HostChange, HostName, VirtualHosts};
use highwater_types::limits::PRODUCER_ID_BLOCK;
use highwater_types::{NodeId, ProducerId, TopicId};

pub(crate) use self::create_topic::NewTopic;
use crate::access::AccessRecords;
use crate::cluster::ClusterRecord;
use crate::command::{HostStep, MetadataCommand};
use crate::deleted_topic::DeletedTopic;
use crate::delta::MetadataChange;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::node::NodeRecord;
use crate::response::Outcome;
use crate::retired_incarnations::RetiredIncarnation;
use crate::settings::SettingsRecords;
use crate::topic::TopicRecord;
use crate::{BackupRecords, MetadataVersion};

/// A change to an image. Cannot fail if it is applied to the image for which it was decided.
#[derive(Debug, Clone)]
pub(crate) enum Effect {
    /// Sets the cluster record.
    Cluster(ClusterRecord),
    /// Adds or replaces a node.
    Node(NodeRecord),
    /// Removes a node.
    NodeRemoved(NodeId),
    /// Retires an incarnation of a node.
    Retired(RetiredIncarnation),
    /// Adds or replaces a topic.
    Topic(Arc<TopicRecord>),
    /// Deletes a topic and keeps a record of it.
    Deleted(DeletedTopic),
    /// Replaces the record of a deleted topic.
    DeletedTopic(DeletedTopic),
    /// Removes the record of a deleted topic.
    Forgotten(TopicId),
    /// Sets the first unallocated producer id.
    NextProducerId(ProducerId),
    /// Replaces the users, access rules, quotas and certificate revocations.
    Access(Arc<AccessRecords>),
    /// Replaces the virtual hosts with their contents.
    Hosts(Arc<VirtualHosts>),
    /// Replaces the settings of groups and nodes.
    Settings(Arc<SettingsRecords>),
    Backup(Arc<BackupRecords>),
    /// Lets the version continue above this one.
    Version(MetadataVersion),
}

/// Outcome of an accepted command, with the resulting changes.
#[derive(Debug, Clone)]
pub(crate) struct Decision {
    /// Outcome reported to the proposer.
    pub(crate) outcome: Outcome,
    /// The changes to apply atomically. Empty if the metadata is already as requested.
    pub(crate) effects: Vec<Effect>,
    /// The changes that `effects` make to the metadata, in the form in which they are reported to the nodes.
    /// Sorted. Empty if and only if `effects` is empty.
    pub(crate) changes: Vec<MetadataChange>,
}

impl Decision {
    /// Creates a decision with a single change.
    fn change(outcome: Outcome, effect: Effect, change: MetadataChange) -> Self {
        Self { outcome, effects: vec![effect], changes: vec![change] }
    }

    /// Creates a decision with multiple changes that are applied atomically.
    fn done(effects: Vec<Effect>, mut changes: Vec<MetadataChange>) -> Self {
        changes.sort_unstable();
        Self { outcome: Outcome::Done, effects, changes }
    }

    /// Creates a decision without changes, for metadata that is already as requested.
    fn unchanged(outcome: Outcome) -> Self {
        Self { outcome, effects: Vec::new(), changes: Vec::new() }
    }
}

/// Decides the outcome of a command.
pub(crate) fn decide(image: &MetadataImage, command: &MetadataCommand) -> Result<Decision, MetadataError> {
    if let MetadataCommand::ClusterBorn { cluster, feature_level, at } = command {
        let born =
            ClusterRecord { id: *cluster, feature_level: *feature_level, born_at: *at, recoveries: Vec::new() };
        return cluster::born(image, born);
    }
    let cluster = image.cluster().ok_or(MetadataError::NotBorn)?;
    cluster.require(command.feature_level())?;
    match command {
        MetadataCommand::ClusterBorn { .. } => unreachable!("decided above"),
        MetadataCommand::ClusterRecovered { recovery, cluster: id } => {
            cluster::recovered(image, cluster, *recovery, *id)
        }
        MetadataCommand::RaiseFeatureLevel { level } => cluster::raise(image, cluster, *level),
        MetadataCommand::RegisterNode { cluster: claimed, node } => {
            join_cluster::register(image, cluster, *claimed, node)
        }
        MetadataCommand::SetNodeMode { node, mode, at } => node_mode::set_mode(image, *node, *mode, *at),
        MetadataCommand::RemoveNode { node, incarnation, counted_on, at } => {
            remove_node::remove(image, *node, *incarnation, counted_on, *at)
        }
        MetadataCommand::CreateTopic { topic, name, placement, overrides, internal, is_default_factor, at } => {
            create_topic::create(
                image,
                create_topic::NewTopic {
                    id: *topic,
                    name,
                    placement,
                    overrides,
                    internal: *internal,
                    is_default_factor: Some(*is_default_factor),
                    at: *at,
                },
            )
        }
        MetadataCommand::AlterTopicConfigs { topic, changes } => {
            alter_topic::alter_configs(image, *topic, changes)
        }
        MetadataCommand::AddPartitions { topic, partitions_before, placement } => {
            partitions::add(image, *topic, *partitions_before, placement)
        }
        MetadataCommand::ReassignPartitions { moves, replication_factors, at } => {
            reassignments::reassign(image, moves, replication_factors, None, *at)
        }
        MetadataCommand::MoveReplicas { moves, replication_factors, reason, at } => {
            reassignments::reassign(image, moves, replication_factors, Some(*reason), *at)
        }
        MetadataCommand::PinPartitions { topic, first, is_pinned } => {
            reassignments::pin(image, *topic, *first, *is_pinned)
        }
        MetadataCommand::SetNodeTrouble { node, incarnation, trouble } => {
            node_mode::mark(image, *node, *incarnation, |record| record.trouble = *trouble)
        }
        MetadataCommand::AllowReplacement { node, incarnation } => {
            node_mode::mark(image, *node, *incarnation, |record| record.may_be_replaced = true)
        }
        MetadataCommand::UndeleteTopic { topic, name } => undelete_topic::undelete(image, *topic, name),
        MetadataCommand::PurgeTopic { topic, deleted_at } => {
            Ok(undelete_topic::purge(image, *topic, *deleted_at))
        }
        MetadataCommand::CancelReassignments { partitions } => reassignments::cancel(image, partitions),
        MetadataCommand::ReassignmentDone { partition, replicas, since } => {
            reassignments::done(image, *partition, replicas, *since)
        }
        MetadataCommand::PartitionsReady { topic, partitions } => partitions::ready(image, *topic, partitions),
        MetadataCommand::DeleteTopic { topic, at } => delete_topic::delete(image, *topic, *at),
        MetadataCommand::ForgetTopic { topic, node, at } => delete_topic::forget(image, *topic, *node, *at),
        MetadataCommand::AllocateProducerIds { count } => allocate_producer_ids(image, *count),
        MetadataCommand::ChangeAccounts { changes, by } => access::change_accounts(image, changes, *by),
        MetadataCommand::SetUser { name, credentials } => access::set_user(image, name, credentials),
        MetadataCommand::ChangeAccessRules { add, remove } => access::change_rules(image, add, remove),
        MetadataCommand::ChangeQuota { entity, change } => access::change_quota(image, entity, *change),
        MetadataCommand::ChangeRouting { change, replicas, at } => {
            let change = HostChange::Routing { host: HostName::default(), change: change.clone() };
            routing::change(image, &[HostStep { change, replicas: replicas.clone() }], *at)
        }
        MetadataCommand::ChangeHosts { steps, at } => routing::change(image, steps, *at),
        MetadataCommand::RevokeCertificates { user, issued_before, at } => {
            access::revoke_certificates(image, user, *issued_before, *at)
        }
        MetadataCommand::AlterSettings { scope, changes } => settings::alter(image, scope, changes),
        MetadataCommand::ChangeBackup(change) => backup::change(image, cluster.id, change),
    }
}

fn allocate_producer_ids(image: &MetadataImage, count: i64) -> Result<Decision, MetadataError> {
    if !(1..=PRODUCER_ID_BLOCK).contains(&count) {
        return Err(MetadataError::ProducerIdCount { requested: count, max: PRODUCER_ID_BLOCK });
    }
    let first = image.next_producer_id();
    let next = first.0.checked_add(count).ok_or(MetadataError::ProducerIdsExhausted)?;
    Ok(Decision::change(
        Outcome::ProducerIds { first, count },
        Effect::NextProducerId(ProducerId(next)),
        MetadataChange::ProducerIdsAllocated,
    ))
}
