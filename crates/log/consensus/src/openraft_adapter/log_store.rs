//! Implements openraft's log storage on top of a [`RaftLog`].
//!
//! Invariant: the log has the vote of a term before its entries, and ends where the core believes after a truncation.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::{Stream, stream};
use highwater_storage::disk::{blocking, blocking_in_place};
use highwater_storage::{Entry, LogError, Payload, RaftLog};
use highwater_types::{RaftIndex, Term};
use openraft::EntryPayload;
use openraft::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::apply_retry::ApplyRetry;
use crate::driver::WriteActivity;
use crate::openraft_adapter::append_request_size::{PROBE_BYTES_MAX, READ_BYTES_MAX};
use crate::openraft_adapter::convert;
use crate::openraft_adapter::type_config::{Command, Types};
use crate::proposal_order::ProposalOrder;

/// Poll interval while waiting for a corrupt segment to be repaired.
const REPAIR_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The log of one group, as used by openraft's core and its replication tasks.
#[derive(Clone)]
pub(crate) struct LogStore {
    log: Arc<RaftLog>,
    proposal_order: Arc<ProposalOrder>,
    activity: Arc<WriteActivity>,
    /// The first corruption found by a read.
    damage: Arc<OnceLock<String>>,
    /// Used to check whether the group has stopped.
    apply_retry: Arc<ApplyRetry>,
    /// Index at which this reader's previous read ended, exclusive.
    read_to: RaftIndex,
    /// Whether the last appended membership has one voter, whose own sync commits. The group may still be busy from before.
    has_sole_voter: bool,
}

impl LogStore {
    pub(crate) fn new(
        log: Arc<RaftLog>,
        proposal_order: Arc<ProposalOrder>,
        activity: Arc<WriteActivity>,
        apply_retry: Arc<ApplyRetry>,
    ) -> Self {
        Self {
            log,
            proposal_order,
            activity,
            damage: Arc::default(),
            apply_retry,
            read_to: RaftIndex::ZERO,
            has_sole_voter: false,
        }
    }

    /// Returns the first corruption found by a read, which explains why the group did not start.
    pub(crate) fn damage(&self) -> Option<&str> {
        self.damage.get().map(String::as_str)
    }

    /// Returns whether the entry only tells the core of one that is already durable (`follower_fast_path.rs`).
    fn stands_for_stored_entry(&self, entry: &EntryOf<Types>) -> bool {
        let id = convert::log_id(&entry.log_id);
        matches!(entry.payload, EntryPayload::Blank) && self.log.entry_id(id.index) == Some(id)
    }

    /// Returns the completion of an append. `proposed` is its first entry, if this leader has proposed it. The core's callback
    /// may then be deferred until a follower answers, unless the leader is the only voter.
    fn completion<E: std::error::Error + Send + Sync + 'static>(
        &self,
        proposed: Option<highwater_storage::LogId>,
        callback: IOFlushed<Types>,
    ) -> impl FnOnce(Result<(), E>) + use<E> {
        let (activity, proposed) = (Arc::clone(&self.activity), proposed.filter(|_| !self.has_sole_voter));
        move |result| match proposed.filter(|_| result.is_ok()) {
            Some(first) => activity.flush.synced(first, callback, || activity.is_busy()),
            None => callback.io_completed(result.map_err(io::Error::other)),
        }
    }

    fn expect_readers(&self, are_expected: bool) {
        if let Some(segments) = self.log.segments() {
            segments.expect_readers(are_expected);
        }
    }

    /// Converts a range to `start .. end`, clamped to the entries in the log.
    fn bounds(&self, range: &impl RangeBounds<u64>) -> (RaftIndex, RaftIndex) {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end + 1,
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        let (purged, last) = self.log.bounds();
        let first = purged.map_or(0, |purged| purged.index.0 + 1);
        let after_last = last.map_or(0, |last| last.index.0 + 1);
        (RaftIndex(start.max(first)), RaftIndex(end.min(after_last)))
    }

    async fn read(
        &self,
        start: RaftIndex,
        end: RaftIndex,
        bytes_max: usize,
    ) -> Result<Vec<EntryOf<Types>>, io::Error> {
        let entries = self.log.load_entries(start, end, bytes_max).await.map_err(|error| {
            if let LogError::Segment(segment) = &error
                && segment.is_damage()
            {
                self.damage.get_or_init(|| segment.to_string());
            }
            convert::io_error(error)
        })?;
        entries.into_iter().map(convert::raft_entry).collect()
    }
}

