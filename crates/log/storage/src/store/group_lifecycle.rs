//! Creates, resets and removes Raft groups.

use std::path::Path;
use std::sync::Arc;

use highwater_types::{Incarnation, Offset, RaftGroupId};

use super::{Store, StoreError};
use crate::disk::{Disk, blocking};
use crate::journal::frame::{Change, Frame, NewIncarnation};
use crate::journal::{Completion, Submission, completion};
use crate::layout;
use crate::raft_log::{InitialState, RaftLog, RaftLogOptions, ReplicaIdentity};
use crate::segment::SegmentedLog;

impl Store {
    /// Creates the log of a group, or returns the existing one. The group becomes durable no later than its
    /// first vote.
    ///
    /// # Errors
    /// Returns an error if the group is still being removed, or if the store is quarantined.
    pub fn create_group(&self, id: RaftGroupId, options: RaftLogOptions) -> Result<Arc<RaftLog>, StoreError> {
        Ok(self.create(id, options, None, Box::new(|_| ()))?.0)
    }

    /// Creates the log of a replica that has its own incarnation, or returns the existing log. The new replica
    /// is not bound by the votes and acknowledgements of any earlier replica. Use this if the node might have
    /// hosted another replica of the group before.
    ///
    /// The log is durable on return. A cancelled call may still create the log, in which case the replica's
    /// incarnation becomes durable no later than its first vote.
    ///
    /// # Errors
    /// Returns an error in the same cases as [`Store::create_group`], or if the journal fails.
    pub async fn create_group_as(
        &self,
        id: RaftGroupId,
        options: RaftLogOptions,
        incarnation: Incarnation,
    ) -> Result<Arc<RaftLog>, StoreError> {
        let (done, durable) = completion();
        let (log, is_new) = self.create(id, options, Some(incarnation), done)?;
        if is_new {
            durable.await?;
        }
        Ok(log)
    }

    /// Returns the log of a group, creating it if necessary, and whether the log is new. `done` is called only
    /// for a new log.
    fn create(
        &self,
        id: RaftGroupId,
        options: RaftLogOptions,
        incarnation: Option<Incarnation>,
        done: Completion,
    ) -> Result<(Arc<RaftLog>, bool), StoreError> {
        let journal = self.running_journal()?;
        let mut groups = self.groups.write();
        if let Some(log) = groups.get(&id) {
            return Ok((log.clone(), false));
        }
        if self.removed.lock().contains(&id) {
            let busy = std::io::ErrorKind::ResourceBusy.into();
            return Err(StoreError::io("creating a group that is still being removed")(busy));
        }
        let identity = incarnation.map_or_else(ReplicaIdentity::default, ReplicaIdentity::new_member);
        let log = RaftLog::open(self.empty_state(id, options, identity), self.services.clone());
        let new_incarnation = incarnation
            .map(|incarnation| Change::NewIncarnation(NewIncarnation { incarnation, is_empty: false }));
        let changes = std::iter::once(Change::Create(options.encode())).chain(new_incarnation);
        let frames = changes.map(|change| Frame::new(id, &change)).collect();
        journal.submit(Submission {
            group: id,
            frames,
            sync: incarnation.is_some(),
            done,
            direct_target: None,
        });
        groups.insert(id, log.clone());
        Ok((log, true))
    }

    fn empty_state(&self, id: RaftGroupId, options: RaftLogOptions, identity: ReplicaIdentity) -> InitialState {
        let segments = options.segments.map(|segment_options| {
            Arc::new(SegmentedLog::create(
                self.services.disk.clone(),
                layout::group_directory(id),
                segment_options,
                self.maps.clone(),
                Offset::ZERO,
            ))
        });
        InitialState::empty(id, options, segments, identity)
    }

