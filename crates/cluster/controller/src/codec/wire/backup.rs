//! Protobuf messages about the bucket, added in feature level 18. A restore point is named by its key.

use prost::{Message, Oneof};

use super::CreateTopic;

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Backup {
    #[prost(fixed64, optional, tag = "1")]
    pub(in crate::codec) claim: Option<u64>,
    #[prost(string, optional, tag = "2")]
    pub(in crate::codec) newest: Option<String>,
    #[prost(uint32, tag = "3")]
    pub(in crate::codec) stale_partitions: u32,
    #[prost(string, optional, tag = "4")]
    pub(in crate::codec) oldest: Option<String>,
    /// Ordered by topic.
    #[prost(message, repeated, tag = "5")]
    pub(in crate::codec) pins: Vec<Pin>,
    #[prost(string, optional, tag = "6")]
    pub(in crate::codec) restored_from: Option<String>,
    #[prost(int64, optional, tag = "7")]
    pub(in crate::codec) full_at_ms: Option<i64>,
    #[prost(uint64, optional, tag = "8")]
    pub(in crate::codec) borrows_since: Option<u64>,
    #[prost(message, optional, tag = "14")]
    pub(in crate::codec) stamp: Option<Stamp>,
    /// Added in feature level 22. Ordered by topic.
    #[prost(message, repeated, tag = "15")]
    pub(in crate::codec) erasures: Vec<Erasure>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Erasure {
    #[prost(bytes = "vec", tag = "1")]
    pub(in crate::codec) topic: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub(in crate::codec) version: u64,
    #[prost(uint64, tag = "3")]
    pub(in crate::codec) point: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Pin {
    #[prost(bytes = "vec", tag = "1")]
    pub(in crate::codec) topic: Vec<u8>,
    #[prost(message, required, tag = "2")]
    pub(in crate::codec) source: RestoredFrom,
    #[prost(uint64, tag = "3")]
    pub(in crate::codec) since: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct RestoredFrom {
    #[prost(string, tag = "1")]
    pub(in crate::codec) point: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(in crate::codec) topic: Vec<u8>,
    #[prost(uint32, tag = "3")]
    pub(in crate::codec) partitions: u32,
    #[prost(int64, optional, tag = "12")]
    pub(in crate::codec) with_cluster_at_ms: Option<i64>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct ChangeBackup {
    #[prost(oneof = "BackupKind", tags = "1, 2, 3, 4, 5, 14, 15")]
    pub(in crate::codec) kind: Option<BackupKind>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::codec) enum BackupKind {
    #[prost(message, tag = "1")]
    Claim(Claim),
    #[prost(message, tag = "2")]
    RecordPoint(RecordPoint),
    #[prost(message, tag = "3")]
    Expire(Expire),
    #[prost(message, tag = "4")]
    RestoreTopic(RestoreTopic),
    /// A whole snapshot.
    #[prost(bytes, tag = "5")]
    RestoreCluster(Vec<u8>),
    #[prost(message, tag = "14")]
    Stamp(Stamp),
    /// Id of the topic. Added in feature level 22.
    #[prost(bytes, tag = "15")]
    NoteErasure(Vec<u8>),
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Claim {
    #[prost(fixed64, tag = "1")]
    pub(in crate::codec) claim: u64,
    #[prost(fixed64, optional, tag = "2")]
    pub(in crate::codec) replaces: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct RecordPoint {
    #[prost(string, tag = "1")]
    pub(in crate::codec) point: String,
    #[prost(uint32, tag = "2")]
    pub(in crate::codec) stale_partitions: u32,
    #[prost(bool, tag = "3")]
    pub(in crate::codec) is_full: bool,
    #[prost(uint64, optional, tag = "4")]
    pub(in crate::codec) self_contained_at: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Expire {
    #[prost(string, tag = "1")]
    pub(in crate::codec) oldest: String,
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub(in crate::codec) unpinned: Vec<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct RestoreTopic {
    #[prost(message, required, tag = "1")]
    pub(in crate::codec) create: CreateTopic,
    #[prost(message, required, tag = "2")]
    pub(in crate::codec) source: RestoredFrom,
    /// Added in feature level 20.
    #[prost(uint32, repeated, tag = "3")]
    pub(in crate::codec) earlier_partition_counts: Vec<u32>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Stamp {
    #[prost(uint64, tag = "1")]
    pub(in crate::codec) number: u64,
    #[prost(uint64, tag = "2")]
    pub(in crate::codec) nonce: u64,
}
