//! Protobuf messages for users, access rules, quotas and revoked certificates. Added in feature level 6.

use prost::Message;

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct User {
    #[prost(string, tag = "1")]
    pub(in crate::codec) name: String,
    /// Ordered by mechanism, without duplicates.
    #[prost(message, repeated, tag = "2")]
    pub(in crate::codec) credentials: Vec<Credential>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Credential {
    #[prost(int32, tag = "1")]
    pub(in crate::codec) mechanism: i32,
    #[prost(bytes = "vec", tag = "2")]
    pub(in crate::codec) salt: Vec<u8>,
    #[prost(uint32, tag = "3")]
    pub(in crate::codec) iterations: u32,
    #[prost(bytes = "vec", tag = "4")]
    pub(in crate::codec) stored_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    pub(in crate::codec) server_key: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct AccessRule {
    /// Absent if the rule applies to all users.
    #[prost(string, optional, tag = "1")]
    pub(in crate::codec) user: Option<String>,
    /// Absent if the rule applies to all client addresses.
    #[prost(string, optional, tag = "2")]
    pub(in crate::codec) host: Option<String>,
    #[prost(int32, tag = "3")]
    pub(in crate::codec) operation: i32,
    #[prost(bool, tag = "4")]
    pub(in crate::codec) denies: bool,
    #[prost(int32, tag = "5")]
    pub(in crate::codec) kind: i32,
    /// Absent if the rule applies to all resource names.
    #[prost(string, optional, tag = "6")]
    pub(in crate::codec) name: Option<String>,
    /// Whether `name` is a prefix instead of a complete name.
    #[prost(bool, tag = "7")]
    pub(in crate::codec) prefix: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct ChangeAccessRules {
    #[prost(message, repeated, tag = "1")]
    pub(in crate::codec) add: Vec<AccessRule>,
    #[prost(message, repeated, tag = "2")]
    pub(in crate::codec) remove: Vec<AccessRule>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Quota {
    /// Whether `name` is a client id instead of a user.
    #[prost(bool, tag = "1")]
    pub(in crate::codec) is_for_client_id: bool,
    /// Absent for the default quota.
    #[prost(string, optional, tag = "2")]
    pub(in crate::codec) name: Option<String>,
    /// Limit in bytes per second, like `consume`.
    #[prost(uint64, optional, tag = "3")]
    pub(in crate::codec) produce: Option<u64>,
    #[prost(uint64, optional, tag = "4")]
    pub(in crate::codec) consume: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct RevokeCertificates {
    #[prost(string, tag = "1")]
    pub(in crate::codec) user: String,
    #[prost(int64, tag = "2")]
    pub(in crate::codec) issued_before_ms: i64,
    /// Only in commands.
    #[prost(int64, tag = "3")]
    pub(in crate::codec) at_ms: i64,
}
