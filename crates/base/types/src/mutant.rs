//! Deliberate bugs in the code. The simulation switches them on to prove that it detects them.
//!
//! Releases are built without the `mutants` feature. [`mutant!`](crate::mutant!) is then `false` at compile
//! time and costs nothing.

/// A deliberate bug, which tests can switch on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Mutant {
    /// The journal reports a write as complete before the sync that makes it durable.
    AckBeforeFsync = 1,
    /// A leader counts followers toward the majority before they respond.
    AckBeforeMajority,
    /// A checkpoint claims that entries are durable although they were only written, not synced.
    AppliedPastDurable,
    /// Corruption in the middle of the journal is treated as the journal's end, and everything after it is
    /// truncated.
    TruncateMidLog,
    /// A vote is not written to the journal.
    LostVote,
    /// Recovery restores the oldest vote instead of the newest.
    OlderVote,
    /// A leader serves reads without checking that a majority still supports it.
    StaleLeader,
    /// A node votes for another candidate, or becomes a candidate itself, although it promised to support the
    /// current leader.
    PromiseIgnored,
    /// A follower's core votes without knowing of the entries that have bypassed it.
    CoreUninformed,
    /// The state for detecting duplicate batches is lost on restart.
    DedupForgotten,
    /// The log start offset is lost on restart.
    LogStartForgotten,
    /// A log is purged beyond its start offset.
    PurgePastStart,
    /// Journal files are recycled while they still contain uncommitted entries.
    RecycledEarly,
    /// A lookup by Raft index returns the location of the batch after the requested one.
    IndexOffByOne,
    /// An existing Raft group is initialized again.
    InitializeTwice,
    /// The journal reports the last of several writes as complete before the earlier ones, and before the sync.
    FlushReordered,
    /// A new leader serves requests before it knows the commit index.
    EarlyLeader,
    /// A checkpoint lists unsynced segments.
    SegmentsUnsynced,
    /// A partition is assigned to its next owner before the previous owner has released it.
    GiveBeforeRevoke,
    /// The coordinator accepts offset commits from any sender, regardless of the member epoch.
    CommitUnfenced,
    /// Committed offsets are looked up by partition index only, ignoring the topic id. A topic recreated under
    /// the same name therefore inherits the offsets of the deleted one.
    OffsetsOfPredecessor,
    /// A member starts its session timeout when it receives the heartbeat response, not when it sends the
    /// heartbeat.
    TimeFromHearing,
    /// A new coordinator ignores the target assignments that its predecessor wrote to the log, and assigns all
    /// partitions from scratch.
    StickinessForgotten,
    /// A coordinator responds to a request before the log entry for the request is committed.
    AnsweredBeforeReplicated,
    /// A classic group's rebalance can end before all members have rejoined.
    RejoinUnawaited,
    /// A new generation of a classic group gets the same number as the previous one.
    GenerationRepeated,
    /// A new coordinator delivers the messages of a queue without asking the consumers which ones they hold.
    ClaimsIgnored,
    /// Committed offsets expire although members still read the topic. A restarted consumer would read the topic
    /// again, or skip the records that it has not read yet.
    OffsetsExpireInUse,
    /// A new coordinator of a queue delivers returned messages without waiting for the rest of their delay.
    DelayForgotten,
    /// The coordinator of a queue confirms that a message is finished, but does not log it. The next coordinator
    /// delivers the message again.
    FinishUnlogged,
    /// A new coordinator of a queue counts no waiting messages until the consumers have reported which ones they
    /// hold.
    ClaimsUncounted,
    /// A queue deletes its log up to the end, including messages that nobody has finished.
    UnfinishedDeleted,
    /// A queue deletes the originals of stragglers, although its ledger does not contain their copies.
    CopiesUnlogged,
    /// A classic group hands out the assignments of a generation although its members have changed since.
    SyncDuringRebalance,
    /// A static member of a classic group keeps its partitions although a newer process has its instance id.
    InstanceUnfenced,
    /// A partition accepts any sequence from a producer that it does not know, and thus the second of two batches first.
    FirstSequenceUnchecked,
    /// A Kafka producer is told that a batch was not written, although the outcome is unknown.
    TimeoutAsRejected,
    /// The connection of a Kafka producer with `acks=0` stays open when a batch is not written, so it never looks for the new leader.
    FailureUnnoticed,
    /// A partition serves a client that knows another leader epoch.
    EpochUnchecked,
    /// An earlier leader epoch is reported to end where the log ends, so a consumer does not notice that it has read lost records.
    EpochNeverEnds,
    /// A pass deletes the files that it replaces without waiting for a checkpoint (C1).
    HistoryDeletedEarly,
    /// A follower installs a snapshot without the compacted records before it (C2).
    HistoryNotCopied,
    /// A pass drops a tombstone together with its values (C3).
    TombstonesDroppedEarly,
    /// A replica that has missed the whole life of a tombstone keeps its own history (C4).
    StaleHistoryKept,
    /// As in Kafka, the mark waits for no replica, and one that is behind it serves reads (C5).
    MarkIgnored,
    /// A partition accepts a batch although its transaction's marker came first (T1).
    LateBatchAdmitted,
    /// A repeated marker ends the producer's next transaction (T1).
    LateMarkerWritten,
    /// A producer's next transaction begins before all markers of the last one are written (T2).
    MarkersNotAwaited,
    /// A new coordinator does not send the markers of decided transactions (T2).
    MarkersNotResent,
    /// After a timeout, the producer can commit the rest of its transaction.
    TimeoutKeepsEpoch,
    /// An older client's late `EndTxn` ends its next transaction (T3).
    LateEndAccepted,
    /// A repeated commit is reported as aborted (T4).
    RepeatedCommitRefused,
    /// Readers do not stop at the last stable offset (T5).
    OpenRecordsRead,
    /// A snapshot of a partition lacks its aborted transactions (T5).
    AbortsForgotten,
    /// A consumer gets its group's offset while a transaction may still change it.
    UnstableOffsetsRead,
    /// A leader lists an object whose upload has failed, so the nodes delete their records.
    ReleasedBeforeUpload,
    /// An object that the oldest restore point does not list is deleted, although a manifest may yet list it.
    UnfinishedUploadSwept,
    /// The objects of a topic that is newer than the oldest restore point are deleted.
    NewTopicSwept,
    /// Objects that only older restore points list are deleted.
    SweptByNewestPoint,
    /// A survivor's manifest is taken for the newest one, although the lost replicas have replaced its objects.
    SurvivorUnchecked,
    /// A deleted topic never gets the marker of a transaction that ends before the topic is brought back.
    MarkersNotOwed,
    /// A transaction commits an offset, although the group was reset since.
    ResetUndone,
    /// A reader gets no batch if compaction has removed all before an open transaction.
    GapUnfilled,
    /// A consumer that has lost a message can claim it while it waits for another consumer's delay.
    DelayClaimed,
    /// A partition takes every batch of a writer with a token for new.
    WriteRepeats,
    /// An expected offset is compared with the high watermark although batches are in flight.
    ExpectedOffsetIgnoresInFlight,
    /// A `Poll` commits the records that it is about to return.
    PollCommitsAhead,
    /// A new coordinator of a queue delivers messages whose leases have not ended.
    LeaseLostInFailover,
    /// The journal points to a batch whose segment is not synced (R26).
    PointerBeforeSync,
    /// The journal points into a new segment whose name is not durable (R26).
    PointerBeforeName,
    /// A log takes the stand-in for a damaged batch to be the batch (R26).
    LostBatchIgnored,
    /// The place of a truncated batch is reused before the truncation is durable (R27).
    PlaceReusedEarly,
    /// A segment is sealed although it has staged batches (R27).
    StagedCutOff,
    /// The entries after an installed snapshot stay in a segment that is deleted (R27).
    PointerIntoDeletedSegment,
    /// A start truncates segments before its checkpoint has replaced the pointers into them (R28).
    CutBeforeCopied,
    /// An ordered queue delivers a message although an earlier one with its key is unfinished (Q1).
    KeyOvertaken,
    /// A new coordinator of an ordered queue does not know who holds which message (Q2).
    AssignmentsForgotten,
    /// In an ordered queue, a repeated outcome also ends the next delivery of its message.
    OutcomeUnfenced,
    /// In an ordered queue, a consumer can finish a message that another one is processing.
    LateFinishAccepted,
    /// Retention frees the key of a message that a consumer is processing.
    DeletionFreesKey,
    /// A quarantined replica does not heal while its node runs.
    QuarantineStays,
    /// A damaged batch is never fetched, so its replica needs an intact majority for a rebuild.
    BatchNotFetched,
    /// A replica campaigns again before slow voters can have stored their votes.
    SlowVotesMissed,
    /// Plans and their steps count a replica that is not in sync.
    PlanIgnoresSync,
    /// A follower without room waits for the entry that deletes its records.
    DeletionWaitsForRoom,
    /// A write that expects its key to be unchanged ignores the batches in flight.
    KeyIgnoresInFlight,
    /// A queued write stops watching its keys when its caller goes away.
    KeyWatchEndsWithCaller,
    /// A group's votes and truncations overtake its direct write (R15).
    StagingOvertaken,
    /// A checkpoint does not wait for the direct writes that are under way (R12).
    BarrierSkipsStaging,
    /// A checkpoint lists batches that are only in the write buffer (R12).
    BufferUnwritten,
    /// A node takes the unanswered calls of a broken stream for calls that the leader has not begun.
    BrokenStreamUnsent,
}

