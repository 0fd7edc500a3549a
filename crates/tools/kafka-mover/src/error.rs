//! Why a step of the move fails. No message contains a password.

use std::io;

use highwater_archive::ArchiveError;
use highwater_client::ClientError;
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_records::RecordsError;
use highwater_types::Offset;

/// Leaders change, and retention can overtake a read.
const PASSING: [Kafka; 13] = [
    Kafka::OffsetOutOfRange,
    Kafka::UnknownTopicOrPartition,
    Kafka::LeaderNotAvailable,
    Kafka::NotLeaderOrFollower,
    Kafka::RequestTimedOut,
    Kafka::ReplicaNotAvailable,
    Kafka::CoordinatorLoadInProgress,
    Kafka::CoordinatorNotAvailable,
    Kafka::NotCoordinator,
    Kafka::KafkaStorageError,
    Kafka::FencedLeaderEpoch,
    Kafka::UnknownLeaderEpoch,
    Kafka::OffsetNotAvailable,
];

#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each message describes its variant and fields")]
pub enum MoveError {
    #[error("--from takes addresses such as kafka-1:9092,kafka-2:9092")]
    InvalidAddress,
    #[error("{option} is not a regular expression such as 'orders|billing-.*': {cause}")]
    InvalidPattern { option: &'static str, cause: regex::Error },
    #[error("Kafka has no topic that matches --topics and is not excluded, or its user may describe none")]
    NoTopic,
    #[error(transparent)]
    Certificates(#[from] highwater_tls::CredentialsError),
    #[error("cannot reach Kafka at {address}: {cause}")]
    Unreachable { address: String, cause: io::Error },
    #[error("{address} does not speak Kafka's protocol ({reason}); check the port, and whether it needs --tls")]
    Undecodable { address: String, reason: String },
    #[error("{address} lacks a recent {api}: the move needs the port of a broker with Kafka 2.6 or later")]
    TooOld { address: String, api: &'static str },
    #[error("cannot log in to Kafka: {reason}")]
    Login { reason: String },
    #[error("Kafka refuses to {what}: {}", explained(*.code))]
    Kafka { what: String, code: i16 },
    #[error(
        "{partition} has no leader in Kafka: start its broker, or leave the topic out with --exclude-topics"
    )]
    NoLeader { partition: String },
    #[error("{partition} has no leader in Kafka, so its groups would be missed: start its broker")]
    NoCoordinator { partition: String },
    #[error("Kafka has not answered for {what}")]
    NoAnswer { what: String },
    #[error(
        "{partition}, offset {offset}: {reason}; {}, or leave the topic out with --exclude-topics", remedy(.reason)
    )]
    Record { partition: String, offset: Offset, reason: RecordsError },
    #[error(transparent)]
    Bucket(#[from] ArchiveError),
    #[error(
        "{key} in the bucket cannot be used ({reason}): once `highwater cluster status` mentions no restore, \
         delete its folder, and the copy starts again"
    )]
    Progress { key: String, reason: String },
    #[error("Highwater's nodes do not see {bucket}: --bucket must be their storage.url or storage.restore_url")]
    OtherBucket { bucket: String },
    #[error("Highwater: {0}")]
    Target(#[from] ClientError),
    #[error("{what}: {}", .problems.join("; "))]
    Refused { what: &'static str, problems: Vec<String> },
}

impl MoveError {
    /// Returns whether the error can end by itself, for example when a broker has restarted.
    pub(crate) fn is_passing(&self) -> bool {
        match self {
            Self::Unreachable { .. }
            | Self::NoLeader { .. }
            | Self::NoCoordinator { .. }
            | Self::NoAnswer { .. }
            | Self::Bucket(ArchiveError::Unavailable { .. }) => true,
            Self::Kafka { code, .. } => Kafka::from_code(*code).is_some_and(|code| PASSING.contains(&code)),
            Self::Target(error) => error.is_retriable() || error.is_outcome_unknown(),
            _ => false,
        }
    }

    pub(crate) fn is_out_of_range(&self) -> bool {
        matches!(self, Self::Kafka { code, .. } if *code == Kafka::OffsetOutOfRange.code())
    }

    /// Fails if there are problems.
    pub(crate) fn refuse(what: &'static str, problems: Vec<String>) -> Result<(), Self> {
        if problems.is_empty() { Ok(()) } else { Err(Self::Refused { what, problems }) }
    }
}

/// Fails unless Kafka's error code is 0. `what` completes "Kafka refuses to".
pub(crate) fn check(code: i16, what: impl FnOnce() -> String) -> Result<(), MoveError> {
    if code == Kafka::None.code() { Ok(()) } else { Err(MoveError::Kafka { what: what(), code }) }
}

fn remedy(reason: &RecordsError) -> &'static str {
    match reason {
        RecordsError::UnsupportedMagic { .. } => {
            "copy this topic with MirrorMaker, or raise its message.format.version and wait until all older records are gone"
        }
        _ => "delete the records up to there in Kafka",
    }
}

fn explained(code: i16) -> String {
    let right = |right| format!("its user needs {right}");
    match Kafka::from_code(code) {
        Some(Kafka::TopicAuthorizationFailed) => right("Read and DescribeConfigs on the topic"),
        Some(Kafka::GroupAuthorizationFailed) => right("Describe on all groups"),
        Some(Kafka::ClusterAuthorizationFailed) => right("Describe and DescribeConfigs on the cluster"),
        Some(known) => format!("{known:?}"),
        None => format!("error {code}"),
    }
}
