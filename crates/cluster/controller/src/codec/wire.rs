//! Protobuf messages shared by commands and snapshots. Field numbers and enum values never change and are
//! never reused. Decoding fails if a message has an unknown version.

mod access;
mod accounts;
mod backup;
mod command;
mod hosts;
mod response;
mod routing;
mod settings;
mod snapshot;

use std::collections::BTreeMap;

use prost::{Enumeration, Message};

pub(super) use self::access::*;
pub(super) use self::accounts::*;
pub(super) use self::backup::{
    Backup, BackupKind, ChangeBackup, Claim, Erasure, Expire, Pin, RecordPoint, RestoreTopic, RestoredFrom,
    Stamp,
};
pub(super) use self::command::*;
pub(super) use self::hosts::*;
pub(super) use self::response::*;
pub(super) use self::routing::*;
pub(super) use self::settings::*;
pub(super) use self::snapshot::*;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Cluster {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) id: Vec<u8>,
    #[prost(uint32, tag = "2")]
    pub(super) feature_level: u32,
    #[prost(int64, tag = "3")]
    pub(super) born_at_ms: i64,
    /// Set only in snapshots. The command that creates a cluster uses the same message but leaves this field
    /// empty, because a new cluster has no recoveries.
    #[prost(message, repeated, tag = "4")]
    pub(super) recoveries: Vec<Recovery>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Recovery {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) was: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub(super) node: u64,
    #[prost(int64, tag = "3")]
    pub(super) at_ms: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Node {
    #[prost(uint64, tag = "1")]
    pub(super) id: u64,
    #[prost(fixed64, tag = "2")]
    pub(super) incarnation: u64,
    #[prost(btree_map = "string, string", tag = "3")]
    pub(super) addresses: BTreeMap<String, String>,
    #[prost(string, optional, tag = "4")]
    pub(super) rack: Option<String>,
    #[prost(uint32, tag = "5")]
    pub(super) feature_level_newest: u32,
    #[prost(int64, tag = "6")]
    pub(super) registered_at_ms: i64,
    /// Added in feature level 2. Set only in snapshots. The command that registers a node does not contain a
    /// mode.
    #[prost(message, optional, tag = "7")]
    pub(super) wanted: Option<WantedMode>,
    /// Added in feature level 14. Set only in snapshots, like `may_be_replaced`.
    #[prost(enumeration = "Trouble", tag = "8")]
    pub(super) trouble: i32,
    #[prost(bool, tag = "9")]
    pub(super) may_be_replaced: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct WantedMode {
    #[prost(enumeration = "Mode", tag = "1")]
    pub(super) mode: i32,
    #[prost(int64, tag = "2")]
    pub(super) since_ms: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub(super) enum Mode {
    Unspecified = 0,
    Serving = 1,
    Maintenance = 2,
    Draining = 3,
}

/// A node and the incarnation of its data directory.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Member {
    #[prost(uint64, tag = "1")]
    pub(super) node: u64,
    #[prost(fixed64, tag = "2")]
    pub(super) incarnation: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub(super) enum Trouble {
    None = 0,
    Dead = 1,
    DiskNearlyFull = 2,
    DiskFull = 3,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub(super) enum MoveReason {
    Operator = 0,
    Drain = 1,
    DeadNode = 2,
    InternalTopic = 3,
    FullDisk = 4,
    Racks = 5,
    ReplicaCount = 6,
    LeaderCount = 7,
}
