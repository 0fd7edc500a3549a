//! Client errors. Each one reports the cause of a failure and whether to retry.
//!
//! Errors are cloneable, because all records in a failed batch share the same error.

use std::time::Duration;

use highwater_proto::v1::ErrorDetail;
use highwater_types::{ErrorCode, Offset};
use tonic::{Code, Status};

/// An error returned by a client operation.
///
/// [`ClientError::is_retriable`] reports whether the same operation can succeed later.
/// [`ClientError::is_outcome_unknown`] reports whether a change may have been applied despite the error. In
/// this case, retrying could apply it twice.
///
/// The client itself retries for as long as its configuration allows. It returns a retriable error only after
/// this time, or from methods that never retry, such as [`crate::Producer::try_send`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// A server address is not of the form `host:port` or `http://host:port`.
    #[error("{address:?} is not a server address; expected host:port")]
    InvalidAddress {
        /// The address as given.
        address: String,
    },
    /// The port of a server address is outside the range 1 to 65535.
    #[error("{address:?} has no port that exists: ports are 1 to 65535")]
    ImpossiblePort {
        /// The address as given.
        address: String,
    },
    /// No server address was given.
    #[error("no server address was given; name at least one node, as host:port")]
    NoServers,
    /// A profile cannot be used.
    #[error("the profile {path} cannot be used: {problem}")]
    InvalidProfile {
        /// Path of the profile.
        path: String,
        /// Description of the problem.
        problem: String,
    },
    /// A setting is too small.
    #[error("{}", invalid_setting(name, *value, *min))]
    InvalidSetting {
        /// Name of the setting.
        name: &'static str,
        /// Value of the setting.
        value: u64,
        /// Smallest valid value.
        min: u64,
    },
    /// The client could not connect, or lost the connection. The change may or may not have been applied. An
    /// idempotent producer resolves this uncertainty by resending the batch.
    #[error("cannot reach {server}: {reason}")]
    Connection {
        /// Address of the server.
        server: String,
        /// Error message from the transport.
        reason: String,
    },
    /// The cluster returned an error.
    #[error("{}", describe(.0))]
    Api(Box<ErrorDetail>),
    /// The server is not a Highwater node, or its version is too old or too new for this client.
    #[error(
        "{server} refused the call: {code:?}: {reason}; check that it is a Highwater node of a compatible version"
    )]
    Refused {
        /// Address of the server.
        server: String,
        /// gRPC status code.
        code: Code,
        /// gRPC status message.
        reason: String,
    },
    /// A response violates the protocol.
    #[error("{server} violated the protocol: {what}; its version may not match this client")]
    Protocol {
        /// Address of the server.
        server: String,
        /// Description of the violation.
        what: &'static str,
    },
    /// The metadata of every reachable server is older than the newest version that this client has observed.
    #[error(
        "the cluster's metadata has version {version}, but this client has already seen version {wanted}: the nodes that have it cannot be reached; try again when they are back"
    )]
    StaleMetadata {
        /// Newest metadata version available.
        version: u64,
        /// Newest metadata version observed by this client.
        wanted: u64,
    },
    /// The records were not acknowledged within the delivery timeout.
    #[error("not delivered within {timeout_ms} ms{}{}", if *.outcome_unknown { "; the records may or may not have been appended" } else { "" }, after(.last_error.as_deref()))]
    DeliveryTimeout {
        /// The delivery timeout.
        timeout_ms: u64,
        /// Whether the records may have been appended anyway.
        outcome_unknown: bool,
        /// Last error before the timeout.
        last_error: Option<Box<ClientError>>,
    },
    /// The cluster rejected the records, but an earlier attempt to send them may have succeeded. The client
    /// does not retry, because the cluster would reject the records again or might store them twice.
    #[error("the records may or may not have been appended: {}", describe(.0))]
    OutcomeUnknown(Box<ErrorDetail>),
    /// The producer's buffer is full of unacknowledged records.
    #[error(
        "the producer's buffer of {buffer_bytes} bytes is full of records that are not acknowledged yet; try again when some are"
    )]
    BufferFull {
        /// Size of the buffer in bytes.
        buffer_bytes: usize,
    },
    /// The topic's metadata is still being fetched from the cluster.
    #[error("the metadata of topic {topic:?} is still being fetched; try again in a moment")]
    TopicLoading {
        /// The topic.
        topic: String,
    },
    /// The record is larger than the producer's buffer or the maximum batch size.
    #[error("the record has {bytes} bytes, more than the {max} that this producer can send in a batch")]
    RecordTooLarge {
        /// Size of the record in bytes.
        bytes: usize,
        /// Maximum size of a record in bytes.
        max: usize,
    },
    /// The record specifies a partition that does not exist.
    #[error("topic {topic:?} has {partitions} partitions, counted from 0; there is no partition {partition}")]
    NoSuchPartition {
        /// The topic.
        topic: String,
        /// The specified partition.
        partition: u32,
        /// Number of partitions in the topic.
        partitions: u32,
    },
    /// The records cannot be encoded as a batch.
    #[error("the records cannot be encoded as a batch: {0}")]
    InvalidRecords(highwater_records::RecordsError),
    /// A batch from the cluster is corrupt. Retrying may return an intact copy from another replica. Seeking
    /// past the batch skips its records.
    #[error("partition {partition} at offset {offset}: {source}")]
    CorruptBatch {
        /// The partition.
        partition: u32,
        /// Offset that the consumer would have read next.
        offset: Offset,
        /// Description of the corruption.
        source: highwater_records::RecordsError,
    },
    /// The partition is not assigned to this consumer. In a consumer group, another member might own it.
    #[error(
        "topic {topic} partition {partition} is not assigned to this consumer; assign it first, or leave it to the group member that has it"
    )]
    NotAssigned {
        /// The topic.
        topic: String,
        /// The partition.
        partition: u32,
    },
    /// A record could not be handled in any attempt, and the handler decided not to skip it.
    #[error("the record at offset {offset} of topic {topic} partition {partition} cannot be handled: {reason}")]
    HandlerFailed {
        /// The topic.
        topic: String,
        /// The partition.
        partition: u32,
        /// Offset of the record.
        offset: Offset,
        /// Error message from the handler.
        reason: String,
    },
    /// The connection broke before the queue confirmed the outcome of a message, or the outcome could not be stored.
    #[error("the outcome of the message may not be stored; the queue may deliver the message again")]
    MessageOutcomeUnknown,
    /// The program that handled a call returned an error.
    #[error("the call failed: {reason}")]
    CallFailed {
        /// Error message from the handler.
        reason: String,
    },
    /// No reply to a call has arrived.
    #[error("there is no reply: {reason}; the call may or may not have been handled")]
    NoReply {
        /// Why the client no longer waits.
        reason: String,
    },
    /// The producer or consumer was closed.
    #[error("the client was closed before the operation was complete")]
    Closed,
    /// A transaction cannot be used in this way.
    #[error("{reason}")]
    InvalidTransaction {
        /// What is wrong.
        reason: &'static str,
    },
    /// Nothing of the transaction takes effect, because of this error.
    #[error("the transaction was not committed: {0}")]
    TransactionFailed(Box<ClientError>),
    /// All or none of the transaction takes effect, and this error keeps the producer from learning which.
    #[error("the transaction may or may not be committed: {0}")]
    CommitUnknown(Box<ClientError>),
    /// A conditional write was refused. Read the key again, and decide anew.
    #[error("{}", describe(.detail))]
    Conflict {
        /// Offset from which on the key was expected to have no record.
        since: Offset,
        /// The cluster's answer, with the code `OFFSET_MISMATCH`.
        detail: Box<ErrorDetail>,
    },
    /// The newest records of a key cannot be read until an open transaction ends.
    #[error(
        "an open transaction in topic {topic} partition {partition} holds back records of the key; try \
         again when it has ended"
    )]
    HeldBack {
        /// The topic.
        topic: String,
        /// The key's partition.
        partition: u32,
    },
}

