//! The calls that nodes make to each other about the bucket, and their answers. Each call may be repeated.

use std::time::Duration;

use bytes::Bytes;
use highwater_types::{
    MetadataVersion, PartitionId, PauseToken, PointNumber, RaftIndex, RestorePointId, Term, TimestampMs,
};

use crate::{FormatError, PartitionEntry};

/// A request to another node.
#[derive(Debug, Clone, PartialEq)]
pub enum Call {
    /// Lets partitions take a step of a restore point. The answer is a [`StepAnswer`].
    Step(StepCall),
    /// Asks for the node's [`BucketReport`].
    Report,
    /// Asks the metadata leader for a restore point. The answer is the earliest [`TimestampMs`] that the point will have.
    WantPoint(PointRequest),
    /// Lets the metadata leader plan a restore, whose command may be too large to forward. The answer is the
    /// [`MetadataVersion`] that has the restore.
    RestoreCluster {
        /// The point to restore.
        point: RestorePointId,
        /// Whether users and rights return that later points no longer have.
        has_old_access: bool,
    },
    /// Asks which partitions have their restored records. The answer lists each such [`ReturnedPartition`].
    ConfirmReturn(ReturnCall),
}

/// What a node answers to one kind of [`Call`]. The bytes do not say which kind.
pub trait Answer: Sized {
    /// Returns the bytes for the caller.
    fn encode(self) -> Bytes;

    /// Reads the bytes of another node.
    ///
    /// # Errors
    /// Returns an error if they are no valid answer.
    fn decode(bytes: Bytes) -> Result<Self, FormatError>;
}

/// One step for some of the partitions that a node leads.
#[derive(Debug, Clone, PartialEq)]
pub struct StepCall {
    /// The step that all these partitions take.
    pub step: Step,
    /// The node first waits for this version, so that it knows all the partitions.
    pub metadata_version: MetadataVersion,
    /// The partitions' entries, as the earlier steps have left them.
    pub partitions: Vec<PartitionEntry>,
}

/// What a leader does for a restore point. `Pause`, `Cut` and `Resume` need feature level 19.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Fills in only the manifest, while backup is off.
    Inventory,
    /// Drops the objects whose records the nodes have too, so that these are uploaded again.
    StartOver,
    /// Fills in the log start, and keeps the records from there on.
    Hold,
    /// Pauses a shard's commits for at most this time, and fills in the [token](PartitionEntry::pause_token).
    Pause(Duration),
    /// Fills in the state of a shard's groups.
    Groups,
    /// Fills in the end and the state of a partition.
    Cut,
    /// Ends the pause, and [clears the token](PartitionEntry::without_pause_token) if the pause has not held.
    Resume,
    /// Uploads the records up to the cut, for the point with this number.
    Capture(PointNumber),
}

/// How far the partitions have come with a step. Only [`Step::Capture`] uses more than `done`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StepAnswer {
    /// The partitions that have completed the step.
    pub done: Vec<PartitionEntry>,
    /// The partitions whose uploads are not complete, with their tails so far.
    pub unfinished: Vec<PartitionEntry>,
    /// The partitions that have lost the state of their cut, so that the point must be cut again.
    pub overtaken: Vec<PartitionEntry>,
    /// The partitions for which this node has stopped answering, with their tails so far.
    pub interrupted: Vec<PartitionEntry>,
    /// The node is still uploading, so the caller must call again instead of counting its partitions as stale.
    pub is_busy: bool,
    /// Why the node cannot upload now.
    pub failure: Option<String>,
    /// Whether any upload has succeeded. The caller waits through failures for as long as some do.
    pub has_uploaded: bool,
}

/// An operator's request for a restore point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PointRequest {
    /// The point must begin at this time or later, by the metadata leader's clock. `None` stands for now.
    pub since: Option<TimestampMs>,
    /// Whether the point may use earlier uploads.
    pub kind: PointKind,
}

/// What a restore point uploads. The greater kind also serves a request for the lesser one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PointKind {
    /// Uploads only the records that the bucket lacks.
    Incremental,
    /// Claims the bucket again, and uploads all records that the nodes have.
    Full,
}

/// Asks a node whether its replicas have all restored records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReturnCall {
    /// The partitions that all nodes so far have confirmed.
    pub partitions: Vec<ReturnedPartition>,
    /// With older metadata, a node may not know yet that it has a replica.
    pub metadata_version: MetadataVersion,
    /// Whether the answer must still hold after a crash.
    pub wants_checkpoint: bool,
}

/// A partition whose leader has all restored records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReturnedPartition {
    /// The partition's id in the restored cluster.
    pub id: PartitionId,
    /// The leader's last applied entry. A replica that has come this far ignores the earlier snapshots, which would take
    /// records from it.
    pub applied_index: RaftIndex,
}

/// What one node says about the bucket, and about the partitions that it leads.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BucketReport {
    /// Size of the records whose upload is due.
    pub backlog_bytes: u64,
    /// Size of the records that only the bucket has.
    pub cold_bytes: u64,
    /// Size of the objects that a restore has yet to copy.
    pub borrowed_bytes: u64,
    /// One line for each kind of work that fails.
    pub problems: Vec<String>,
    /// Describes some of the objects that were found missing or damaged.
    pub lost_objects: Vec<String>,
    /// Size of the restored records that the node has yet to download, also as a follower.
    pub returning_bytes: u64,
    /// Number of the node's replicas whose partitions wait for restored records on any node.
    pub returning_replicas: u32,
}

/// A shard's entry needs no term, so that field carries the token from [`Step::Pause`] to [`Step::Resume`].
impl PartitionEntry {
    /// Returns the token of the shard's pause, or [`PauseToken::NONE`].
    pub fn pause_token(&self) -> PauseToken {
        PauseToken(self.term.0)
    }

    /// Records that the shard has paused its commits.
    #[must_use]
    pub fn with_pause_token(self, token: PauseToken) -> Self {
        assert_ne!(token, PauseToken::NONE, "this token stands for a pause that has not held");
        Self { term: Term(token.0), ..self }
    }

    /// Records that the pause has not held.
    #[must_use]
    pub fn without_pause_token(self) -> Self {
        Self { term: Term(PauseToken::NONE.0), ..self }
    }
}
