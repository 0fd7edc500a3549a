//! Protobuf messages for virtual hosts. Added in feature level 19.

use prost::{Message, Oneof};

use super::{Binding, ChangeRouting, Exchange, Policy, Queue};

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct ChangeHosts {
    #[prost(int64, tag = "1")]
    pub(in crate::codec) at_ms: i64,
    #[prost(message, repeated, tag = "2")]
    pub(in crate::codec) steps: Vec<HostStep>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct HostStep {
    /// Name of the host or the global parameter.
    #[prost(string, tag = "1")]
    pub(in crate::codec) name: String,
    #[prost(oneof = "HostChange", tags = "2, 3, 4, 5, 6, 7")]
    pub(in crate::codec) change: Option<HostChange>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::codec) enum HostChange {
    #[prost(message, tag = "2")]
    Set(HostSettings),
    /// Id of the host.
    #[prost(uint64, tag = "3")]
    Delete(u64),
    #[prost(message, tag = "4")]
    Routing(Box<ChangeRouting>),
    #[prost(string, tag = "5")]
    SetGlobalParameter(String),
    #[prost(message, tag = "6")]
    DeleteGlobalParameter(()),
    /// Added in feature level 22.
    #[prost(message, tag = "7")]
    Update(Box<HostUpdate>),
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct HostUpdate {
    #[prost(message, optional, tag = "1")]
    pub(in crate::codec) before: Option<HostSettings>,
    #[prost(message, optional, tag = "2")]
    pub(in crate::codec) after: Option<HostSettings>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct HostSettings {
    #[prost(string, tag = "1")]
    pub(in crate::codec) description: String,
    #[prost(string, repeated, tag = "2")]
    pub(in crate::codec) tags: Vec<String>,
    #[prost(string, optional, tag = "3")]
    pub(in crate::codec) default_queue_type: Option<String>,
    #[prost(bool, tag = "4")]
    pub(in crate::codec) is_protected: bool,
    #[prost(uint64, optional, tag = "5")]
    pub(in crate::codec) queues_max: Option<u64>,
    #[prost(uint64, optional, tag = "6")]
    pub(in crate::codec) connections_max: Option<u64>,
}

/// A host in a snapshot.
#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Host {
    #[prost(string, tag = "1")]
    pub(in crate::codec) name: String,
    #[prost(uint64, tag = "2")]
    pub(in crate::codec) id: u64,
    /// Absent if nothing is set.
    #[prost(message, optional, tag = "3")]
    pub(in crate::codec) settings: Option<HostSettings>,
    #[prost(message, repeated, tag = "4")]
    pub(in crate::codec) exchanges: Vec<Exchange>,
    #[prost(message, repeated, tag = "5")]
    pub(in crate::codec) policies: Vec<Policy>,
    #[prost(message, repeated, tag = "6")]
    pub(in crate::codec) queues: Vec<Queue>,
    #[prost(message, repeated, tag = "7")]
    pub(in crate::codec) bindings: Vec<Binding>,
}
