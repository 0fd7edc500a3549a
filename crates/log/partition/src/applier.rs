//! Applies a partition's committed log entries on every replica: tracks each producer's most recent batches and
//! executes commands.
//!
//! The state depends only on the log, not on a clock or I/O. The applier wakes waiting readers after each group
//! of applied entries.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use bytes::Bytes;
use highwater_archive::Manifest;
use highwater_storage::{Applied, Applier, Entry, Payload, RestoreError};
use highwater_types::{Offset, Term, mutant};
use parking_lot::Mutex;
use prost::Message as _;

use crate::cold_records::ArchiveState;
use crate::command::PartitionCommand;
use crate::compaction::{CompactionGoals, GoalsMessage};
use crate::keys::ErasureState;
use crate::producer_state::ProducerState;
use crate::record_ages::{AgesMessage, RecordAges};
use crate::transaction_state::{TransactionState, TransactionsMessage};
use crate::waiters::Waiters;

/// Version of the snapshot encoding. Version 1 has no transactions, and version 2 no manifest.
const SNAPSHOT_VERSION: u32 = 3;

/// State maintained by the applier and read by [`Partition`](crate::Partition).
#[derive(Default)]
pub struct AppliedState {
    pub(crate) producers: Mutex<ProducerState>,
    pub(crate) waiters: Arc<Waiters>,
    pub(crate) compaction: Mutex<CompactionGoals>,
    pub(crate) erasure: Mutex<ErasureState>,
    pub(crate) transactions: Mutex<TransactionState>,
    pub(crate) archive: ArchiveState,
    pub(crate) ages: Mutex<RecordAges>,
    /// Each fetch of any topic needs these two, so they take no lock.
    has_transactions: AtomicBool,
    first_open: AtomicI64,
}

impl AppliedState {
    /// Returns the first offset of the oldest open transaction, or the largest offset if none is open. `None` if the log has never
    /// had one.
    pub(crate) fn first_open(&self) -> Option<Offset> {
        self.has_transactions.load(Ordering::Acquire).then(|| Offset(self.first_open.load(Ordering::Acquire)))
    }

    /// Returns whether the offset has advanced.
    fn publish_first_open(&self) -> bool {
        let transactions = self.transactions.lock();
        let first = transactions.open().next().map_or(i64::MAX, |open| open.first_offset.0);
        let before = self.first_open.swap(first, Ordering::AcqRel);
        self.has_transactions.store(transactions.records_end.is_some(), Ordering::Release);
        before < first
    }
}

/// Applies the committed entries of one partition.
pub struct PartitionApplier {
    state: Arc<AppliedState>,
    /// Bytes applied since the waiters were last notified.
    new_bytes: u64,
    /// Whether the log start might have moved since the waiters were last notified.
    log_start_moved: bool,
}

impl PartitionApplier {
    /// Creates an applier for an empty log, and the state it shares with [`Partition`](crate::Partition).
    pub fn new() -> (Self, Arc<AppliedState>) {
        let state = Arc::new(AppliedState::default());
        let applier = Self { state: Arc::clone(&state), new_bytes: 0, log_start_moved: false };
        (applier, state)
    }

