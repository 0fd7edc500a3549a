//! The log of one Raft group on this node, with everything consensus needs: append, truncate, apply and purge.
//!
//! ```text
//!          purged        applied            last
//!   ─ gone ───┤ segments ───┤ tail ────────────┤
//!   index:    p             a                  l        p ≤ a ≤ l
//! ```
//!
//! - The *tail* contains the entries after `applied`. They are in memory, and the journal has them or points to them.
//! - Applied record batches are in segments. The few other applied entries stay in memory and in the checkpoint
//!   until they are purged.
//! - A follower that needs purged entries receives a snapshot instead. A log with record batches is therefore
//!   purged only up to an entry that has a retained snapshot.
//!
//! Invariant: the tail begins right after `applied`, and all else ends at or before it. `committed ≤ last`.
//!
//! Lock order: `applied`, then `state`, then the history. No lock is held across an await, and `state` never during
//! I/O.

mod append_entries;
mod apply;
mod capture_checkpoint;
mod checkpoint_section;
mod direct_target;
mod early_start;
mod error;
mod fsync_policy;
mod install_snapshot;
mod lost_batches;
mod options;
mod purge;
mod read;
mod replica_identity;
mod reserve_disk_space;
mod retained_snapshots;
mod snapshot;
mod snapshot_file;
mod snapshot_for_lagging_follower;
mod tail;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use highwater_types::{Gather as _, Offset, RaftGroupId, RaftIndex, mutant};
use parking_lot::Mutex;

pub use append_entries::{NewEntry, NewPayload};
pub use apply::AppliedEntry;
pub use checkpoint_section::{EntryMessage, LogIdMessage, RaftLogSection, SnapshotRecord, VoteMessage};
pub use early_start::LogStarts;
pub use error::LogError;
pub use fsync_policy::Durability;
pub use lost_batches::LostBatch;
pub use options::RaftLogOptions;
pub use reserve_disk_space::{Reservation, ReserveError};
pub use snapshot::{RaftLogSnapshot, SnapshotError};
pub use snapshot_for_lagging_follower::BuiltSnapshot;

pub(crate) use capture_checkpoint::{CapturedLog, SyncWork};
pub(crate) use lost_batches::HAS_STAND_INS;
pub(crate) use purge::detach;
pub(crate) use replica_identity::ReplicaIdentity;
pub(crate) use retained_snapshots::{RetainedSnapshot, RetainedSnapshots};
pub(crate) use snapshot_file::{SnapshotFile, remove_unlisted};
pub(crate) use tail::{JournaledEntry, Tail, TailEntry, offset_after};

use self::apply::AppliedState;
use self::early_start::EarlyStart;
use crate::disk::{Disk, DiskMutex, DiskThreads};
use crate::entry::{Entry, LogId, Vote};
use crate::history::{FileName, Folder, History, HistoryManifest};
use crate::journal::frame::{Change, Frame};
use crate::journal::{Completion, Journal, JournalError, Submission};
use crate::segment::{DiskShare, KeptFiles, SegmentManifest, SegmentedLog};
use crate::watermarks::Watermarks;

/// Resources shared by all Raft logs on a node.
#[derive(Clone)]
pub(crate) struct Services {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) threads: Arc<DiskThreads>,
    pub(crate) journal_directory: PathBuf,
    /// The node's journal. Not set until recovery is complete, and never set in a read-only store.
    pub(crate) journal: Arc<OnceLock<Journal>>,
    /// Made of the size that the disk had when the store was opened.
    pub(crate) disk_share: Arc<DiskShare>,
    /// When a reservation last failed for lack of space. Cleared once the disk has enough free space again.
    pub(crate) refused_at: Arc<Mutex<Option<tokio::time::Instant>>>,
}

