//! Protobuf messages for commands.

use std::collections::BTreeMap;

use prost::{Message, Oneof};

use super::{
    AlterSettings, ChangeAccessRules, ChangeAccounts, ChangeBackup, ChangeHosts, ChangeRouting, Cluster,
    Member, Mode, MoveReason, Node, Quota, Recovery, RevokeCertificates, Trouble, User,
};

/// A command in the metadata log.
#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Command {
    #[prost(uint32, tag = "1")]
    pub(in crate::codec) version: u32,
    #[prost(
        oneof = "CommandKind",
        tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33"
    )]
    pub(in crate::codec) kind: Option<CommandKind>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::codec) enum CommandKind {
    #[prost(message, tag = "2")]
    ClusterBorn(Cluster),
    #[prost(message, tag = "3")]
    RegisterNode(RegisterNode),
    #[prost(message, tag = "4")]
    CreateTopic(CreateTopic),
    #[prost(message, tag = "5")]
    AlterTopicConfigs(AlterTopicConfigs),
    #[prost(message, tag = "6")]
    AddPartitions(AddPartitions),
    #[prost(message, tag = "7")]
    PartitionsReady(PartitionsReady),
    #[prost(message, tag = "8")]
    DeleteTopic(DeleteTopic),
    #[prost(message, tag = "9")]
    ForgetTopic(ForgetTopic),
    #[prost(message, tag = "10")]
    AllocateProducerIds(AllocateProducerIds),
    /// New level, at most [`FeatureLevel::UNCHECKED_MAX`](crate::FeatureLevel::UNCHECKED_MAX).
    #[prost(uint32, tag = "11")]
    RaiseFeatureLevel(u32),
    #[prost(message, tag = "12")]
    SetNodeMode(SetNodeMode),
    #[prost(message, tag = "13")]
    RemoveNode(RemoveNode),
    #[prost(message, tag = "14")]
    ReassignPartitions(ReassignPartitions),
    #[prost(message, tag = "15")]
    CancelReassignments(CancelReassignments),
    #[prost(message, tag = "16")]
    ReassignmentDone(ReassignmentDone),
    #[prost(message, tag = "17")]
    ClusterRecovered(ClusterRecovered),
    /// New level, above [`FeatureLevel::UNCHECKED_MAX`](crate::FeatureLevel::UNCHECKED_MAX). Proposed only by
    /// leaders that support the level.
    #[prost(uint32, tag = "18")]
    RaiseToLaterLevel(u32),
    #[prost(message, tag = "19")]
    SetUser(User),
    #[prost(message, tag = "20")]
    ChangeAccessRules(ChangeAccessRules),
    #[prost(message, tag = "21")]
    ChangeQuota(Quota),
    #[prost(message, tag = "22")]
    ChangeRouting(Box<ChangeRouting>),
    #[prost(message, tag = "23")]
    RevokeCertificates(RevokeCertificates),
    #[prost(message, tag = "24")]
    AlterSettings(AlterSettings),
    #[prost(message, tag = "25")]
    MoveReplicas(MoveReplicas),
    #[prost(message, tag = "26")]
    PinPartitions(PinPartitions),
    #[prost(message, tag = "27")]
    SetNodeTrouble(SetNodeTrouble),
    #[prost(message, tag = "28")]
    AllowReplacement(Member),
    #[prost(message, tag = "29")]
    UndeleteTopic(UndeleteTopic),
    #[prost(message, tag = "30")]
    PurgeTopic(PurgeTopic),
    #[prost(message, tag = "31")]
    ChangeBackup(ChangeBackup),
    #[prost(message, tag = "32")]
    ChangeHosts(ChangeHosts),
    #[prost(message, tag = "33")]
    ChangeAccounts(ChangeAccounts),
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct ClusterRecovered {
    #[prost(message, optional, tag = "1")]
    pub(in crate::codec) recovery: Option<Recovery>,
    #[prost(bytes = "vec", tag = "2")]
    pub(in crate::codec) cluster: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct RegisterNode {
    #[prost(bytes = "vec", tag = "1")]
    pub(in crate::codec) cluster: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    pub(in crate::codec) node: Option<Node>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct SetNodeMode {
    #[prost(uint64, tag = "1")]
    pub(in crate::codec) node: u64,
    #[prost(enumeration = "Mode", tag = "2")]
    pub(in crate::codec) mode: i32,
    #[prost(int64, tag = "3")]
    pub(in crate::codec) at_ms: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct RemoveNode {
    #[prost(message, optional, tag = "1")]
    pub(in crate::codec) member: Option<Member>,
    #[prost(int64, tag = "2")]
    pub(in crate::codec) at_ms: i64,
    #[prost(message, repeated, tag = "3")]
    pub(in crate::codec) counted_on: Vec<Member>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Nodes {
    #[prost(uint64, repeated, tag = "1")]
    pub(in crate::codec) ids: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct CreateTopic {
    #[prost(bytes = "vec", tag = "1")]
    pub(in crate::codec) topic: Vec<u8>,
    #[prost(string, tag = "2")]
    pub(in crate::codec) name: String,
    #[prost(message, repeated, tag = "3")]
    pub(in crate::codec) placement: Vec<Nodes>,
    #[prost(btree_map = "string, string", tag = "4")]
    pub(in crate::codec) overrides: BTreeMap<String, String>,
    #[prost(bool, tag = "5")]
    pub(in crate::codec) internal: bool,
    #[prost(int64, tag = "6")]
    pub(in crate::codec) at_ms: i64,
    /// Added in feature level 22.
    #[prost(bool, tag = "7")]
    pub(in crate::codec) is_default_factor: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct AlterTopicConfigs {
    #[prost(bytes = "vec", tag = "1")]
    pub(in crate::codec) topic: Vec<u8>,
    #[prost(message, repeated, tag = "2")]
    pub(in crate::codec) changes: Vec<ConfigChange>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct ConfigChange {
    #[prost(string, tag = "1")]
    pub(in crate::codec) name: String,
    /// Absent if the setting is reset to its default.
    #[prost(string, optional, tag = "2")]
    pub(in crate::codec) value: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct AddPartitions {
    #[prost(bytes = "vec", tag = "1")]
    pub(in crate::codec) topic: Vec<u8>,
    #[prost(uint32, tag = "2")]
    pub(in crate::codec) partitions_before: u32,
    #[prost(message, repeated, tag = "3")]
    pub(in crate::codec) placement: Vec<Nodes>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct PartitionsReady {
    #[prost(bytes = "vec", tag = "1")]
    pub(in crate::codec) topic: Vec<u8>,
    #[prost(uint32, repeated, tag = "2")]
    pub(in crate::codec) partitions: Vec<u32>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct DeleteTopic {
    #[prost(bytes = "vec", tag = "1")]
    pub(in crate::codec) topic: Vec<u8>,
    #[prost(int64, tag = "2")]
    pub(in crate::codec) at_ms: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct ForgetTopic {
    #[prost(bytes = "vec", tag = "1")]
    pub(in crate::codec) topic: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub(in crate::codec) node: u64,
    #[prost(int64, tag = "3")]
    pub(in crate::codec) at_ms: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct AllocateProducerIds {
    #[prost(int64, tag = "1")]
    pub(in crate::codec) count: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct PartitionRef {
    #[prost(bytes = "vec", tag = "1")]
    pub(in crate::codec) topic: Vec<u8>,
    #[prost(uint32, tag = "2")]
    pub(in crate::codec) index: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct ReassignPartitions {
    #[prost(message, repeated, tag = "1")]
    pub(in crate::codec) moves: Vec<PartitionMove>,
    /// Ordered by topic, without duplicates.
    #[prost(message, repeated, tag = "2")]
    pub(in crate::codec) replication_factors: Vec<ReplicationFactor>,
    #[prost(int64, tag = "3")]
    pub(in crate::codec) at_ms: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct PartitionMove {
    #[prost(message, optional, tag = "1")]
    pub(in crate::codec) partition: Option<PartitionRef>,
    #[prost(uint64, repeated, tag = "2")]
    pub(in crate::codec) replicas: Vec<u64>,
    #[prost(uint64, repeated, tag = "3")]
    pub(in crate::codec) replicas_before: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct ReplicationFactor {
    #[prost(bytes = "vec", tag = "1")]
    pub(in crate::codec) topic: Vec<u8>,
    #[prost(uint32, tag = "2")]
    pub(in crate::codec) replicas: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct CancelReassignments {
    #[prost(message, repeated, tag = "1")]
    pub(in crate::codec) partitions: Vec<PartitionRef>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct ReassignmentDone {
    #[prost(message, optional, tag = "1")]
    pub(in crate::codec) partition: Option<PartitionRef>,
    #[prost(uint64, repeated, tag = "2")]
    pub(in crate::codec) replicas: Vec<u64>,
    /// Metadata version in which the reassignment started.
    #[prost(uint64, tag = "3")]
    pub(in crate::codec) since: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct MoveReplicas {
    #[prost(message, optional, tag = "1")]
    pub(in crate::codec) moves: Option<ReassignPartitions>,
    #[prost(enumeration = "MoveReason", tag = "2")]
    pub(in crate::codec) reason: i32,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct PinPartitions {
    #[prost(message, optional, tag = "1")]
    pub(in crate::codec) first: Option<PartitionRef>,
    #[prost(bool, tag = "2")]
    pub(in crate::codec) is_pinned: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct SetNodeTrouble {
    #[prost(message, optional, tag = "1")]
    pub(in crate::codec) member: Option<Member>,
    #[prost(enumeration = "Trouble", tag = "2")]
    pub(in crate::codec) trouble: i32,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct UndeleteTopic {
    #[prost(bytes = "vec", tag = "1")]
    pub(in crate::codec) topic: Vec<u8>,
    #[prost(string, tag = "2")]
    pub(in crate::codec) name: String,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct PurgeTopic {
    #[prost(bytes = "vec", tag = "1")]
    pub(in crate::codec) topic: Vec<u8>,
    #[prost(int64, tag = "2")]
    pub(in crate::codec) deleted_at_ms: i64,
}