    fn apply_command(&mut self, command: &[u8], term: Term) -> Applied {
        match PartitionCommand::decode(command) {
            Ok(PartitionCommand::SetLogStart { offset, .. }) => {
                self.log_start_moved = true;
                let transactions = &mut *self.state.transactions.lock();
                transactions.log_start = transactions.log_start.max(offset);
                transactions.long_aborts.forget_below(self.state.archive.needed_from(offset));
                self.state.archive.raise_start(offset);
                self.state.ages.lock().forget_below(self.state.archive.needed_from(offset));
                // The log ignores offsets below the current log start, and caps offsets at the high
                // watermark.
                Applied { log_start: Some(offset), ..Applied::default() }
            }
            Ok(PartitionCommand::Compact(mut goals)) => {
                // The leader may have chosen its mark before the manifest was opened (B7).
                goals.mark = self.state.archive.clean_below().map_or(goals.mark, |clean| clean.min(goals.mark));
                self.state.compaction.lock().raise(goals);
                // No replica serves these offsets before it has removed their aborted records (C5).
                self.state.transactions.lock().long_aborts.forget_below(goals.drop_tombstones_below);
                Applied::default()
            }
            Ok(PartitionCommand::ChangeManifest(change)) => match self.state.archive.apply(change) {
                // For the log, cold records are simply deleted.
                Some(local_start) => Applied { log_start: Some(local_start), ..Applied::default() },
                None => Applied { response: Bytes::from_static(b"outdated"), ..Applied::default() },
            },
            Ok(PartitionCommand::EraseKeys(steps)) => {
                self.state.erasure.lock().raise(steps);
                Applied::default()
            }
            Ok(PartitionCommand::DateRecords(marks)) => {
                self.state.ages.lock().extend(marks);
                Applied::default()
            }
            Ok(PartitionCommand::Recovered) => {
                self.state.archive.note_recovery(term);
                Applied::default()
            }
            Ok(PartitionCommand::Barrier) => Applied::default(),
            Err(error) => {
                // Ignoring the command is safe, because every other node with this version ignores it as well.
                // The feature level keeps newer commands out of the log until all nodes support them.
                tracing::error!(%error, "a partition's control entry could not be decoded and is ignored");
                Applied::default()
            }
        }
    }
}

impl Applier for PartitionApplier {
    fn apply(&mut self, entry: &Entry) -> Applied {
        match &entry.payload {
            Payload::Batch(batch) => {
                self.state.producers.lock().apply(batch.header());
                let first_open = self.state.first_open();
                if batch.is_transactional() || first_open.is_some() {
                    self.state.transactions.lock().apply(batch.header(), batch.marker());
                }
                // Readers must stop before they can see the batch. They may go on only once they can see its marker.
                if batch.is_transactional() && first_open.is_none_or(|first| first > batch.base_offset()) {
                    self.state.publish_first_open();
                }
                if batch.is_eraser() {
                    self.state.erasure.lock().note_eraser(batch.base_offset());
                }
                self.new_bytes += batch.size_in_bytes() as u64;
                Applied::default()
            }
            Payload::Control(command) => self.apply_command(command, entry.id.term),
            Payload::Blank | Payload::Membership(_) => Applied::default(),
        }
    }

    fn applied(&mut self) {
        let is_unblocked = self.state.first_open().is_some() && self.state.publish_first_open();
        if std::mem::take(&mut self.log_start_moved) || is_unblocked {
            self.state.waiters.wake_readers_of_log();
        }
        let new_bytes = std::mem::take(&mut self.new_bytes);
        if new_bytes > 0 {
            self.state.waiters.advance(new_bytes);
        }
    }

    fn returnable_from(&self) -> Option<Offset> {
        let bounds = self.state.archive.manifest()?.bounds;
        bounds.may_return().then_some(bounds.start)
    }

    fn snapshot(&self) -> Bytes {
        let compaction = Some(*self.state.compaction.lock()).filter(CompactionGoals::exist).map(Into::into);
        let transactions = self.state.transactions.lock().snapshot();
        let manifest = self.state.archive.manifest().map(|manifest| manifest.encode());
        let snapshot = Snapshot {
            compaction,
            erasure: Some(*self.state.erasure.lock()).filter(ErasureState::has_erasers),
            version: SNAPSHOT_VERSION,
            manifest,
            transactions,
            producers: self.state.producers.lock().snapshot(),
            ages: self.state.ages.lock().snapshot(),
        };
        Bytes::from(snapshot.encode_to_vec())
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), RestoreError> {
        let Decoded { mut producers, goals, erasure, transactions, manifest, ages } =
            if state.is_empty() { Default::default() } else { decode(state)? };
        producers.keep_until_marker(transactions.open().map(|open| open.producer));
        *self.state.transactions.lock() = transactions;
        self.state.publish_first_open();
        *self.state.producers.lock() =
            if mutant!(DedupForgotten) { ProducerState::default() } else { producers };
        *self.state.compaction.lock() = goals;
        *self.state.erasure.lock() = erasure;
        *self.state.ages.lock() = ages;
        self.state.archive.restore(manifest);
        self.new_bytes = 0;
        self.log_start_moved = false;
        self.state.waiters.wake_all();
        Ok(())
    }
}