/// Initial state of a log, either recovered or empty.
pub(crate) struct InitialState {
    pub(crate) id: RaftGroupId,
    pub(crate) options: RaftLogOptions,
    pub(crate) segments: Option<Arc<SegmentedLog>>,
    /// Segments listed in the checkpoint.
    pub(crate) manifest: Option<SegmentManifest>,
    pub(crate) history: HistoryManifest,
    /// The history files on the disk, whether or not `history` lists them.
    pub(crate) history_files: Vec<FileName>,
    /// Parts of segment files that must stay until the start's checkpoint (R28).
    pub(crate) kept_files: KeptFiles,
    /// Description of any corruption in the log outside its segments.
    pub(crate) broken: Option<String>,
    pub(crate) vote: Option<Vote>,
    pub(crate) committed: Option<LogId>,
    pub(crate) purged: Option<LogId>,
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: Option<Entry>,
    /// Applied entries other than record batches.
    pub(crate) kept: BTreeMap<RaftIndex, Entry>,
    pub(crate) snapshots: RetainedSnapshots,
    pub(crate) tail: Tail,
    pub(crate) lost_batches: Vec<LostBatch>,
    pub(crate) log_start: Offset,
    pub(crate) unconfirmed_start: Option<Offset>,
    pub(crate) state: Bytes,
    pub(crate) quarantine: Option<String>,
    pub(crate) identity: ReplicaIdentity,
}

impl InitialState {
    /// Creates the state of an empty log.
    pub(crate) fn empty(
        id: RaftGroupId,
        options: RaftLogOptions,
        segments: Option<Arc<SegmentedLog>>,
        identity: ReplicaIdentity,
    ) -> Self {
        Self {
            id,
            options,
            segments,
            manifest: None,
            history: HistoryManifest::default(),
            history_files: Vec::new(),
            kept_files: KeptFiles::new(),
            broken: None,
            lost_batches: Vec::new(),
            vote: None,
            committed: None,
            purged: None,
            applied: None,
            membership: None,
            kept: BTreeMap::new(),
            snapshots: RetainedSnapshots::default(),
            tail: Tail::new(RaftIndex::ZERO, Offset::ZERO),
            log_start: Offset::ZERO,
            unconfirmed_start: None,
            state: Bytes::new(),
            quarantine: None,
            identity,
        }
    }
}

struct LogState {
    identity: ReplicaIdentity,
    /// Whether the journal or a checkpoint already records that this group uses `durability=memory`. With this
    /// option, record batches are acknowledged before they are synced.
    is_memory_recorded: bool,
    vote: Option<Vote>,
    committed: Option<LogId>,
    /// Newest value of `committed` written to the journal.
    committed_saved: Option<LogId>,
    purged: Option<LogId>,
    /// Copy of `AppliedState::last`, readable without blocking while entries are being applied.
    applied: Option<LogId>,
    /// Last applied entry in the newest durable checkpoint.
    checkpointed: Option<LogId>,
    /// End of the history that a restart would find.
    durable_history_end: Offset,
    /// Applied entries other than record batches. Boxed, because a map reserves room for eleven values, and most logs have two.
    kept: BTreeMap<RaftIndex, Box<Entry>>,
    snapshots: RetainedSnapshots,
    tail: Tail,
    lost_batches: Vec<LostBatch>,
    log_start: Offset,
    early_start: EarlyStart,
    high_watermark: Offset,
    /// See [`RaftLog::hold_records`].
    held_from: Option<Offset>,
}

/// One Raft group's log on this node.
pub struct RaftLog {
    id: RaftGroupId,
    services: Services,
    segments: Option<Arc<SegmentedLog>>,
    history: History,
    options: Mutex<RaftLogOptions>,
    state: Mutex<LogState>,
    applied: DiskMutex<AppliedState>,
    /// Held while [`RaftLog::make_room`] waits for the disk, so that its retries do not pile up.
    allocating: Arc<tokio::sync::Mutex<()>>,
    quarantine: Option<String>,
    /// Manifest of segments that could not be opened. It is copied to every later checkpoint, so that the
    /// segments remain listed.
    unopened: Option<SegmentManifest>,
    /// Description of the corruption that permanently quarantines the group. It is copied to every later
    /// checkpoint, because the journal files that prove the corruption are recycled.
    broken: Option<String>,
    /// The journal has stand-ins until this entry is applied.
    last_stand_in: Option<RaftIndex>,
}

