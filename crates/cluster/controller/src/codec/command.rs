//! Encoding of commands in the metadata log.

mod membership;
mod reassignments;
mod topics;

use bytes::Bytes;
use highwater_access::AccessRule;
use highwater_routing::HostName;
use highwater_types::{NodeId, PartitionId, TimestampMs};
use prost::Message;

use super::access::{read_quota, read_rule, read_user, write_quota, write_rule, write_user};
use super::backup;
use super::move_reason::write_reason;
use super::nodes::{read_member, write_member};
use super::routing::{read_change, write_change};
use super::settings::{read_scope, write_scope};
use super::wire::{self, CommandKind};
use super::{FORMAT_VERSION_NEWEST, Reader, accounts, hosts, read_ids, write_ids};
use crate::command::MetadataCommand;
use crate::error::MetadataError;

const READER: Reader = Reader { what: "command" };

/// Encodes a command for replication.
pub fn encode_command(command: &MetadataCommand) -> Bytes {
    let version = command.feature_level().0;
    wire::Command { version, kind: Some(write_kind(command)) }.encode_to_vec().into()
}

/// Decodes a command encoded by [`encode_command`].
///
/// # Errors
/// Returns an error if the bytes are malformed or were written by a newer build.
pub fn decode_command(bytes: &[u8]) -> Result<MetadataCommand, MetadataError> {
    let encoded: wire::Command = READER.message(bytes)?;
    READER.version(encoded.version, FORMAT_VERSION_NEWEST)?;
    let command = read_kind(READER.present(encoded.kind, "kind that this build knows")?)?;
    let required = command.feature_level();
    if required.0 != encoded.version {
        let version = encoded.version;
        return Err(READER.malformed(format!("it needs level {required} but has version {version}")));
    }
    Ok(command)
}

fn write_kind(command: &MetadataCommand) -> CommandKind {
    match command {
        MetadataCommand::ClusterBorn { cluster, feature_level, at } => {
            membership::write_born(*cluster, *feature_level, *at)
        }
        MetadataCommand::ClusterRecovered { recovery, cluster } => {
            membership::write_recovered(recovery, *cluster)
        }
        MetadataCommand::RaiseFeatureLevel { level } => membership::write_raise(*level),
        MetadataCommand::RegisterNode { cluster, node } => membership::write_register(*cluster, node),
        MetadataCommand::SetNodeMode { node, mode, at } => membership::write_set_mode(*node, *mode, *at),
        MetadataCommand::RemoveNode { node, incarnation, counted_on, at } => {
            membership::write_remove((*node, *incarnation), counted_on, *at)
        }
        MetadataCommand::CreateTopic { topic, name, placement, overrides, internal, is_default_factor, at } => {
            topics::write_create(*topic, name, placement, overrides, *internal, *is_default_factor, *at)
        }
        MetadataCommand::AlterTopicConfigs { topic, changes } => topics::write_alter(*topic, changes),
        MetadataCommand::AddPartitions { topic, partitions_before, placement } => {
            topics::write_add_partitions(*topic, *partitions_before, placement)
        }
        MetadataCommand::PartitionsReady { topic, partitions } => topics::write_ready(*topic, partitions),
        MetadataCommand::ReassignPartitions { moves, replication_factors, at } => {
            CommandKind::ReassignPartitions(reassignments::write_reassign(moves, replication_factors, *at))
        }
        MetadataCommand::MoveReplicas { moves, replication_factors, reason, at } => {
            let moves = Some(reassignments::write_reassign(moves, replication_factors, *at));
            CommandKind::MoveReplicas(wire::MoveReplicas { moves, reason: write_reason(Some(*reason)) })
        }
        MetadataCommand::PinPartitions { topic, first, is_pinned } => {
            reassignments::write_pin(PartitionId { topic: *topic, index: *first }, *is_pinned)
        }
        MetadataCommand::SetNodeTrouble { node, incarnation, trouble } => {
            membership::write_trouble((*node, *incarnation), *trouble)
        }
        MetadataCommand::AllowReplacement { node, incarnation } => {
            CommandKind::AllowReplacement(write_member((*node, *incarnation)))
        }
        MetadataCommand::UndeleteTopic { topic, name } => topics::write_undelete(*topic, name),
        MetadataCommand::PurgeTopic { topic, deleted_at } => topics::write_purge(*topic, *deleted_at),
        MetadataCommand::CancelReassignments { partitions } => reassignments::write_cancel(partitions),
        MetadataCommand::ReassignmentDone { partition, replicas, since } => {
            reassignments::write_done(*partition, replicas, *since)
        }
        MetadataCommand::DeleteTopic { topic, at } => topics::write_delete(*topic, *at),
        MetadataCommand::ForgetTopic { topic, node, at } => topics::write_forget(*topic, *node, *at),
        MetadataCommand::AllocateProducerIds { count } => {
            CommandKind::AllocateProducerIds(wire::AllocateProducerIds { count: *count })
        }
        MetadataCommand::ChangeAccounts { changes, by } => {
            CommandKind::ChangeAccounts(accounts::write_command(changes, *by))
        }
        MetadataCommand::SetUser { name, credentials } => CommandKind::SetUser(write_user(name, credentials)),
        MetadataCommand::ChangeAccessRules { add, remove } => {
            let rules = |rules: &[AccessRule]| rules.iter().map(write_rule).collect();
            CommandKind::ChangeAccessRules(wire::ChangeAccessRules { add: rules(add), remove: rules(remove) })
        }
        MetadataCommand::ChangeQuota { entity, change } => {
            CommandKind::ChangeQuota(write_quota(entity, *change))
        }
        MetadataCommand::ChangeHosts { steps, at } => {
            CommandKind::ChangeHosts(hosts::write_command(steps, *at))
        }
        MetadataCommand::ChangeRouting { change, replicas, at } => {
            CommandKind::ChangeRouting(write_change(change, replicas, *at))
        }
        MetadataCommand::RevokeCertificates { user, issued_before, at } => {
            let (user, issued_before_ms, at_ms) = (user.clone(), issued_before.0, at.0);
            CommandKind::RevokeCertificates(wire::RevokeCertificates { user, issued_before_ms, at_ms })
        }
        MetadataCommand::ChangeBackup(change) => CommandKind::ChangeBackup(backup::write_change(change)),
        MetadataCommand::AlterSettings { scope, changes } => {
            let changes = changes.iter().cloned().map(topics::write_change).collect();
            CommandKind::AlterSettings(wire::AlterSettings { scope: Some(write_scope(scope)), changes })
        }
    }
}