impl Drop for PartitionApplier {
    /// Wakes all waiters, because the Raft group has stopped and no further entries will wake them.
    fn drop(&mut self) {
        self.state.waiters.close();
    }
}

/// Rewrites a snapshot for a restored partition that begins at `log_start`.
///
/// Producers are left out. One that still runs has sent more than the restore point has, and would be refused for the gap.
pub(crate) fn for_restore(
    state: &[u8],
    log_start: Offset,
    manifest: Option<Manifest>,
) -> Result<Bytes, RestoreError> {
    let (mut applier, applied) = PartitionApplier::new();
    applier.restore(state)?;
    *applied.producers.lock() = ProducerState::default();
    applied.transactions.lock().prepare_restore(log_start);
    applied.archive.restore(manifest);
    Ok(applier.snapshot())
}

/// Returns the state for a restore of records from another broker. They have no transactions, but their offsets may have
/// gaps. `records_end` is the offset after the last one.
pub fn state_with_gaps(records_end: Offset) -> Bytes {
    let (applier, applied) = PartitionApplier::new();
    applied.transactions.lock().records_end = Some(records_end);
    *applied.ages.lock() = RecordAges::restore(None);
    applier.snapshot()
}

/// Returns the first offset of the oldest transaction that is open in a snapshot.
pub(crate) fn first_open_in(state: &[u8]) -> Result<Option<Offset>, RestoreError> {
    Ok(decode(state)?.transactions.open().next().map(|open| open.first_offset))
}

/// Replaces the goals of compaction in a snapshot.
pub(crate) fn with_goals(state: &[u8], goals: CompactionGoals) -> Result<Bytes, RestoreError> {
    let (mut applier, applied) = PartitionApplier::new();
    applier.restore(state)?;
    *applied.compaction.lock() = goals;
    Ok(applier.snapshot())
}

/// The contents of a [`Snapshot`].
#[derive(Default)]
struct Decoded {
    producers: ProducerState,
    goals: CompactionGoals,
    erasure: ErasureState,
    transactions: TransactionState,
    manifest: Option<Manifest>,
    ages: RecordAges,
}

fn decode(encoded: &[u8]) -> Result<Decoded, RestoreError> {
    let Snapshot { version, producers, compaction, transactions, manifest, erasure, ages } =
        Snapshot::decode(encoded).map_err(|error| RestoreError(error.to_string()))?;
    if !(1..=SNAPSHOT_VERSION).contains(&version) {
        return Err(RestoreError(format!(
            "partition state has version {version}; this node knows up to {SNAPSHOT_VERSION}"
        )));
    }
    let producers = ProducerState::restore(&producers).map_err(|error| RestoreError(error.to_string()))?;
    let manifest = manifest.as_deref().map(Manifest::decode).transpose();
    let manifest = manifest.map_err(|error| RestoreError(error.to_string()))?;
    Ok(Decoded {
        producers,
        goals: compaction.unwrap_or_default().into(),
        erasure: erasure.unwrap_or_default(),
        ages: RecordAges::restore(ages),
        transactions: transactions.map(TransactionState::restore).transpose()?.unwrap_or_default(),
        manifest,
    })
}

/// Encoded state of a [`PartitionApplier`].
#[derive(Clone, PartialEq, prost::Message)]
struct Snapshot {
    #[prost(uint32, tag = "1")]
    version: u32,
    /// The producer state, encoded by [`ProducerState`].
    #[prost(bytes = "bytes", tag = "2")]
    producers: Bytes,
    /// Absent until the partition is compacted, which needs a feature level.
    #[prost(message, optional, tag = "3")]
    compaction: Option<GoalsMessage>,
    #[prost(message, optional, tag = "4")]
    transactions: Option<TransactionsMessage>,
    /// Encoded by [`Manifest::encode`].
    #[prost(bytes = "vec", optional, tag = "5")]
    manifest: Option<Vec<u8>>,
    /// Absent until a key is erased, which needs a feature level.
    #[prost(message, optional, tag = "6")]
    erasure: Option<ErasureState>,
    #[prost(message, optional, tag = "7")]
    ages: Option<AgesMessage>,
}
