//! Installs a snapshot from the leader. The leader sends one if it has already purged the entries that this
//! replica needs next.
//!
//! ```text
//! write and sync the snapshot file ─▶ queue an `Install` frame, switch in memory ─▶ sync the frame
//! ```
//!
//! If the node crashes before the frame is durable, the old log remains. If it crashes later, recovery reads
//! the file and installs the snapshot again. Old segments are deleted once a checkpoint without them is
//! durable. In a log without record batches, that checkpoint also makes the snapshot file obsolete, so the file
//! is deleted too.
//!
//! Invariant: a snapshot moves neither the applied entry nor the log start back (R8).

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use highwater_types::limits::PEER_SNAPSHOT_BYTES_MAX;
use highwater_types::mutant;

use super::apply::StateMachine;
use super::retained_snapshots::RetainedSnapshot;
use super::snapshot::RaftLogSnapshot;
use super::snapshot_file::SnapshotFile;
use super::{LogError, RaftLog};
use crate::disk::{Disk, blocking, blocking_in_place};
use crate::history::{Contents, HistoryManifest};
use crate::journal::frame::{Change, Frame, Install};
use crate::journal::{Completion, completion};
use crate::layout;

impl RaftLog {
    /// Installs an [encoded snapshot](RaftLogSnapshot::encode) from the leader. The snapshot is durable on
    /// return. Removes all entries that the snapshot includes. Later entries are kept only if the log
    /// contains the snapshot's last entry. Has no effect if the snapshot ends at or before the last applied
    /// entry.
    ///
    /// Must not be called while entries are being applied. Not cancel-safe: a cancelled call may or may not
    /// take effect.
    ///
    /// # Errors
    /// Returns an error in these cases:
    /// - The disk is full ([`LogError::is_no_space`]). Nothing has changed, and the call can be retried.
    /// - The snapshot is unusable ([`LogError::Install`] or [`LogError::Restore`]). Nothing has changed.
    /// - Something else failed. The process must exit.
    pub async fn install_snapshot(self: &Arc<Self>, mut encoded: Bytes) -> Result<(), LogError> {
        let mut snapshot = RaftLogSnapshot::decode(&encoded).map_err(|error| self.refuse(error.to_string()))?;
        if encoded.len() > PEER_SNAPSHOT_BYTES_MAX {
            return Err(self
                .refuse(format!("its {} bytes exceed the limit of {PEER_SNAPSHOT_BYTES_MAX}", encoded.len())));
        }
        if Some(snapshot.last) <= self.applied_id() {
            return Ok(());
        }
        self.check_follows(&snapshot)?;
        let history = snapshot.history.as_ref().map(|_| {
            self.history
                .staged(snapshot.next_offset)
                .ok_or_else(|| self.refuse("the records before it have not been copied".to_owned()))
        });
        let history = history.transpose()?;
        if let Some(history) = &history {
            // One frame then installs both (C2).
            snapshot.history = Some(HistoryManifest::of(history));
            snapshot.log_start = snapshot.log_start.max(self.watermarks().log_start());
            encoded = snapshot.encode();
        }
        let file = SnapshotFile::of(snapshot.last, &encoded);
        let (disk, directory) = (self.services.disk.clone(), layout::group_directory(self.id));
        let written = blocking(&*self.services.disk, move || write(&*disk, &directory, file, &encoded)).await;
        written.map_err(|source| LogError::InstallIo { group: self.id, source: Arc::new(source) })?;
        let (done, durable) = completion();
        blocking_in_place(|| self.switch_to(snapshot, history.as_deref(), file, done))?;
        durable.await?;
        Ok(())
    }

    /// Checks that the snapshot does not contradict this replica's committed entries, which can never change.
    fn check_follows(&self, snapshot: &RaftLogSnapshot) -> Result<(), LogError> {
        let state = self.state.lock();
        if let Some(applied) = state.applied.filter(|applied| snapshot.last.index <= applied.index) {
            return Err(self.refuse(format!("it ends at {}, but {applied} is already applied", snapshot.last)));
        }
        let end = state.high_watermark;
        let stored = state.tail.offset_after(snapshot.last);
        if snapshot.next_offset < end || stored.is_some_and(|stored| stored != snapshot.next_offset) {
            let next = snapshot.next_offset;
            return Err(self.refuse(format!(
                "it continues at offset {next}, but the committed log ends at {end}, and the same entry here ends at {stored:?}"
            )));
        }
        Ok(())
    }

    /// Switches to the snapshot, both in memory and in the journal. The snapshot file must already be
    /// durable.
    fn switch_to(
        self: &Arc<Self>,
        snapshot: RaftLogSnapshot,
        history: Option<&Contents>,
        file: SnapshotFile,
        done: Completion,
    ) -> Result<(), LogError> {
        let mut applied = self.applied.lock();
        let (old, new) = (applied.last, snapshot.last);
        assert!(old.is_none_or(|old| old.index < new.index), "group {} installs {new} at {old:?}", self.id);
        if let StateMachine::Live(applier) = &mut applied.machine {
            let before = applier.snapshot();
            if let Err(error) = applier.restore(&snapshot.state) {
                applier.restore(&before)?;
                return Err(error.into());
            }
        } else {
            applied.machine = StateMachine::Encoded(snapshot.state);
        }
        applied.last = Some(snapshot.last);
        applied.membership = snapshot.membership;
        if let Some(segments) = &self.segments {
            segments.reset(snapshot.next_offset)?;
        }
        {
            let mut state = self.state.lock();
            let old_start = state.log_start;
            let (last, next_offset) = (snapshot.last, snapshot.next_offset);
            let install = Install { last, next_offset, state_len: file.length, state_crc: file.crc };
            if self.segments.is_some() {
                self.history.install(history);
                state.log_start = if history.is_some() { snapshot.log_start } else { next_offset };
            } else {
                state.log_start = state.log_start.max(snapshot.log_start);
            }
            if history.is_none() {
                state.early_start.confirm(next_offset);
            }
            state.tail.advance(last, next_offset);
            state.kept.clear();
            state.held_from = None;
            state.high_watermark = next_offset;
            state.applied = Some(last);
            state.purged = Some(last);
            state.committed = state.committed.max(Some(last));
            let retained = self.segments.as_ref().map(|_| RetainedSnapshot::durable(file, next_offset));
            state.snapshots.replace(file, retained);
            assert!(old_start <= state.log_start, "log start {old_start} goes back to {}", state.log_start);
            state.assert_order(self.id);
            if self.segments.is_some() && !mutant!(PointerIntoDeletedSegment) {
                // The journal may only point to the remaining entries, in a segment that is about to be deleted (R27).
                self.copy_tail(&state, |_| ());
            }
            let done = self.unstage_when_durable(None, done);
            self.submit(vec![Frame::new(self.id, &Change::Install(install))], true, done);
        }
        if let StateMachine::Live(applier) = &mut applied.machine {
            applier.applied();
        }
        if let Some(journal) = self.services.journal.get() {
            journal.space_detached();
        }
        Ok(())
    }

    fn refuse(&self, reason: String) -> LogError {
        LogError::Install { group: self.id, reason }
    }
}

/// Writes the snapshot file. The file and its name are durable on return.
fn write(disk: &dyn Disk, directory: &Path, file: SnapshotFile, bytes: &[u8]) -> std::io::Result<()> {
    disk.create_dir_all(directory)?;
    file.write(disk, directory, bytes)?;
    disk.sync_dir(directory)
}
