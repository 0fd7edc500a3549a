//! The protobuf messages of format 1. Their tags never change.

use prost::{Message, Oneof};

#[derive(Clone, PartialEq, Message)]
pub(super) struct Entry {
    #[prost(uint64, tag = "1")]
    pub(super) decided_on: u64,
    #[prost(uint64, tag = "2")]
    pub(super) nonce: u64,
    #[prost(message, repeated, tag = "3")]
    pub(super) changes: Vec<Change>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Change {
    #[prost(oneof = "Kind", tags = "1, 2, 3, 4, 5")]
    pub(super) kind: Option<Kind>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(super) enum Kind {
    #[prost(message, tag = "1")]
    AddSchema(AddSchema),
    #[prost(message, tag = "2")]
    PutVersion(PutVersion),
    #[prost(message, tag = "3")]
    DeleteVersions(DeleteVersions),
    #[prost(message, tag = "4")]
    SetSettings(SetSettings),
    #[prost(message, tag = "5")]
    SkipIds(SkipIds),
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct AddSchema {
    #[prost(uint32, tag = "1")]
    pub(super) id: u32,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) guid: Vec<u8>,
    #[prost(string, tag = "3")]
    pub(super) format: String,
    #[prost(string, tag = "4")]
    pub(super) text: String,
    #[prost(message, repeated, tag = "5")]
    pub(super) references: Vec<Reference>,
    #[prost(string, optional, tag = "6")]
    pub(super) metadata: Option<String>,
    #[prost(string, optional, tag = "7")]
    pub(super) rule_set: Option<String>,
    #[prost(bytes = "vec", tag = "8")]
    pub(super) canonical: Vec<u8>,
    #[prost(bytes = "vec", tag = "9")]
    pub(super) normalized: Vec<u8>,
    #[prost(bytes = "vec", tag = "10")]
    pub(super) meaning: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Reference {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) subject: String,
    #[prost(uint32, tag = "3")]
    pub(super) number: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct PutVersion {
    #[prost(string, tag = "1")]
    pub(super) subject: String,
    #[prost(uint32, tag = "2")]
    pub(super) number: u32,
    #[prost(uint32, tag = "3")]
    pub(super) id: u32,
    #[prost(bool, tag = "4")]
    pub(super) is_deleted: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct DeleteVersions {
    #[prost(string, tag = "1")]
    pub(super) subject: String,
    #[prost(uint32, repeated, tag = "2")]
    pub(super) numbers: Vec<u32>,
    #[prost(bool, tag = "3")]
    pub(super) is_permanent: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct SetSettings {
    #[prost(string, optional, tag = "1")]
    pub(super) subject: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub(super) compatibility: Option<String>,
    #[prost(bool, optional, tag = "3")]
    pub(super) normalize: Option<bool>,
    #[prost(string, optional, tag = "4")]
    pub(super) compatibility_group: Option<String>,
    #[prost(string, optional, tag = "5")]
    pub(super) mode: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct SkipIds {
    #[prost(uint32, tag = "1")]
    pub(super) last: u32,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) by: Vec<u8>,
}
