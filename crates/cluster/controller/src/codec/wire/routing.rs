//! Protobuf messages for exchanges, queues, bindings and policies. Added in feature level 7.

use std::collections::BTreeMap;

use prost::{Enumeration, Message, Oneof};

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct ChangeRouting {
    #[prost(int64, tag = "1")]
    pub(in crate::codec) at_ms: i64,
    /// Replicas of a new queue's topic.
    #[prost(uint64, repeated, tag = "2")]
    pub(in crate::codec) replicas: Vec<u64>,
    #[prost(oneof = "RoutingChange", tags = "3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15")]
    pub(in crate::codec) change: Option<RoutingChange>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::codec) enum RoutingChange {
    #[prost(message, tag = "3")]
    DeclareExchange(Exchange),
    #[prost(message, tag = "4")]
    DeleteExchange(DeleteExchange),
    #[prost(message, tag = "5")]
    DeclareQueue(Box<Queue>),
    #[prost(message, tag = "6")]
    DeleteQueue(DeleteQueue),
    #[prost(message, tag = "7")]
    DeleteExclusiveQueues(Connections),
    #[prost(message, tag = "8")]
    Bind(Binding),
    #[prost(message, tag = "9")]
    Unbind(Binding),
    /// Added in feature level 8.
    #[prost(message, tag = "10")]
    AlterQueue(AlterQueue),
    /// Added in feature level 11.
    #[prost(message, tag = "11")]
    SetPolicy(Policy),
    /// Name of the policy. Added in feature level 11.
    #[prost(string, tag = "12")]
    DeletePolicy(String),
    /// Added in feature level 19.
    #[prost(string, tag = "13")]
    DeleteOperatorPolicy(String),
    /// Added in feature level 21.
    #[prost(message, tag = "14")]
    DeleteIfUnused(DeleteIfUnused),
    /// Added in feature level 22.
    #[prost(message, tag = "15")]
    NoteDelays(NoteDelays),
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct NoteDelays {
    #[prost(string, tag = "1")]
    pub(in crate::codec) name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(in crate::codec) topic: Vec<u8>,
    #[prost(int64, tag = "3")]
    pub(in crate::codec) until_ms: i64,
    #[prost(int64, tag = "4")]
    pub(in crate::codec) purged_at_ms: i64,
}

/// Settings for several queues. Added in feature level 11.
#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Policy {
    #[prost(string, tag = "1")]
    pub(in crate::codec) name: String,
    /// Names of the queues. A `*` at the end stands for any text.
    #[prost(string, tag = "2")]
    pub(in crate::codec) queues: String,
    #[prost(sint32, tag = "3")]
    pub(in crate::codec) priority: i32,
    #[prost(uint64, optional, tag = "4")]
    pub(in crate::codec) message_ttl_ms: Option<u64>,
    #[prost(uint64, optional, tag = "5")]
    pub(in crate::codec) messages_max: Option<u64>,
    #[prost(uint64, optional, tag = "6")]
    pub(in crate::codec) bytes_max: Option<u64>,
    #[prost(uint32, optional, tag = "7")]
    pub(in crate::codec) delivery_limit: Option<u32>,
    #[prost(enumeration = "Overflow", optional, tag = "8")]
    pub(in crate::codec) overflow: Option<i32>,
    #[prost(string, optional, tag = "9")]
    pub(in crate::codec) dead_letter_exchange: Option<String>,
    #[prost(string, optional, tag = "10")]
    pub(in crate::codec) dead_letter_routing_key: Option<String>,
    /// Added in feature level 19. If present, `queues` is a regular expression, and `definition` replaces fields 4 to 10.
    #[prost(string, optional, tag = "11")]
    pub(in crate::codec) apply_to: Option<String>,
    #[prost(btree_map = "string, message", tag = "12")]
    pub(in crate::codec) definition: BTreeMap<String, Argument>,
    #[prost(bool, tag = "13")]
    pub(in crate::codec) is_of_operator: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct AlterQueue {
    #[prost(message, optional, boxed, tag = "1")]
    pub(in crate::codec) before: Option<Box<Queue>>,
    #[prost(message, optional, boxed, tag = "2")]
    pub(in crate::codec) after: Option<Box<Queue>>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct DeleteExchange {
    #[prost(string, tag = "1")]
    pub(in crate::codec) name: String,
    #[prost(bool, tag = "2")]
    pub(in crate::codec) if_unused: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct DeleteQueue {
    #[prost(string, tag = "1")]
    pub(in crate::codec) name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(in crate::codec) topic: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct DeleteIfUnused {
    #[prost(string, tag = "1")]
    pub(in crate::codec) name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(in crate::codec) topic: Vec<u8>,
    #[prost(uint64, tag = "3")]
    pub(in crate::codec) epoch: u64,
    /// 1 announces the deletion, 2 cancels it, and 3 carries it out. From feature level 22 on, 4 announces it for an
    /// empty queue, and 5 carries it out for any queue.
    #[prost(uint32, tag = "4")]
    pub(in crate::codec) step: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Exchange {
    #[prost(string, tag = "1")]
    pub(in crate::codec) name: String,
    #[prost(enumeration = "ExchangeKind", tag = "2")]
    pub(in crate::codec) kind: i32,
    #[prost(bool, tag = "3")]
    pub(in crate::codec) is_durable: bool,
    #[prost(bool, tag = "4")]
    pub(in crate::codec) is_auto_delete: bool,
    #[prost(bool, tag = "5")]
    pub(in crate::codec) is_internal: bool,
    #[prost(string, optional, tag = "6")]
    pub(in crate::codec) alternate: Option<String>,
    /// Added in feature level 8.
    #[prost(bool, tag = "7")]
    pub(in crate::codec) is_delayed: bool,
    /// Added in feature level 19.
    #[prost(btree_map = "string, message", tag = "8")]
    pub(in crate::codec) arguments: BTreeMap<String, Argument>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub(in crate::codec) enum ExchangeKind {
    Unspecified = 0,
    Direct = 1,
    Fanout = 2,
    Topic = 3,
    Headers = 4,
    /// Added in feature level 19.
    ConsistentHash = 5,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Queue {
    #[prost(string, tag = "1")]
    pub(in crate::codec) name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(in crate::codec) topic: Vec<u8>,
    /// Whether the topic was created for the queue. Used only in snapshots. For a new queue, the value is
    /// determined when the command is applied.
    #[prost(bool, tag = "3")]
    pub(in crate::codec) owns_topic: bool,
    #[prost(bool, tag = "4")]
    pub(in crate::codec) is_durable: bool,
    #[prost(bool, tag = "5")]
    pub(in crate::codec) is_auto_delete: bool,
    /// The only connection that may use the queue. Absent if the queue is not exclusive.
    #[prost(message, optional, tag = "6")]
    pub(in crate::codec) exclusive_to: Option<Connections>,
    #[prost(uint64, optional, tag = "7")]
    pub(in crate::codec) message_ttl_ms: Option<u64>,
    #[prost(uint64, optional, tag = "8")]
    pub(in crate::codec) expires_ms: Option<u64>,
    #[prost(uint64, optional, tag = "9")]
    pub(in crate::codec) messages_max: Option<u64>,
    #[prost(uint64, optional, tag = "10")]
    pub(in crate::codec) bytes_max: Option<u64>,
    #[prost(enumeration = "Overflow", tag = "11")]
    pub(in crate::codec) overflow: i32,
    #[prost(string, optional, tag = "12")]
    pub(in crate::codec) dead_letter_exchange: Option<String>,
    #[prost(string, optional, tag = "13")]
    pub(in crate::codec) dead_letter_routing_key: Option<String>,
    #[prost(uint32, optional, tag = "14")]
    pub(in crate::codec) priority_max: Option<u32>,
    #[prost(uint32, optional, tag = "15")]
    pub(in crate::codec) delivery_limit: Option<u32>,
    #[prost(bool, tag = "16")]
    pub(in crate::codec) has_single_active_consumer: bool,
    /// Added in feature level 8. The arguments with which the queue was declared, if its settings were changed since
    /// then. Contains only fields 7 to 16 and 20 to 26.
    #[prost(message, optional, boxed, tag = "17")]
    pub(in crate::codec) declared: Option<Box<Queue>>,
    /// Added in feature level 19, like the fields up to 26.
    #[prost(btree_map = "string, message", tag = "18")]
    pub(in crate::codec) arguments: BTreeMap<String, Argument>,
    #[prost(bool, tag = "19")]
    pub(in crate::codec) never_adopts: bool,
    /// Absent for a classic queue.
    #[prost(string, optional, tag = "20")]
    pub(in crate::codec) queue_type: Option<String>,
    #[prost(uint64, optional, tag = "21")]
    pub(in crate::codec) max_age_ms: Option<u64>,
    #[prost(uint64, optional, tag = "22")]
    pub(in crate::codec) segment_bytes: Option<u64>,
    #[prost(uint64, optional, tag = "23")]
    pub(in crate::codec) consumer_timeout_ms: Option<u64>,
    #[prost(string, optional, tag = "24")]
    pub(in crate::codec) order_by: Option<String>,
    #[prost(string, optional, tag = "25")]
    pub(in crate::codec) source_topic: Option<String>,
    #[prost(uint32, tag = "26")]
    pub(in crate::codec) source_partition: u32,
    /// Added in feature level 20.
    #[prost(message, repeated, tag = "27")]
    pub(in crate::codec) earlier_ttls: Vec<EarlierTtl>,
    /// Added in feature level 21.
    #[prost(uint64, tag = "28")]
    pub(in crate::codec) deletion_epoch: u64,
    /// Added in feature level 22, like the fields up to 31.
    #[prost(bool, tag = "29")]
    pub(in crate::codec) is_deleted_if_empty: bool,
    #[prost(int64, tag = "30")]
    pub(in crate::codec) delayed_until_ms: i64,
    #[prost(int64, tag = "31")]
    pub(in crate::codec) purged_at_ms: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct EarlierTtl {
    #[prost(int64, tag = "1")]
    pub(in crate::codec) until_ms: i64,
    #[prost(uint64, optional, tag = "2")]
    pub(in crate::codec) ttl_ms: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub(in crate::codec) enum Overflow {
    DropHead = 0,
    RejectPublish = 1,
    RejectPublishDeadLetter = 2,
}

/// A client's connection, or all connections of a node's process.
#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Connections {
    #[prost(uint64, tag = "1")]
    pub(in crate::codec) node: u64,
    #[prost(fixed64, tag = "2")]
    pub(in crate::codec) incarnation: u64,
    #[prost(uint64, tag = "3")]
    pub(in crate::codec) epoch: u64,
    /// Number of the client's connection. Absent for all connections of the process.
    #[prost(uint64, optional, tag = "4")]
    pub(in crate::codec) number: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Binding {
    #[prost(string, tag = "1")]
    pub(in crate::codec) exchange: String,
    #[prost(string, tag = "2")]
    pub(in crate::codec) routing_key: String,
    #[prost(string, tag = "3")]
    pub(in crate::codec) destination: String,
    /// Whether `destination` is an exchange instead of a queue.
    #[prost(bool, tag = "4")]
    pub(in crate::codec) is_to_exchange: bool,
    #[prost(btree_map = "string, message", tag = "5")]
    pub(in crate::codec) arguments: BTreeMap<String, Argument>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Argument {
    /// Absent for an argument without a value.
    #[prost(oneof = "ArgumentValue", tags = "1, 2, 3, 4, 5, 6")]
    pub(in crate::codec) value: Option<ArgumentValue>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::codec) enum ArgumentValue {
    #[prost(bool, tag = "1")]
    Boolean(bool),
    #[prost(sint64, tag = "2")]
    Integer(i64),
    /// Bits of a double-precision floating-point number.
    #[prost(fixed64, tag = "3")]
    Float(u64),
    #[prost(bytes, tag = "4")]
    Bytes(Vec<u8>),
    /// Seconds since the Unix epoch.
    #[prost(uint64, tag = "5")]
    Timestamp(u64),
    /// A value in AMQP 0-9-1 encoding, including its type.
    #[prost(bytes, tag = "6")]
    Encoded(Vec<u8>),
}