fn read_kind(kind: CommandKind) -> Result<MetadataCommand, MetadataError> {
    match kind {
        CommandKind::ClusterBorn(born) => membership::read_born(&born),
        CommandKind::ClusterRecovered(recovered) => membership::read_recovered(recovered),
        CommandKind::RaiseFeatureLevel(level) => membership::read_raise(level),
        CommandKind::RaiseToLaterLevel(level) => membership::read_later_raise(level),
        CommandKind::RegisterNode(register) => membership::read_register(register),
        CommandKind::SetNodeMode(set) => membership::read_set_mode(&set),
        CommandKind::RemoveNode(remove) => membership::read_remove(&remove),
        CommandKind::CreateTopic(create) => topics::read_create(create),
        CommandKind::AlterTopicConfigs(alter) => topics::read_alter(alter),
        CommandKind::AddPartitions(add) => topics::read_add_partitions(&add),
        CommandKind::PartitionsReady(ready) => topics::read_ready(ready),
        CommandKind::ReassignPartitions(reassign) => reassignments::read_reassign(reassign, None),
        CommandKind::MoveReplicas(moves) => reassignments::read_move_replicas(moves),
        CommandKind::PinPartitions(pin) => reassignments::read_pin(pin),
        CommandKind::SetNodeTrouble(set) => membership::read_trouble(&set),
        CommandKind::AllowReplacement(member) => {
            let (node, incarnation) = read_member(&member);
            Ok(MetadataCommand::AllowReplacement { node, incarnation })
        }
        CommandKind::UndeleteTopic(undelete) => topics::read_undelete(undelete),
        CommandKind::PurgeTopic(purge) => topics::read_purge(&purge),
        CommandKind::CancelReassignments(cancel) => reassignments::read_cancel(cancel),
        CommandKind::ReassignmentDone(done) => reassignments::read_done(done),
        CommandKind::DeleteTopic(delete) => topics::read_delete(&delete),
        CommandKind::ForgetTopic(forget) => topics::read_forget(&forget),
        CommandKind::AllocateProducerIds(allocate) => {
            Ok(MetadataCommand::AllocateProducerIds { count: allocate.count })
        }
        CommandKind::ChangeAccounts(command) => accounts::read_command(READER, command),
        CommandKind::SetUser(user) => {
            let (name, credentials) = read_user(READER, user)?;
            Ok(MetadataCommand::SetUser { name, credentials })
        }
        CommandKind::ChangeAccessRules(wire::ChangeAccessRules { add, remove }) => {
            let read = |rules: Vec<wire::AccessRule>| {
                rules.into_iter().map(|rule| read_rule(READER, rule)).collect::<Result<_, _>>()
            };
            Ok(MetadataCommand::ChangeAccessRules { add: read(add)?, remove: read(remove)? })
        }
        CommandKind::ChangeQuota(quota) => {
            let (entity, change) = read_quota(quota);
            Ok(MetadataCommand::ChangeQuota { entity, change })
        }
        CommandKind::ChangeBackup(change) => {
            backup::read_change(READER, change).map(MetadataCommand::ChangeBackup)
        }
        CommandKind::ChangeRouting(command) => {
            let (replicas, at) = (read_ids(&command.replicas), TimestampMs(command.at_ms));
            let change = read_change(READER, &HostName::default(), command.change)?;
            Ok(MetadataCommand::ChangeRouting { change, replicas, at })
        }
        CommandKind::ChangeHosts(command) => hosts::read_command(READER, command),
        CommandKind::RevokeCertificates(wire::RevokeCertificates { user, issued_before_ms, at_ms }) => {
            let (issued_before, at) = (TimestampMs(issued_before_ms), TimestampMs(at_ms));
            Ok(MetadataCommand::RevokeCertificates { user, issued_before, at })
        }
        CommandKind::AlterSettings(wire::AlterSettings { scope, changes }) => {
            let changes = changes.into_iter().map(topics::read_change).collect();
            Ok(MetadataCommand::AlterSettings { scope: read_scope(READER, scope)?, changes })
        }
    }
}

/// Encodes the replicas of each partition, in partition order.
pub(super) fn write_placement(placement: &[Vec<NodeId>]) -> Vec<wire::Nodes> {
    placement.iter().map(|replicas| wire::Nodes { ids: write_ids(replicas) }).collect()
}

pub(super) fn read_placement(placement: &[wire::Nodes]) -> Vec<Vec<NodeId>> {
    placement.iter().map(|replicas| read_ids(&replicas.ids)).collect()
}
