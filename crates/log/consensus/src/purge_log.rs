//! Has openraft purge the start of a group's log. The log itself decides how far.

use std::sync::Arc;
use std::time::Duration;

use highwater_storage::LogId;
use highwater_storage::disk::blocking_in_place;

use crate::error::ConsensusError;
use crate::openraft_adapter::convert::fatal_error;
use crate::raft_group::RaftGroup;

/// Timeout for building the snapshot that a purge needs. After a timeout, the next checkpoint retries the
/// purge.
const PURGE_DEADLINE: Duration = Duration::from_secs(10);

impl RaftGroup {
    /// Purges the log up to its [purge point](highwater_storage::RaftLog::purge_point), if there is one. A leader postpones
    /// this while it sends those entries to a follower.
    ///
    /// # Errors
    /// Returns an error if the group has stopped, or if the snapshot required by the purge takes too long.
    pub(crate) async fn purge(&self) -> Result<(), ConsensusError> {
        let (Some(raft), Some(upto)) = (self.raft(), self.log().purge_point()) else {
            return Ok(());
        };
        let applied = self.log().applied_id();
        assert!(Some(upto) <= applied, "group {} would purge to {upto}, beyond {applied:?}", self.id());
        // Skip the purge, because its snapshot cannot be built before the blocked entry has been applied.
        if self.shared.apply_retry.is_waiting() {
            return Ok(());
        }
        let trigger = raft.trigger();
        trigger.snapshot().await.map_err(|fatal| fatal_error(&fatal))?;
        let wait = raft.wait(Some(PURGE_DEADLINE));
        let reached = wait.metrics(
            |metrics| metrics.snapshot.is_some_and(|snapshot| snapshot.index() >= upto.index.0),
            "the snapshot that lets the log be purged",
        );
        reached.await.map_err(|error| ConsensusError::Failed { reason: error.to_string() })?;
        trigger.purge_log(upto.index.0).await.map_err(|fatal| fatal_error(&fatal))?;
        if self.shared.purges.send_replace(Some(upto)) == Some(upto) {
            self.finish_postponed_purge(upto).await;
        }
        Ok(())
    }

    /// If a leader steps down with a postponed purge, openraft never resumes it, and ignores a second request for the same
    /// entry. An idle partition would keep its deleted records.
    ///
    /// The core starts no new read of entries that it has agreed to purge. Running on its task keeps this purge apart from
    /// its other changes to the log, and from the removal of the group.
    async fn finish_postponed_purge(&self, upto: LogId) {
        let Some(raft) = self.raft() else { return };
        let (group, log) = (self.id(), Arc::clone(self.log()));
        let request = raft.external_request(move |state| {
            if !state.server_state.is_leader()
                && let Err(error) = blocking_in_place(|| log.purge(upto))
            {
                tracing::warn!(%group, %error, "purged segments were not released; the next checkpoint tries again");
            }
        });
        // A group that has stopped has nothing to purge.
        let _ = request.await;
    }
}
