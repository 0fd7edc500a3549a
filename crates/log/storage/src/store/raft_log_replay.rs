//! Replays one Raft group's journal frames on top of its checkpoint section.
//!
//! The journal may record several snapshots received from leaders. Only the newest one is read, and only when
//! the log is opened. Until then, the group has the checkpoint's state. If the snapshot is unreadable, the
//! group keeps that state and is quarantined.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::Bytes;
use highwater_types::{Incarnation, Offset, RaftIndex, mutant};

use super::OpenError;
use crate::disk::Disk;
use crate::entry::{Entry, LogId, Payload, Vote};
use crate::history::HistoryManifest;
use crate::journal::BatchPointer;
use crate::journal::frame::{Change, Install, NewIncarnation};
use crate::raft_log::{
    Durability, HAS_STAND_INS, JournaledEntry, RaftLogOptions, RaftLogSection, RaftLogSnapshot,
    ReplicaIdentity, RetainedSnapshot, RetainedSnapshots, SnapshotFile, SnapshotRecord, Tail, TailEntry,
    offset_after,
};
use crate::segment::{KeptFiles, SegmentManifest};

/// State of a Raft group's log after the frames replayed so far.
pub(super) struct RaftLogReplay {
    pub(super) options: RaftLogOptions,
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    pub(super) applied: Option<LogId>,
    pub(super) purged: Option<LogId>,
    pub(super) membership: Option<Entry>,
    /// Applied entries other than record batches.
    pub(super) kept: BTreeMap<RaftIndex, Entry>,
    pub(super) segments: Option<SegmentManifest>,
    pub(super) history: HistoryManifest,
    pub(super) log_start: Offset,
    pub(super) unconfirmed_start: Option<Offset>,
    pub(super) state: Bytes,
    pub(super) replay_from_lsn: u64,
    /// Description of any corruption outside the log's segments, found by this recovery or an earlier one.
    pub(super) broken: Option<String>,
    /// Entries after [`RaftLogReplay::reached`]. A record batch also has the offset after its last record.
    entries: BTreeMap<RaftIndex, (JournaledEntry, Option<Offset>)>,
    /// Includes pointers that a later frame has replaced. After a failed sync, that frame may not be durable (R2).
    pub(super) kept_files: KeptFiles,
    pub(super) snapshots: Vec<SnapshotRecord>,
    /// Newest snapshot sent by a leader. Until its file is read, the fields that the snapshot replaces
    /// contain the checkpoint's values.
    install: Option<Install>,
    pub(super) identity: ReplicaIdentity,
}

impl RaftLogReplay {
    pub(super) fn empty(options: RaftLogOptions) -> Self {
        Self {
            options,
            vote: None,
            committed: None,
            applied: None,
            purged: None,
            membership: None,
            kept: BTreeMap::new(),
            segments: options.segments.map(|_| SegmentManifest::empty(Offset::ZERO)),
            history: HistoryManifest::default(),
            log_start: Offset::ZERO,
            unconfirmed_start: None,
            state: Bytes::new(),
            replay_from_lsn: 0,
            broken: None,
            entries: BTreeMap::new(),
            kept_files: KeptFiles::new(),
            snapshots: Vec::new(),
            install: None,
            identity: ReplicaIdentity::default(),
        }
    }

    pub(super) fn new(section: &RaftLogSection) -> Result<Self, OpenError> {
        let invalid = |what: &str| OpenError::Section(what.to_owned());
        let mut kept = BTreeMap::new();
        for message in &section.kept {
            let entry = message.clone().entry().ok_or_else(|| invalid("a kept entry of unknown kind"))?;
            kept.insert(entry.id.index, entry);
        }
        let membership = match &section.membership {
            Some(message) => {
                Some(message.clone().entry().ok_or_else(|| invalid("a membership of unknown kind"))?)
            }
            None => None,
        };
        Ok(Self {
            options: RaftLogOptions::decode(&section.options).map_err(|error| invalid(&error.to_string()))?,
            vote: section.vote.map(Into::into),
            committed: section.committed.map(Into::into),
            applied: section.applied.map(Into::into),
            purged: section.purged.map(Into::into),
            membership,
            kept,
            segments: section.segments.clone(),
            history: section.history.clone().unwrap_or_default(),
            log_start: Offset(if mutant!(LogStartForgotten) { 0 } else { section.log_start }),
            unconfirmed_start: section.unconfirmed_start.map(Offset),
            state: section.state.clone(),
            replay_from_lsn: section.replay_from_lsn,
            broken: section.broken.clone().filter(|reason| reason != HAS_STAND_INS),
            entries: BTreeMap::new(),
            kept_files: KeptFiles::new(),
            snapshots: section.snapshots.clone(),
            install: None,
            identity: ReplicaIdentity {
                incarnation: section.incarnation.map(Incarnation),
                may_lack_acked_entries: section.may_lack_acked_entries,
            },
        })
    }

