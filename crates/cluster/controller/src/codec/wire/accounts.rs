//! Protobuf messages for RabbitMQ's accounts. Added in feature level 19.

use prost::{Message, Oneof};

use super::Credential;

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct ChangeAccounts {
    #[prost(message, repeated, tag = "1")]
    pub(in crate::codec) changes: Vec<AccountChange>,
    #[prost(bool, tag = "2")]
    pub(in crate::codec) has_cluster_authority: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct AccountChange {
    #[prost(string, tag = "1")]
    pub(in crate::codec) user: String,
    #[prost(oneof = "AccountEdit", tags = "2, 3, 4, 5")]
    pub(in crate::codec) edit: Option<AccountEdit>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::codec) enum AccountEdit {
    #[prost(message, tag = "2")]
    Put(PutAccount),
    #[prost(message, tag = "3")]
    Delete(()),
    #[prost(message, tag = "4")]
    Limits(AccountLimits),
    #[prost(message, tag = "5")]
    Permissions(Permissions),
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct PutAccount {
    #[prost(string, repeated, tag = "1")]
    pub(in crate::codec) tags: Vec<String>,
    /// In Base64. Absent to keep the password, and empty to remove it.
    #[prost(string, optional, tag = "2")]
    pub(in crate::codec) hash: Option<String>,
    #[prost(string, tag = "3")]
    pub(in crate::codec) algorithm: String,
    #[prost(message, repeated, tag = "4")]
    pub(in crate::codec) scram: Vec<Credential>,
    /// Added in feature level 20.
    #[prost(bool, tag = "5")]
    pub(in crate::codec) is_named_admin: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct AccountLimits {
    #[prost(uint32, optional, tag = "1")]
    pub(in crate::codec) connections_max: Option<u32>,
    #[prost(uint32, optional, tag = "2")]
    pub(in crate::codec) channels_max: Option<u32>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Permissions {
    #[prost(string, tag = "1")]
    pub(in crate::codec) host: String,
    /// Present for topic permissions.
    #[prost(string, optional, tag = "2")]
    pub(in crate::codec) exchange: Option<String>,
    /// Configure, write and read; for topic permissions, write and read. Empty to remove the permissions.
    #[prost(string, repeated, tag = "3")]
    pub(in crate::codec) patterns: Vec<String>,
}