impl RaftLog {
    pub(crate) fn open(initial: InitialState, services: Services) -> Arc<Self> {
        let high_watermark = initial.segments.as_ref().map_or(Offset::ZERO, |segments| segments.next_offset());
        initial
            .segments
            .iter()
            .for_each(|segments| segments.share_disk(DiskShare::clone(&services.disk_share)));
        let unopened = initial.manifest.filter(|_| initial.segments.is_none());
        let folder = Folder::new(Arc::clone(&services.disk), initial.id);
        let history = History::open(folder, initial.history, initial.history_files);
        Arc::new(Self {
            id: initial.id,
            unopened,
            broken: initial.broken,
            last_stand_in: initial.lost_batches.last().map(|lost| lost.id.index),
            services,
            segments: initial.segments,
            options: Mutex::new(initial.options),
            state: Mutex::new(LogState {
                identity: initial.identity,
                is_memory_recorded: initial.options.durability == Durability::Memory,
                vote: initial.vote,
                // Clamp the committed entry to the end of the log (R12).
                committed: initial.committed.min(initial.tail.last().max(initial.applied)),
                committed_saved: initial.committed,
                purged: initial.purged,
                applied: initial.applied,
                checkpointed: initial.applied,
                durable_history_end: history.end(),
                kept: initial.kept.into_iter().map(|(index, entry)| (index, Box::new(entry))).gather(),
                snapshots: initial.snapshots,
                tail: initial.tail,
                lost_batches: initial.lost_batches,
                log_start: initial.log_start,
                early_start: EarlyStart::recovered(initial.unconfirmed_start),
                held_from: None,
                high_watermark: high_watermark.max(initial.log_start),
            }),
            allocating: Arc::default(),
            applied: DiskMutex::new(AppliedState::encoded(initial.applied, initial.membership, initial.state)),
            quarantine: initial.quarantine,
            history,
        })
    }

    /// Returns the id of the Raft group.
    pub fn id(&self) -> RaftGroupId {
        self.id
    }

    /// Returns the log's storage options.
    pub fn options(&self) -> RaftLogOptions {
        *self.options.lock()
    }

    /// Changes the storage options, which apply to new entries. The next checkpoint persists them.
    pub fn set_options(&self, options: RaftLogOptions) {
        if let (Some(segments), Some(changed)) = (&self.segments, options.segments) {
            segments.set_options(changed);
        }
        if options.durability == Durability::Fsync {
            self.state.lock().is_memory_recorded = false;
        }
        *self.options.lock() = options;
    }

    /// Returns the segments, which contain the committed record batches. Returns `None` if the group does not
    /// store record batches, or if its segments could not be opened.
    pub fn segments(&self) -> Option<&Arc<SegmentedLog>> {
        self.segments.as_ref()
    }

    /// Returns the compacted records, which precede those of the segments.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Returns the disk that stores the log.
    pub fn disk(&self) -> &dyn Disk {
        &*self.services.disk
    }

    /// Returns why the group is quarantined, or `None` if it is not.
    pub fn quarantine(&self) -> Option<&str> {
        self.quarantine.as_deref()
    }

    /// Returns the log start offset, high watermark and log end offset.
    pub fn watermarks(&self) -> Watermarks {
        let state = self.state.lock();
        Watermarks::new(
            state.log_start,
            state.high_watermark,
            state.tail.next_offset().max(state.high_watermark),
        )
    }

    /// Returns the newest vote saved with [`RaftLog::save_vote`].
    pub fn vote(&self) -> Option<Vote> {
        self.state.lock().vote
    }

    /// Returns the newest entry known to be committed.
    pub fn committed(&self) -> Option<LogId> {
        self.state.lock().committed
    }

    /// Returns the last applied entry.
    pub fn applied_id(&self) -> Option<LogId> {
        self.state.lock().applied
    }