impl Mutant {
    /// All deliberate bugs.
    pub const ALL: [Self; 91] = [
        Self::AckBeforeFsync,
        Self::AckBeforeMajority,
        Self::AppliedPastDurable,
        Self::TruncateMidLog,
        Self::LostVote,
        Self::OlderVote,
        Self::StaleLeader,
        Self::PromiseIgnored,
        Self::CoreUninformed,
        Self::DedupForgotten,
        Self::LogStartForgotten,
        Self::PurgePastStart,
        Self::RecycledEarly,
        Self::IndexOffByOne,
        Self::InitializeTwice,
        Self::FlushReordered,
        Self::EarlyLeader,
        Self::SegmentsUnsynced,
        Self::GiveBeforeRevoke,
        Self::CommitUnfenced,
        Self::OffsetsOfPredecessor,
        Self::TimeFromHearing,
        Self::StickinessForgotten,
        Self::AnsweredBeforeReplicated,
        Self::RejoinUnawaited,
        Self::GenerationRepeated,
        Self::ClaimsIgnored,
        Self::OffsetsExpireInUse,
        Self::DelayForgotten,
        Self::FinishUnlogged,
        Self::ClaimsUncounted,
        Self::UnfinishedDeleted,
        Self::CopiesUnlogged,
        Self::SyncDuringRebalance,
        Self::InstanceUnfenced,
        Self::FirstSequenceUnchecked,
        Self::TimeoutAsRejected,
        Self::FailureUnnoticed,
        Self::EpochUnchecked,
        Self::EpochNeverEnds,
        Self::HistoryDeletedEarly,
        Self::HistoryNotCopied,
        Self::TombstonesDroppedEarly,
        Self::StaleHistoryKept,
        Self::MarkIgnored,
        Self::LateBatchAdmitted,
        Self::LateMarkerWritten,
        Self::MarkersNotAwaited,
        Self::MarkersNotResent,
        Self::TimeoutKeepsEpoch,
        Self::LateEndAccepted,
        Self::RepeatedCommitRefused,
        Self::OpenRecordsRead,
        Self::AbortsForgotten,
        Self::UnstableOffsetsRead,
        Self::ReleasedBeforeUpload,
        Self::UnfinishedUploadSwept,
        Self::NewTopicSwept,
        Self::SweptByNewestPoint,
        Self::SurvivorUnchecked,
        Self::MarkersNotOwed,
        Self::ResetUndone,
        Self::GapUnfilled,
        Self::DelayClaimed,
        Self::WriteRepeats,
        Self::ExpectedOffsetIgnoresInFlight,
        Self::PollCommitsAhead,
        Self::LeaseLostInFailover,
        Self::PointerBeforeSync,
        Self::PointerBeforeName,
        Self::LostBatchIgnored,
        Self::PlaceReusedEarly,
        Self::StagedCutOff,
        Self::PointerIntoDeletedSegment,
        Self::CutBeforeCopied,
        Self::KeyOvertaken,
        Self::AssignmentsForgotten,
        Self::OutcomeUnfenced,
        Self::LateFinishAccepted,
        Self::DeletionFreesKey,
        Self::QuarantineStays,
        Self::BatchNotFetched,
        Self::SlowVotesMissed,
        Self::PlanIgnoresSync,
        Self::DeletionWaitsForRoom,
        Self::KeyIgnoresInFlight,
        Self::KeyWatchEndsWithCaller,
        Self::StagingOvertaken,
        Self::BarrierSkipsStaging,
        Self::BufferUnwritten,
        Self::BrokenStreamUnsent,
    ];
}