impl ClientError {
    /// Returns true if retrying the same operation later can succeed.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Connection { .. }
            | Self::StaleMetadata { .. }
            | Self::BufferFull { .. }
            | Self::HeldBack { .. }
            | Self::TopicLoading { .. } => true,
            // If the outcome is unknown, a retry could append the records twice.
            Self::DeliveryTimeout { outcome_unknown, .. } => !outcome_unknown,
            Self::Api(detail) => detail.retriable,
            _ => false,
        }
    }

    /// Returns true if the operation may have taken effect despite the error. Retrying could then apply a
    /// change or append the records twice. Meaningless for read-only operations.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Connection { .. }
            | Self::OutcomeUnknown(_)
            | Self::MessageOutcomeUnknown
            | Self::CommitUnknown(_)
            | Self::NoReply { .. }
            | Self::Closed => true,
            Self::DeliveryTimeout { outcome_unknown, .. } => *outcome_unknown,
            Self::Api(detail) => detail.error_code() == Some(ErrorCode::Timeout),
            _ => false,
        }
    }

    /// Returns the cluster's error code, or `None` if the error is not from the cluster or the code is
    /// unknown to this client version.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Api(detail) | Self::OutcomeUnknown(detail) | Self::Conflict { detail, .. } => {
                detail.error_code()
            }
            Self::TransactionFailed(cause) | Self::CommitUnknown(cause) => cause.code(),
            _ => None,
        }
    }

    /// Returns true if the node does not know the topic or partition. Either the topic was deleted or recreated
    /// with a new id, or the node's metadata is stale.
    pub(crate) fn is_unknown_topic(&self) -> bool {
        matches!(self.code(), Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId))
    }

    /// Returns true if a retry can succeed once the partition has a leader that serves requests.
    pub(crate) fn waits_for_leader(&self) -> bool {
        let code = self.code();
        matches!(
            code,
            Some(ErrorCode::NotLeader | ErrorCode::LeaderNotAvailable | ErrorCode::OffsetNotAvailable)
        )
    }

    /// Creates the error for records not delivered within `timeout`.
    pub(crate) fn delivery_timeout(timeout: Duration, outcome_unknown: bool, last_error: Option<Self>) -> Self {
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        Self::DeliveryTimeout { timeout_ms, outcome_unknown, last_error: last_error.map(Box::new) }
    }

    /// Returns the partition that the error refers to, if any.
    pub(crate) fn partition(&self) -> Option<highwater_types::PartitionIndex> {
        let partition = match self {
            Self::Api(detail) | Self::OutcomeUnknown(detail) => detail.partition,
            Self::NoSuchPartition { partition, .. }
            | Self::CorruptBatch { partition, .. }
            | Self::NotAssigned { partition, .. }
            | Self::HandlerFailed { partition, .. } => Some(*partition),
            _ => None,
        };
        partition.map(highwater_types::PartitionIndex)
    }

    /// Converts the gRPC status of a failed call to a client error.
    pub(crate) fn from_status(status: &Status, server: &str) -> Self {
        if let Some(detail) = ErrorDetail::from_status(status) {
            return Self::Api(Box::new(detail));
        }
        let (server, reason) = (server.to_owned(), describe_status(status));
        match status.code() {
            // The transport uses these codes for connection failures.
            Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled | Code::DeadlineExceeded => {
                Self::Connection { server, reason }
            }
            code => Self::Refused { server, code, reason },
        }
    }
}