    /// Returns the last purged entry and the last entry of the log.
    pub fn bounds(&self) -> (Option<LogId>, Option<LogId>) {
        let state = self.state.lock();
        (state.purged, state.last())
    }

    /// Returns the total payload size of the tail entries in memory, in bytes.
    pub fn tail_bytes(&self) -> usize {
        self.state.lock().tail.bytes()
    }

    /// Saves a vote. `done` runs once the vote and all earlier appends to this log are durable, even with
    /// `durability=memory`.
    ///
    /// # Panics
    /// Panics if the vote is older than the saved one, which would be a bug in the consensus layer.
    pub fn save_vote(&self, vote: Vote, done: impl FnOnce(Result<(), JournalError>) + Send + 'static) {
        let mut state = self.state.lock();
        assert!(
            state.vote.is_none_or(|older| vote.supersedes(&older)),
            "the vote of group {} goes back from {:?} to {vote:?}",
            self.id,
            state.vote
        );
        state.vote = Some(vote);
        if mutant!(LostVote) {
            return done(Ok(()));
        }
        self.submit(
            vec![Frame::new(self.id, &Change::Vote(vote))],
            true,
            Box::new(|result| done(result.map(drop))),
        );
    }

    /// Waits until everything that was submitted to this log so far is durable, and so is the committed id.
    ///
    /// # Errors
    /// Returns an error if the journal has failed or is closed.
    pub async fn sync(&self) -> Result<(), JournalError> {
        let (done, completed) = crate::journal::completion();
        let committed = self.committed().map(|id| Frame::new(self.id, &Change::Committed(id)));
        self.submit(committed.into_iter().collect(), true, done);
        completed.await.map(drop)
    }

    /// Records the id of the last committed entry. The id is persisted with the next append, without an extra
    /// sync.
    pub fn save_committed(&self, committed: Option<LogId>) {
        let mut state = self.state.lock();
        assert!(committed <= state.last(), "group {} commits {committed:?} after {:?}", self.id, state.last());
        state.committed = state.committed.max(committed);
    }

    fn submit(&self, frames: Vec<Frame>, sync: bool, done: Completion) {
        match self.services.journal.get() {
            Some(journal) => {
                journal.submit(Submission { group: self.id, frames, sync, done, direct_target: None })
            }
            None => done(Err(JournalError::Closed)),
        }
    }
}

impl LogState {
    /// Asserts the order of the log's parts.
    fn assert_order(&self, group: RaftGroupId) {
        let Self { purged, applied, log_start, held_from, .. } = *self;
        let next = applied.map_or(RaftIndex::ZERO, |id| id.index.next());
        assert_eq!(self.tail.first(), next, "the tail of group {group} does not follow {applied:?}");
        assert!(purged <= applied, "group {group} has purged {purged:?}, but applied {applied:?}");
        for kept in self.kept.keys().take(1).chain(self.kept.keys().next_back()) {
            let is_unpurged = purged.is_none_or(|id| id.index < *kept);
            assert!(is_unpurged && *kept < next, "group {group} keeps {kept}, not in {purged:?}..{next}");
        }
        let snapshot = self.snapshots.iter().next_back().map(RetainedSnapshot::last);
        assert!(snapshot <= applied, "group {group} has a snapshot at {snapshot:?}, but applied {applied:?}");
        assert!(held_from <= Some(log_start), "group {group} holds from {held_from:?}, after {log_start}");
    }

    /// Returns the offset below which the segments are not needed: their records are deleted, or in the history (C1).
    fn purgeable_below(&self) -> Offset {
        let needed_from = self.needed_from();
        self.early_start
            .purge_limit()
            .map_or(needed_from, |limit| limit.min(needed_from))
            .max(self.durable_history_end)
    }

    fn needed_from(&self) -> Offset {
        self.held_from.unwrap_or(self.log_start)
    }

    /// Returns the last entry.
    fn last(&self) -> Option<LogId> {
        self.tail.last().or(self.applied)
    }
}
