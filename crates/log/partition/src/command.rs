//! Commands in a partition's log. They are stored as control entries, which consume no offsets.
//!
//! Commands are encoded as versioned protobuf. The meaning of a field number or enum value never changes.

use bytes::Bytes;
use highwater_archive::ManifestChange;
use highwater_storage::RaftLog;
use highwater_types::Offset;
use prost::Message as _;

use crate::{AgeMark, CompactionGoals, ErasureSteps};

/// Version of the encoding.
const VERSION: u32 = 1;

/// A command in a partition's log.
#[derive(Debug, Clone, PartialEq)]
pub enum PartitionCommand {
    /// Advances the log start (R8). Offsets below the current log start have no effect.
    SetLogStart {
        /// The new log start, which is the first offset that remains readable.
        offset: Offset,
        /// Reason for deleting the records before `offset`.
        reason: LogStartReason,
    },
    /// A no-op. Once it is applied, all entries proposed before it in the same term have been applied as
    /// well.
    Barrier,
    /// Says by when records had arrived.
    DateRecords(Vec<AgeMark>),
    /// Follows the entry with which a survivor has made itself the only voter.
    Recovered,
    /// Raises the goals of compaction.
    Compact(CompactionGoals),
    /// Moves the erasure of keys on.
    EraseKeys(ErasureSteps),
    /// Changes the list of objects in the bucket. The response is empty if the change was accepted.
    ChangeManifest(ManifestChange),
}

/// Reason for moving the log start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum LogStartReason {
    /// Protobuf's default value. Never written.
    Unspecified = 0,
    /// The records were older than `retention.ms`.
    RetentionTime = 1,
    /// The partition was larger than `retention.bytes`.
    RetentionBytes = 2,
    /// A client requested the deletion.
    DeleteRecords = 3,
}

/// Error from decoding a command.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// The bytes are not a valid protobuf message.
    #[error("a partition command of {bytes} bytes does not decode: {detail}")]
    Malformed {
        /// Length of the command in bytes.
        bytes: usize,
        /// The decoder's error.
        detail: String,
    },
    /// The command was written by a newer version.
    #[error("a partition command has version {version}; this node knows up to {VERSION}")]
    Version {
        /// Version of the command.
        version: u32,
    },
    /// The version is supported, but the command is unknown.
    #[error("a partition command of version {version} names no known command")]
    Unknown {
        /// Version of the command.
        version: u32,
    },
}

impl PartitionCommand {
    /// Returns the control entries that a survivor appends to `log`. A log without segments belongs to another state machine.
    pub fn after_recovery(log: &RaftLog) -> Vec<Bytes> {
        log.segments().map(|_| Self::Recovered.encode()).into_iter().collect()
    }

    /// Encodes the command as the payload of a control entry.
    pub fn encode(&self) -> Bytes {
        let body = match *self {
            Self::SetLogStart { offset, reason } => {
                wire::Body::SetLogStart(wire::SetLogStart { offset: offset.0, reason: reason.into() })
            }
            Self::Compact(goals) => wire::Body::Compact(goals.into()),
            Self::ChangeManifest(ref change) => wire::Body::ChangeManifest(change.encode()),
            Self::EraseKeys(steps) => wire::Body::EraseKeys(steps),
            Self::Barrier => wire::Body::Barrier(wire::Barrier::default()),
            Self::DateRecords(ref marks) => {
                wire::Body::Barrier(wire::Barrier { marks: marks.clone(), is_recovery: false })
            }
            Self::Recovered => wire::Body::Barrier(wire::Barrier { marks: Vec::new(), is_recovery: true }),
        };
        let command = wire::Command { version: VERSION, body: Some(body) };
        Bytes::from(command.encode_to_vec())
    }

    /// Decodes the payload of a control entry.
    ///
    /// # Errors
    /// Returns an error if the bytes are not a valid command, or if the version is not supported.
    pub fn decode(bytes: &[u8]) -> Result<Self, CommandError> {
        let malformed = |detail: String| CommandError::Malformed { bytes: bytes.len(), detail };
        let command = wire::Command::decode(bytes).map_err(|error| malformed(error.to_string()))?;
        let version = command.version;
        if version != VERSION {
            return Err(CommandError::Version { version });
        }
        match command.body {
            Some(wire::Body::SetLogStart(set)) => {
                Ok(Self::SetLogStart { offset: Offset(set.offset), reason: set.reason() })
            }
            Some(wire::Body::Barrier(barrier)) if !barrier.marks.is_empty() => {
                Ok(Self::DateRecords(barrier.marks))
            }
            Some(wire::Body::Barrier(barrier)) if barrier.is_recovery => Ok(Self::Recovered),
            Some(wire::Body::Barrier(_)) => Ok(Self::Barrier),
            Some(wire::Body::Compact(goals)) => Ok(Self::Compact(goals.into())),
            Some(wire::Body::EraseKeys(steps)) => Ok(Self::EraseKeys(steps)),
            Some(wire::Body::ChangeManifest(change)) => ManifestChange::decode(&change)
                .map(Self::ChangeManifest)
                .map_err(|error| malformed(error.to_string())),
            None => Err(CommandError::Unknown { version }),
        }
    }
}

/// The protobuf messages.
mod wire {
    use super::LogStartReason;

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Command {
        #[prost(uint32, tag = "1")]
        pub(super) version: u32,
        #[prost(oneof = "Body", tags = "2, 3, 4, 5, 6")]
        pub(super) body: Option<Body>,
    }

    #[derive(Clone, PartialEq, prost::Oneof)]
    pub(super) enum Body {
        #[prost(message, tag = "2")]
        SetLogStart(SetLogStart),
        #[prost(message, tag = "3")]
        Barrier(Barrier),
        #[prost(message, tag = "4")]
        Compact(crate::compaction::GoalsMessage),
        /// Encoded by [`highwater_archive::ManifestChange::encode`].
        #[prost(bytes = "vec", tag = "5")]
        ChangeManifest(Vec<u8>),
        #[prost(message, tag = "6")]
        EraseKeys(crate::ErasureSteps),
    }

    #[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
    pub(super) struct SetLogStart {
        #[prost(int64, tag = "1")]
        pub(super) offset: i64,
        #[prost(enumeration = "LogStartReason", tag = "2")]
        pub(super) reason: i32,
    }

    /// Also carries the commands that a replica may miss without harm. They need no feature level, because a build that
    /// does not know them sees a barrier.
    #[derive(Clone, PartialEq, Eq, prost::Message)]
    pub(super) struct Barrier {
        #[prost(message, repeated, tag = "1")]
        pub(super) marks: Vec<crate::AgeMark>,
        #[prost(bool, tag = "2")]
        pub(super) is_recovery: bool,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_survives_encoding_and_decoding() {
        let set =
            PartitionCommand::SetLogStart { offset: Offset(1234), reason: LogStartReason::RetentionBytes };
        for command in [set, PartitionCommand::Barrier] {
            assert_eq!(PartitionCommand::decode(&command.encode()), Ok(command));
        }
    }

    #[test]
    fn a_command_of_a_newer_version_is_rejected() {
        let newer = wire::Command { version: 2, body: Some(wire::Body::Barrier(wire::Barrier::default())) };
        assert_eq!(PartitionCommand::decode(&newer.encode_to_vec()), Err(CommandError::Version { version: 2 }));
        let unknown = wire::Command { version: 1, body: None };
        assert_eq!(
            PartitionCommand::decode(&unknown.encode_to_vec()),
            Err(CommandError::Unknown { version: 1 })
        );
        assert!(PartitionCommand::decode(&[0xff]).is_err());
    }
}