/// Returns whether a deliberate bug is switched on. Example: `mutant!(AckBeforeFsync)`.
#[macro_export]
macro_rules! mutant {
    ($name:ident) => {
        $crate::mutant::is_active($crate::mutant::Mutant::$name)
    };
}

/// Returns whether the deliberate bug is switched on. See [`mutant!`](crate::mutant!).
#[cfg(not(feature = "mutants"))]
#[inline(always)]
#[must_use]
pub const fn is_active(_: Mutant) -> bool {
    false
}

#[cfg(feature = "mutants")]
pub use switch::{activate, is_active};

#[cfg(feature = "mutants")]
mod switch {
    use std::sync::LazyLock;
    use std::sync::atomic::{AtomicU8, Ordering};

    use super::Mutant;

    /// At first, the bug that the variable `HIGHWATER_MUTANT` names. Any test can therefore be run with a bug.
    static ACTIVE: LazyLock<AtomicU8> = LazyLock::new(|| {
        let name = std::env::var("HIGHWATER_MUTANT").ok();
        let named = Mutant::ALL.into_iter().find(|mutant| name == Some(format!("{mutant:?}")));
        AtomicU8::new(named.map_or(0, |mutant| mutant as u8))
    });

    /// Switches on `mutant` for the whole process, and switches off any other deliberate bug.
    pub fn activate(mutant: Mutant) {
        ACTIVE.store(mutant as u8, Ordering::Relaxed);
    }

    /// Returns whether the deliberate bug is switched on. See [`mutant!`](crate::mutant!).
    #[must_use]
    pub fn is_active(mutant: Mutant) -> bool {
        ACTIVE.load(Ordering::Relaxed) == mutant as u8
    }
}
