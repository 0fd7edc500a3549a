//! Protobuf messages for snapshots.

use std::collections::BTreeMap;

use prost::{Enumeration, Message};

use super::{
    AccessRule, AccountChange, Backup, Binding, Cluster, Exchange, Host, Member, MoveReason, Node, Policy,
    Queue, Quota, RestoredFrom, RevokeCertificates, Settings, User,
};

/// Body of a snapshot.
#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Snapshot {
    #[prost(uint64, tag = "1")]
    pub(in crate::codec) metadata_version: u64,
    #[prost(message, optional, tag = "2")]
    pub(in crate::codec) cluster: Option<Cluster>,
    /// Ordered by id, without duplicates, like `topics` and `deleted_topics`.
    #[prost(message, repeated, tag = "3")]
    pub(in crate::codec) nodes: Vec<Node>,
    #[prost(message, repeated, tag = "4")]
    pub(in crate::codec) topics: Vec<Topic>,
    #[prost(message, repeated, tag = "5")]
    pub(in crate::codec) deleted_topics: Vec<DeletedTopic>,
    #[prost(int64, tag = "6")]
    pub(in crate::codec) next_producer_id: i64,
    /// Added in feature level 2. Ordered by time of retirement.
    #[prost(message, repeated, tag = "7")]
    pub(in crate::codec) retired: Vec<Retired>,
    /// Added in feature level 6. Ordered by name.
    #[prost(message, repeated, tag = "8")]
    pub(in crate::codec) users: Vec<User>,
    /// Added in feature level 6. Ordered by user.
    #[prost(message, repeated, tag = "9")]
    pub(in crate::codec) access_rules: Vec<AccessRule>,
    /// Added in feature level 6. Ordered by entity.
    #[prost(message, repeated, tag = "10")]
    pub(in crate::codec) quotas: Vec<Quota>,
    /// Added in feature level 7. Ordered by name. Predeclared exchanges are omitted.
    #[prost(message, repeated, tag = "11")]
    pub(in crate::codec) exchanges: Vec<Exchange>,
    /// Added in feature level 7. Ordered by name.
    #[prost(message, repeated, tag = "12")]
    pub(in crate::codec) queues: Vec<Queue>,
    /// Added in feature level 7. Ordered by destination.
    #[prost(message, repeated, tag = "13")]
    pub(in crate::codec) bindings: Vec<Binding>,
    /// Added in feature level 6. Ordered by user.
    #[prost(message, repeated, tag = "14")]
    pub(in crate::codec) revocations: Vec<RevokeCertificates>,
    /// Added in feature level 10. Ordered by scope.
    #[prost(message, repeated, tag = "15")]
    pub(in crate::codec) settings: Vec<Settings>,
    /// Added in feature level 11. Ordered by name.
    #[prost(message, repeated, tag = "16")]
    pub(in crate::codec) policies: Vec<Policy>,
    /// Added in feature level 18.
    #[prost(message, optional, tag = "17")]
    pub(in crate::codec) backup: Option<Backup>,
    /// Added in feature level 19. Ordered by id. The contents of `/` are in the older fields, so it is listed only if it
    /// has settings.
    #[prost(message, repeated, tag = "18")]
    pub(in crate::codec) hosts: Vec<Host>,
    /// Added in feature level 19.
    #[prost(uint64, tag = "19")]
    pub(in crate::codec) newest_host_id: u64,
    /// Added in feature level 19.
    #[prost(btree_map = "string, string", tag = "20")]
    pub(in crate::codec) global_parameters: BTreeMap<String, String>,
    /// Added in feature level 19. Ordered by user.
    #[prost(message, repeated, tag = "21")]
    pub(in crate::codec) accounts: Vec<AccountChange>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Retired {
    #[prost(message, optional, tag = "1")]
    pub(in crate::codec) member: Option<Member>,
    #[prost(int64, tag = "2")]
    pub(in crate::codec) at_ms: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Topic {
    #[prost(bytes = "vec", tag = "1")]
    pub(in crate::codec) id: Vec<u8>,
    #[prost(string, tag = "2")]
    pub(in crate::codec) name: String,
    #[prost(btree_map = "string, string", tag = "3")]
    pub(in crate::codec) overrides: BTreeMap<String, String>,
    #[prost(message, repeated, tag = "4")]
    pub(in crate::codec) partitions: Vec<Partition>,
    #[prost(int64, tag = "5")]
    pub(in crate::codec) created_at_ms: i64,
    /// Added in feature level 18.
    #[prost(message, optional, tag = "6")]
    pub(in crate::codec) restored_from: Option<RestoredFrom>,
    /// Added in feature level 20.
    #[prost(uint32, repeated, tag = "7")]
    pub(in crate::codec) earlier_partition_counts: Vec<u32>,
    /// Added in feature level 22.
    #[prost(bool, tag = "8")]
    pub(in crate::codec) awaits_nodes: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Partition {
    #[prost(uint64, repeated, tag = "1")]
    pub(in crate::codec) replicas: Vec<u64>,
    #[prost(enumeration = "Phase", tag = "2")]
    pub(in crate::codec) phase: i32,
    /// Added in feature level 2. Initial members. Below level 19, set only in phase `Creating`. Below level 20,
    /// never set during a reassignment.
    #[prost(message, repeated, tag = "3")]
    pub(in crate::codec) initial: Vec<Member>,
    /// Added in feature level 2.
    #[prost(message, optional, tag = "4")]
    pub(in crate::codec) reassignment: Option<Reassignment>,
    /// Added in feature level 14.
    #[prost(bool, tag = "5")]
    pub(in crate::codec) is_pinned: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Reassignment {
    #[prost(uint64, repeated, tag = "1")]
    pub(in crate::codec) before: Vec<u64>,
    /// Sorted, without duplicates.
    #[prost(uint64, repeated, tag = "2")]
    pub(in crate::codec) leaving: Vec<u64>,
    #[prost(uint64, tag = "3")]
    pub(in crate::codec) since: u64,
    #[prost(int64, tag = "4")]
    pub(in crate::codec) started_at_ms: i64,
    /// Added in feature level 14.
    #[prost(enumeration = "MoveReason", tag = "5")]
    pub(in crate::codec) reason: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub(in crate::codec) enum Phase {
    Unspecified = 0,
    Creating = 1,
    Ready = 2,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct DeletedTopic {
    #[prost(bytes = "vec", tag = "1")]
    pub(in crate::codec) topic: Vec<u8>,
    #[prost(string, tag = "2")]
    pub(in crate::codec) name: String,
    #[prost(uint32, tag = "3")]
    pub(in crate::codec) partition_count: u32,
    #[prost(int64, tag = "4")]
    pub(in crate::codec) deleted_at_ms: i64,
    #[prost(int64, tag = "5")]
    pub(in crate::codec) data_kept_until_ms: i64,
    #[prost(uint64, repeated, tag = "6")]
    pub(in crate::codec) holders: Vec<u64>,
    /// Added in feature level 14.
    #[prost(message, optional, tag = "7")]
    pub(in crate::codec) restorable: Option<Topic>,
    /// Added in feature level 22. The host of the topic's queue, with only this queue and its bindings.
    #[prost(message, optional, tag = "8")]
    pub(in crate::codec) queue: Option<super::Host>,
}