impl From<ErrorDetail> for ClientError {
    fn from(detail: ErrorDetail) -> Self {
        Self::Api(Box::new(detail))
    }
}

/// Returns the cluster's error message, prefixed with the topic and partition if known.
fn describe(detail: &ErrorDetail) -> String {
    let place = match (detail.topic.as_str(), detail.partition) {
        ("", None) => String::new(),
        ("", Some(partition)) => format!("partition {partition}: "),
        (topic, None) => format!("topic {topic}: "),
        (topic, Some(partition)) => format!("topic {topic} partition {partition}: "),
    };
    format!("{place}{} ({})", detail.message, detail.code)
}

/// Returns the root cause of a status, because the transport's own message is just "transport error".
fn describe_status(status: &Status) -> String {
    let mut cause: &dyn std::error::Error = status;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    if std::ptr::eq(std::ptr::from_ref(cause).cast::<u8>(), std::ptr::from_ref(status).cast::<u8>()) {
        status.message().to_owned()
    } else {
        cause.to_string()
    }
}

fn invalid_setting(name: &str, value: u64, min: u64) -> String {
    match (name, value) {
        ("group", 0) => "the group name is empty; set the name of the consumer group".to_owned(),
        ("topics", 0) => "no topics were given; at least 1 is needed".to_owned(),
        ("instance_id", 0) => {
            "the consumer has no instance_id; only a consumer with one can leave its group for a while"
                .to_owned()
        }
        _ => format!("{name} is {value}; at least {min} is needed"),
    }
}

fn after(last_error: Option<&ClientError>) -> String {
    last_error.map_or_else(String::new, |error| format!("; the last error was: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_says_whether_a_retry_can_help() {
        let lost = ClientError::from_status(&Status::unavailable("tcp connect error"), "127.0.0.1:1");
        assert!(lost.is_retriable(), "{lost}");
        let throttled = ClientError::from(ErrorDetail::new(ErrorCode::Throttled, "slow down"));
        assert!(throttled.is_retriable());
        let unknown_topic =
            ErrorDetail::new(ErrorCode::UnknownTopicOrPartition, "no topic \"x\"").into_status();
        let unknown_topic = ClientError::from_status(&unknown_topic, "127.0.0.1:1");
        assert!(!unknown_topic.is_retriable());
        assert_eq!(unknown_topic.code(), Some(ErrorCode::UnknownTopicOrPartition));
        let foreign = ClientError::from_status(&Status::unimplemented(""), "127.0.0.1:1");
        assert!(matches!(foreign, ClientError::Refused { .. }) && !foreign.is_retriable());
    }

    #[test]
    fn an_empty_name_is_reported_as_empty() {
        let text = |name| ClientError::InvalidSetting { name, value: 0, min: 1 }.to_string();
        assert_eq!(text("group"), "the group name is empty; set the name of the consumer group");
        assert_eq!(text("topics"), "no topics were given; at least 1 is needed");
        assert_eq!(text("credit_bytes"), "credit_bytes is 0; at least 1 is needed");
    }

    #[test]
    fn records_that_may_have_been_appended_are_not_reported_as_retriable() {
        for outcome_unknown in [true, false] {
            let late = ClientError::DeliveryTimeout { timeout_ms: 1, outcome_unknown, last_error: None };
            assert_eq!((late.is_retriable(), late.is_outcome_unknown()), (!outcome_unknown, outcome_unknown));
        }
        let timeout = ClientError::from(ErrorDetail::new(ErrorCode::Timeout, "too slow"));
        assert!(timeout.is_outcome_unknown());
    }
}