    /// Discards all data, corrupt or not, in this node's replica of a group, and gives the replica a new
    /// incarnation with an empty log. The reset is atomic, and durable on return.
    ///
    /// The replica's files are deleted. To keep them, move them away first. After this call, the group's old
    /// log must not be used any more.
    ///
    /// # Errors
    /// Returns an error if the group does not exist, or if the journal or the disk fails. The call can be
    /// retried.
    pub async fn reset_group(
        &self,
        id: RaftGroupId,
        options: RaftLogOptions,
        incarnation: Incarnation,
    ) -> Result<Arc<RaftLog>, StoreError> {
        let journal = self.running_journal()?;
        // Wait for any running checkpoint, because it might still be syncing the old log's files.
        let no_checkpoint = Arc::clone(&self.checkpoints).lock_owned().await;
        let disk = self.services.disk.clone();
        if let Some(log) = self.group(id) {
            log.until_allocated().await;
        }
        let (done, durable) = completion();
        {
            let groups = self.groups.read();
            if !groups.contains_key(&id) {
                let missing = std::io::ErrorKind::NotFound.into();
                return Err(StoreError::io("resetting a replica that does not exist")(missing));
            }
            groups[&id].history().close();
            let reset = Change::NewIncarnation(NewIncarnation { incarnation, is_empty: true });
            let changes = [reset, Change::Options(options.encode())];
            let frames = changes.iter().map(|change| Frame::new(id, change)).collect();
            journal.submit(Submission { group: id, frames, sync: true, done, direct_target: None });
        }
        durable.await?;
        // No checkpoint may list the old log from here on, because a replay after it would miss the reset.
        let (deleted, _no_checkpoint) =
            blocking(&*self.services.disk, move || (delete_group_data(&*disk, id), no_checkpoint)).await;
        let deleted = deleted.map_err(StoreError::io("deleting the files of a reset replica"));
        let mut initial = self.empty_state(id, options, ReplicaIdentity::new_member(incarnation));
        // The old log is gone in any case, but the new one must not meet its files.
        initial.quarantine = deleted.as_ref().err().map(StoreError::to_string);
        let log = RaftLog::open(initial, self.services.clone());
        self.groups.write().insert(id, log.clone());
        deleted.map(|()| log)
    }

    /// Removes a group and deletes its data. The removal is durable on return. Call this only after a
    /// tombstone has been committed and its grace period has ended, or after the replica's move to another
    /// node has been committed (R10). The group's log must not be used afterwards. Readers' slices remain
    /// valid.
    ///
    /// # Errors
    /// Returns an error if the journal or the disk fails. The call can be retried, even after a restart.
    pub async fn remove_group(&self, id: RaftGroupId) -> Result<(), StoreError> {
        let journal = self.running_journal()?;
        if let Some(log) = self.group(id) {
            log.until_allocated().await;
        }
        let (done, durable) = completion();
        {
            let mut groups = self.groups.write();
            if groups.remove(&id).inspect(|log| log.history().close()).is_none()
                && !self.removed.lock().contains(&id)
            {
                return Ok(());
            }
            self.removed.lock().insert(id);
            let frames = vec![Frame::new(id, &Change::Remove)];
            journal.submit(Submission { group: id, frames, sync: true, done, direct_target: None });
        }
        durable.await?;
        // Wait for any running checkpoint, because it might have captured the group and still be syncing its
        // files.
        let no_checkpoint = Arc::clone(&self.checkpoints).lock_owned().await;
        let disk = self.services.disk.clone();
        let deleted = blocking(&*self.services.disk, move || {
            let _no_checkpoint = no_checkpoint;
            delete_group_data(&*disk, id)
        });
        deleted.await.map_err(StoreError::io("deleting a partition's data"))?;
        self.removed.lock().remove(&id);
        Ok(())
    }
}

/// Deletes a partition's directory, and then the topic's directory if it is empty.
pub(super) fn delete_group_data(disk: &dyn Disk, id: RaftGroupId) -> std::io::Result<()> {
    let directory = layout::group_directory(id);
    let Some(topic) = directory.parent().map(Path::to_path_buf) else {
        return Ok(());
    };
    let existed = disk.exists(&directory)?;
    if existed {
        disk.remove_dir_all(&directory)?;
    }
    let is_topic_directory = topic != Path::new(layout::TOPICS);
    if is_topic_directory && disk.exists(&topic)? && disk.list(&topic)?.is_empty() {
        disk.remove_dir_all(&topic)?;
        disk.sync_dir(Path::new(layout::TOPICS))?;
    } else if existed {
        disk.sync_dir(&topic)?;
    }
    Ok(())
}
