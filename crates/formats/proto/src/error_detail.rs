//! Conversion between [`ErrorDetail`] and [`tonic::Status`]. The status carries the error as a
//! `google.rpc.ErrorInfo`, which any gRPC client can read; see `errors.proto`.
//!
//! Invariant: `from_status(into_status(detail)) == detail`, except that long strings are truncated.

use std::collections::BTreeMap;

use highwater_types::ErrorCode;
use highwater_types::limits::TOPIC_NAME_BYTES_MAX;
use prost::Message as _;
use prost_types::Any;
use tonic::{Code, Status};
use tonic_types::{StatusExt as _, pb};

use crate::grpc_status_code::canonical_code;
use crate::v1::{ErrorDetail, LeaderHint};

/// Maximum length of a status message. The message is percent-encoded into a header, and gRPC clients limit
/// headers to 8 KiB.
const MESSAGE_BYTES_MAX: usize = 1024;

/// Domain of every `ErrorInfo` sent by Highwater.
pub const ERROR_DOMAIN: &str = "highwater.v1";

/// Type URL of an `ErrorInfo` in a status.
const ERROR_INFO_URL: &str = "type.googleapis.com/google.rpc.ErrorInfo";

/// `google.rpc.ErrorInfo`, with sorted metadata so that equal errors encode to equal bytes.
#[derive(Clone, PartialEq, prost::Message)]
struct ErrorInfo {
    #[prost(string, tag = "1")]
    reason: String,
    #[prost(string, tag = "2")]
    domain: String,
    #[prost(btree_map = "string, string", tag = "3")]
    metadata: BTreeMap<String, String>,
}

impl ErrorDetail {
    /// Creates an error without a topic or partition.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code: code.name().to_owned(),
            message: message.into(),
            retriable: code.is_retriable(),
            ..Self::default()
        }
    }

    /// Sets the topic.
    #[must_use]
    pub fn with_topic(mut self, topic: impl Into<String>) -> Self {
        self.topic = topic.into();
        self
    }

    /// Sets the partition.
    #[must_use]
    pub fn with_partition(mut self, partition: u32) -> Self {
        self.partition = Some(partition);
        self
    }

    /// Returns the error code, or `None` if this version does not recognize it.
    pub fn error_code(&self) -> Option<ErrorCode> {
        ErrorCode::from_name(&self.code)
    }

    /// Converts the error to a gRPC status.
    pub fn into_status(self) -> Status {
        let code = self.error_code().map_or(Code::Unknown, canonical_code);
        let mut metadata = BTreeMap::from([("retriable".to_owned(), self.retriable.to_string())]);
        let mut put = |name: &str, value: Option<String>| {
            if let Some(value) = value {
                metadata.insert(name.to_owned(), value);
            }
        };
        put("topic", Some(cut(self.topic, TOPIC_NAME_BYTES_MAX)).filter(|topic| !topic.is_empty()));
        put("partition", self.partition.map(|partition| partition.to_string()));
        put("metadata_version", Some(self.metadata_version).filter(|&v| v != 0).map(|v| v.to_string()));
        put("leader_node_id", self.leader.as_ref().map(|leader| leader.node_id.to_string()));
        put("leader_address", self.leader.map(|leader| leader.address));
        let info = ErrorInfo { reason: self.code, domain: ERROR_DOMAIN.to_owned(), metadata };
        let message = cut(self.message, MESSAGE_BYTES_MAX);
        let details = vec![Any { type_url: ERROR_INFO_URL.to_owned(), value: info.encode_to_vec() }];
        let packed = pb::Status { code: code.into(), message: message.clone(), details };
        Status::with_details(code, message, packed.encode_to_vec().into())
    }

    /// Extracts the error from a status. Returns `None` if the status was not created by Highwater, for
    /// example if a proxy responded or the connection failed.
    pub fn from_status(status: &Status) -> Option<Self> {
        let info = status.get_details_error_info().filter(|info| info.domain == ERROR_DOMAIN)?;
        let get = |name: &str| info.metadata.get(name).cloned();
        let leader = get("leader_address").map(|address| LeaderHint {
            node_id: get("leader_node_id").and_then(|id| id.parse().ok()).unwrap_or_default(),
            address,
        });
        Some(Self {
            message: status.message().to_owned(),
            retriable: get("retriable").is_some_and(|retriable| retriable == "true"),
            topic: get("topic").unwrap_or_default(),
            partition: get("partition").and_then(|partition| partition.parse().ok()),
            metadata_version: get("metadata_version").and_then(|v| v.parse().ok()).unwrap_or_default(),
            leader,
            code: info.reason,
        })
    }
}

/// Truncates `text` to at most `bytes_max` bytes. Truncated text ends in an ellipsis.
fn cut(mut text: String, bytes_max: usize) -> String {
    if text.len() > bytes_max {
        const MARK: &str = "…";
        text.truncate(text.floor_char_boundary(bytes_max - MARK.len()));
        text.push_str(MARK);
    }
    text
}