    /// Returns the id of the last entry that has been applied or is included in the installed snapshot.
    /// `entries` contains only later entries.
    fn reached(&self) -> Option<LogId> {
        self.install.map(|install| install.last).max(self.applied)
    }

    /// Replays a change. `journaled` is the location of the change in the journal.
    pub(super) fn change(&mut self, change: Change, journaled: JournaledEntry) {
        match change {
            Change::Append(entry) => {
                let offset = match &entry.payload {
                    Payload::Batch(_) => Some(offset_after(&entry.payload, Offset::ZERO)),
                    Payload::Blank | Payload::Membership(_) | Payload::Control(_) => None,
                };
                self.append(journaled, offset);
            }
            Change::AppendStored(_, pointer) => {
                let end = self.kept_files.entry(pointer.segment).or_insert(pointer.end());
                *end = pointer.end().max(*end);
                self.append(JournaledEntry { pointer: Some(pointer), ..journaled }, Some(pointer.next_offset));
            }
            Change::Vote(vote) => {
                if self.vote.is_none_or(|older| vote.supersedes(&older) && !mutant!(OlderVote)) {
                    self.vote = Some(vote);
                }
            }
            Change::Committed(id) => self.committed = self.committed.max(Some(id)),
            Change::Truncate(after) => {
                let first_truncated = after.map_or(RaftIndex::ZERO, RaftIndex::next);
                self.entries.split_off(&first_truncated);
            }
            // Purge at most up to the checkpoint's last applied entry. Later entries must be applied again
            // before they can be purged.
            Change::Purge(id) => self.purged = self.purged.max(Some(id).min(self.applied)),
            Change::Install(install) => self.install(install),
            Change::NewIncarnation(change) => self.change_incarnation(change),
            Change::Options(options) => match RaftLogOptions::decode(&options) {
                Ok(options) => self.options = RaftLogOptions { segments: self.options.segments, ..options },
                Err(error) => {
                    self.broken.get_or_insert_with(|| format!("its options cannot be read: {error}"));
                }
            },
            Change::Create(_) | Change::Remove => unreachable!("handled by the replay"),
        }
    }

    fn append(&mut self, journaled: JournaledEntry, next_offset: Option<Offset>) {
        let index = journaled.id().index;
        if self.reached().is_none_or(|reached| index > reached.index) {
            self.entries.split_off(&index);
            self.entries.insert(index, (journaled, next_offset));
        }
    }

    /// Reads the markers to which the journal only points. If one is lost, the log ends before it and is marked as
    /// broken. Other batches get a stand-in when the tail is rewritten.
    ///
    /// # Errors
    /// Returns an error if the disk fails. As with the journal, a later start may be able to read it.
    pub(super) fn check_markers(&mut self, disk: &dyn Disk) -> io::Result<()> {
        let lost = self.entries.values().find_map(|(entry, _)| {
            let error =
                entry.pointer.filter(BatchPointer::may_be_marker)?.read(disk, entry.header.group).err()?;
            Some((entry.id(), error))
        });
        let Some((id, error)) = lost else { return Ok(()) };
        if !BatchPointer::is_loss(&error) {
            return Err(error);
        }
        self.entries.split_off(&id.index);
        self.broken.get_or_insert_with(|| format!("entry {id} is lost: {error}"));
        Ok(())
    }

    fn change_incarnation(&mut self, change: NewIncarnation) {
        if change.is_empty {
            // The old log's files are removed when the new log is opened.
            *self = Self { replay_from_lsn: self.replay_from_lsn, ..Self::empty(self.options) };
        }
        self.identity = ReplicaIdentity::new_member(change.incarnation);
    }

    /// Handles a power loss, which may have destroyed acknowledged but unsynced batches. Ignores a replica that
    /// has never voted, because it cannot have acknowledged anything.
    pub(super) fn note_power_loss(&mut self) {
        if self.options.durability == Durability::Memory && self.vote.is_some() {
            self.identity.may_lack_acked_entries = true;
        }
    }