/// Returns whether a corrupt segment caused the error. Unlike other corruption, a corrupt segment can be
/// repaired.
fn is_damaged_segment(error: &LogError) -> bool {
    matches!(error, LogError::Segment(segment) if segment.is_damage())
}

impl LogStore {
    /// Returns the entries in a range, with a blank entry in place of each corrupt batch.
    ///
    /// Blank entries are sufficient, because a starting core reads only terms and memberships from its log.
    fn read_for_start(&self, start: RaftIndex, end: RaftIndex) -> Result<Vec<EntryOf<Types>>, io::Error> {
        let entry = |index: u64| {
            let index = RaftIndex(index);
            match (self.log.entry(index), self.log.entry_id(index)) {
                (Err(error), Some(id)) if is_damaged_segment(&error) => {
                    convert::raft_entry(Entry { id, payload: Payload::Blank })
                }
                (entry, _) => convert::raft_entry(entry.map_err(convert::io_error)?),
            }
        };
        (start.0..end.0).map(entry).collect()
    }
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<EntryOf<Types>>, io::Error> {
        let (start, end) = self.bounds(&range);
        match self.log.load_entries(start, end, usize::MAX).await {
            Ok(entries) => entries.into_iter().map(convert::raft_entry).collect(),
            Err(error) if is_damaged_segment(&error) => blocking_in_place(|| self.read_for_start(start, end)),
            Err(error) => Err(convert::io_error(error)),
        }
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<EntryOf<Types>>, io::Error> {
        // A new leader finds the end of a follower's log by binary search. The follower already has most of the
        // entries read during this search, so keep those reads small.
        let bytes_max = if self.read_to.0 == start { READ_BYTES_MAX } else { PROBE_BYTES_MAX };
        // A failed read would stop the group, so wait until corrupt batches have been repaired.
        loop {
            let (from, below) = self.bounds(&(start..end));
            if from.0 > start {
                // Return no entries if the start of the range has been purged. Otherwise, a replication task
                // that openraft has already abandoned could mistake the remaining entries for the ones it
                // requested.
                return Ok(Vec::new());
            }
            match self.log.load_entries(from, below, bytes_max).await {
                Err(error) if is_damaged_segment(&error) && !self.apply_retry.is_stopped() => {
                    sleep(REPAIR_POLL_INTERVAL).await;
                    // A purge waits for the read of a closed stream, and the core waits for the purge.
                    // An open stream takes the empty result for a heartbeat, and reads again.
                    if self.log.purge_point().is_some() {
                        return Ok(Vec::new());
                    }
                }
                // The entries were purged or truncated while the read waited for a thread.
                Err(_) if self.bounds(&(start..end)) != (from, below) => {}
                Err(error) => return Err(convert::io_error(error)),
                Ok(entries) => {
                    self.read_to = RaftIndex(start + entries.len() as u64);
                    assert!(
                        entries.is_empty() || self.read_to.0 <= end,
                        "a read below {end} reaches {}",
                        self.read_to
                    );
                    return entries.into_iter().map(convert::raft_entry).collect();
                }
            }
        }
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<EntryOf<Types>, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = self.bounds(&range);
        let chunks = stream::unfold((self.clone(), start), move |(store, start)| async move {
            if start >= end {
                return None;
            }
            match store.read(start, end, READ_BYTES_MAX).await {
                Ok(entries) => {
                    let next = RaftIndex(start.0 + entries.len() as u64);
                    assert!(start < next && next <= end, "a read from {start} below {end} ends at {next}");
                    Some((stream::iter(entries.into_iter().map(Ok).collect::<Vec<_>>()), (store, next)))
                }
                Err(error) => Some((stream::iter(vec![Err(error)]), (store, end))),
            }
        });
        Box::pin(futures_util::StreamExt::flatten(chunks))
    }

    async fn read_vote(&mut self) -> Result<Option<VoteOf<Types>>, io::Error> {
        Ok(self.log.vote().map(convert::raft_vote))
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let (purged, last) = self.log.bounds();
        Ok(LogState {
            last_purged_log_id: purged.map(convert::raft_log_id),
            last_log_id: last.or(purged).map(convert::raft_log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        Self { read_to: RaftIndex::ZERO, ..self.clone() }
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> Result<(), io::Error> {
        // Nobody reads a follower's records, unless it turns out otherwise.
        self.expect_readers(false);
        let (sender, receiver) = oneshot::channel();
        self.log.save_vote(convert::vote(vote), move |result| drop(sender.send(result)));
        match receiver.await {
            Ok(result) => result.map_err(io::Error::other),
            Err(_) => Err(io::Error::other("the journal closed before the vote was durable")),
        }
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<Types>>) -> Result<(), io::Error> {
        self.log.save_committed(committed.as_ref().map(convert::log_id));
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogIdOf<Types>>, io::Error> {
        Ok(self.log.committed().map(convert::raft_log_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = EntryOf<Types>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut entries = entries.into_iter().peekable();
        let mut has_skipped = false;
        while entries.next_if(|entry| self.stands_for_stored_entry(entry)).is_some() {
            has_skipped = true;
        }
        if has_skipped && entries.peek().is_none() {
            callback.io_completed(Ok(()));
            return Ok(());
        }
        let proposed = entries
            .peek()
            .filter(|entry| matches!(entry.payload, EntryPayload::Normal(Command::Proposed(..))))
            .map(|entry| convert::log_id(&entry.log_id));
        assert!(!has_skipped || proposed.is_none(), "{proposed:?} follows entries that the core did not know");
        let mut new_entries = Vec::new();
        for entry in entries {
            if let EntryPayload::Membership(membership) = &entry.payload {
                self.has_sole_voter = membership.voter_ids().count() == 1;
            }
            new_entries.push(convert::new_entry(entry, &self.proposal_order));
        }
        debug_assert!(
            new_entries
                .last()
                .is_none_or(|last| last.id.term <= self.log.vote().map_or(Term::ZERO, |vote| vote.term)),
            "group {} appends entries of a term after {:?}",
            self.log.id(),
            self.log.vote()
        );
        debug_assert!(
            proposed
                .is_none_or(|id| self.log.vote().is_some_and(|vote| vote.committed && vote.term == id.term)),
            "group {} proposes {proposed:?} with {:?}",
            self.log.id(),
            self.log.vote()
        );
        if proposed.is_some() {
            self.expect_readers(true);
        }
        let done = self.completion(proposed, callback);
        self.log.append(new_entries, done).map_err(convert::io_error)?;
        self.activity.note_appended();
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> Result<(), io::Error> {
        let last = last.as_ref().map(convert::log_id);
        self.log.truncate_after(last.map(|id| id.index));
        assert_eq!(self.log.bounds().1, last, "the log of group {} differs from its core's", self.log.id());
        // The next entries may be applied before they are stored, and they need the places of the truncated ones (R27).
        self.log.sync().await.map_err(io::Error::other)
    }

    async fn purge(&mut self, upto: LogIdOf<Types>) -> Result<(), io::Error> {
        let log = Arc::clone(&self.log);
        blocking(self.log.disk(), move || log.purge(convert::log_id(&upto))).await.map_err(convert::io_error)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use bytes::Bytes;
    use highwater_storage::disk::SimDisk;
    use highwater_storage::journal::JournalOptions;
    use highwater_storage::{
        Applied, Applier, Durability, LogId, NewEntry, NewPayload, RaftLogOptions, RestoreError, Store,
        StoreOptions,
    };
    use highwater_types::{RaftGroupId, SystemRandom, TimestampMs};

    use super::*;

    /// A no-op applier.
    pub(crate) struct Nothing;

    impl Applier for Nothing {
        fn apply(&mut self, _: &Entry) -> Applied {
            Applied { response: Bytes::new(), log_start: None }
        }

        fn snapshot(&self) -> Bytes {
            Bytes::new()
        }

        fn restore(&mut self, _: &[u8]) -> Result<(), RestoreError> {
            Ok(())
        }
    }

    /// Creates an empty store on a simulated disk.
    pub(crate) fn store() -> Arc<Store> {
        let options = StoreOptions {
            journal: JournalOptions::default(),
            mapped_segments_max: 1,
            unreadable: Vec::new(),
            power_lost: false,
            on_failure: Arc::new(|_| ()),
        };
        Store::open(Arc::new(SimDisk::new(1).for_process()), &options, &SystemRandom).unwrap()
    }

    /// Creates a log with `count` applied entries of `bytes` bytes each.
    fn entries(count: u64, bytes: usize) -> (Arc<Store>, Arc<RaftLog>) {
        let store = store();
        let group = RaftLogOptions { durability: Durability::Fsync, segments: None };
        let log = store.create_group(RaftGroupId::Metadata, group).unwrap();
        log.install(Box::new(Nothing)).unwrap();
        let payload = || NewPayload::Ready(Payload::Control(Bytes::from(vec![7; bytes])));
        let entries: Vec<_> = (0..count).map(|index| NewEntry { id: id(index), payload: payload() }).collect();
        log.append(entries, |stored| stored.unwrap()).unwrap();
        log.save_committed(Some(id(count - 1)));
        let entries = log.entries(RaftIndex(0), RaftIndex(count), usize::MAX).unwrap();
        log.apply(entries, TimestampMs(0)).unwrap();
        (store, log)
    }

    fn id(index: u64) -> LogId {
        LogId { term: Term(1), index: RaftIndex(index) }
    }

    /// Reads entries in the same way as a replication task, and returns their indexes.
    async fn read(reader: &mut LogStore, start: u64) -> Vec<u64> {
        let entries = reader.limited_get_log_entries(start, 10).await.unwrap();
        entries.iter().map(|entry| entry.log_id.index).collect()
    }

    #[tokio::test]
    async fn reads_that_continue_are_large_and_reads_that_jump_are_small() {
        let (_store, log) = entries(10, 2000);
        let mut reader = LogStore::new(log, Arc::default(), Arc::default(), Arc::new(ApplyRetry::new()));
        assert_eq!(read(&mut reader, 5).await, [5, 6]);
        assert_eq!(read(&mut reader, 8).await, [8, 9]);
        assert_eq!(read(&mut reader, 2).await, [2, 3]);
        assert_eq!(read(&mut reader, 4).await, [4, 5, 6, 7, 8, 9]);
        let mut another = reader.get_log_reader().await;
        assert_eq!(read(&mut another, 6).await, [6, 7]);
        assert_eq!(read(&mut reader.get_log_reader().await, 0).await.len(), 10);
    }

    #[tokio::test]
    async fn a_read_of_large_entries_is_limited_in_bytes() {
        // Two of these entries (3 MiB in total) fit in one read, but three do not.
        let (_store, log) = entries(3, 3 << 19);
        let mut reader = LogStore::new(log, Arc::default(), Arc::default(), Arc::new(ApplyRetry::new()));
        assert_eq!(read(&mut reader, 0).await, [0, 1]);
        assert_eq!(read(&mut reader, 2).await, [2]);
        // An entry above the limit is read on its own.
        let (_store, log) = entries(2, 5 << 20);
        let mut reader = LogStore::new(log, Arc::default(), Arc::default(), Arc::new(ApplyRetry::new()));
        assert_eq!(read(&mut reader, 0).await, [0]);
        assert_eq!(read(&mut reader, 1).await, [1]);
    }

    #[tokio::test]
    async fn a_read_of_purged_entries_returns_no_later_ones() {
        let (_store, log) = entries(10, 2000);
        log.purge(id(5)).unwrap();
        let mut reader = LogStore::new(log, Arc::default(), Arc::default(), Arc::new(ApplyRetry::new()));
        assert_eq!(read(&mut reader, 3).await, [0; 0]);
        assert_eq!(read(&mut reader, 6).await, [6, 7]);
    }
}