    /// Replays the installation of a leader's snapshot. As during normal operation, later entries are kept only
    /// if the log contains the snapshot's last entry.
    fn install(&mut self, install: Install) {
        if Some(install.last) <= self.reached() {
            return;
        }
        let after = self.entries.split_off(&install.last.index.next());
        let is_followed =
            self.entries.get(&install.last.index).is_some_and(|(entry, _)| entry.id() == install.last);
        self.entries = if is_followed { after } else { BTreeMap::new() };
        self.install = Some(install);
    }

    /// Reads the newest snapshot sent by a leader and replaces the checkpoint's state with it. If that fails,
    /// the log keeps the checkpoint's state and is marked as broken, because everything acknowledged after
    /// the checkpoint is lost.
    pub(super) fn read_installed(&mut self, disk: &dyn Disk, directory: &Path) -> Option<InstalledSnapshot> {
        let install = self.install.take()?;
        let Install { last, next_offset, .. } = install;
        let file = SnapshotFile::from(install);
        let end = self.segments.as_ref().map_or(Offset::ZERO, |manifest| Offset(manifest.next_offset));
        let snapshot = match file.read(disk, directory) {
            Ok((_, snapshot)) if snapshot.next_offset == next_offset && next_offset >= end => snapshot,
            read => {
                let reason = read
                    .err()
                    .unwrap_or_else(|| format!("it does not end at {next_offset}, at or after {end}"));
                self.broken.get_or_insert_with(|| format!("the snapshot as of entry {last} is lost: {reason}"));
                self.entries.clear();
                return None;
            }
        };
        let RaftLogSnapshot { membership, log_start, state, history, .. } = snapshot;
        let old_segments = self.segments.take();
        self.log_start = match old_segments {
            Some(_) if history.is_none() => next_offset,
            _ => self.log_start.max(log_start),
        };
        if let Some(history) = history {
            self.history = history;
        }
        self.segments = old_segments.as_ref().map(|_| SegmentManifest::empty(next_offset));
        (self.applied, self.purged) = (Some(last), Some(last));
        self.committed = self.committed.max(Some(last));
        (self.membership, self.state) = (membership, state);
        self.kept.clear();
        Some(InstalledSnapshot { file, next_offset, old_segments })
    }

    /// Returns the retained snapshots at or after the last purged entry. Older ones are dropped, and the next
    /// checkpoint removes their files.
    pub(super) fn retained_snapshots(&self, installed: Option<&InstalledSnapshot>) -> RetainedSnapshots {
        let all = self.snapshots.iter().map(RetainedSnapshot::from);
        let (old, list): (Vec<RetainedSnapshot>, Vec<RetainedSnapshot>) =
            all.partition(|snapshot| installed.is_some() || Some(snapshot.last()) < self.purged);
        let dropped = old.into_iter().map(|snapshot| snapshot.last().index).collect();
        let mut snapshots = RetainedSnapshots::recovered(list, dropped);
        if let Some(installed) = installed {
            let has_segments = installed.old_segments.is_some();
            let retained =
                has_segments.then(|| RetainedSnapshot::durable(installed.file, installed.next_offset));
            snapshots.replace(installed.file, retained);
        }
        snapshots
    }

    /// Assembles the tail from the replayed entries. If an entry does not follow the previous one in index,
    /// term and offset, the tail ends before it, and the log is marked as broken.
    pub(super) fn take_tail(&mut self, start: Offset) -> Tail {
        let first = self.applied.map_or(RaftIndex::ZERO, |applied| applied.index.next());
        let mut tail = Tail::new(first, start);
        let mut previous = self.applied;
        for (index, (journaled, next_offset)) in std::mem::take(&mut self.entries) {
            let entry = journaled.id();
            let expected = previous.map_or(RaftIndex::ZERO, |id| id.index.next());
            let follows = index == expected
                && previous.is_none_or(|previous| previous.term <= entry.term)
                && next_offset.is_none_or(|offset| offset > tail.next_offset());
            if !follows {
                let reason = format!("the journal holds entry {entry} where index {expected} must follow");
                self.broken.get_or_insert(reason);
                break;
            }
            let offset = next_offset.unwrap_or(tail.next_offset());
            tail.push(TailEntry::InJournal(journaled), offset, None);
            previous = Some(entry);
        }
        tail
    }
}

/// A leader's snapshot, read during recovery.
pub(super) struct InstalledSnapshot {
    pub(super) file: SnapshotFile,
    pub(super) next_offset: Offset,
    /// Segments that are listed in the checkpoint and replaced by the snapshot. `None` for a group without
    /// record batches.
    pub(super) old_segments: Option<SegmentManifest>,
}
