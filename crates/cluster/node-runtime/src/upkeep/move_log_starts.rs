//! Commits the log starts that this node's leaders have chosen, and the ages of records from which later ones follow. Lets
//! the node's full followers learn the log starts of their leaders.
//!
//! Each partition works in a task of its own, so that one which cannot commit delays no other (R29).

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_consensus::RaftGroup;
use highwater_partition::{AgeMark, LogStartReason, Partition, PartitionError};
use highwater_types::{Offset, PartitionId, limits};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// A round waits this long for its moves, so that it usually frees their segments too.
const PATIENCE: Duration = Duration::from_secs(1);

/// The work in progress, at most one of each kind for each partition. It ends when this is dropped.
#[derive(Default)]
pub(super) struct LogStartMoves {
    running: BTreeSet<(PartitionId, Work)>,
    tasks: JoinSet<(PartitionId, Work)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    Move,
    /// Marks that wait for a full disk must not delay the move that frees it.
    Date,
}

impl LogStartMoves {
    /// Begins to commit what retention has found `due`, or else what an earlier attempt or a follower has announced.
    pub(super) fn commit(&mut self, partition: &Partition, due: Option<(Offset, LogStartReason)>) {
        let announced =
            partition.log().announced_start().filter(|start| due.is_none_or(|(due, _)| due < *start));
        let Some((start, reason)) = announced.map(|start| (start, LogStartReason::DeleteRecords)).or(due)
        else {
            return;
        };
        if partition.status().is_leader {
            self.begin((partition.id(), Work::Move), commit(partition.clone(), start, reason));
        }
    }

    /// Begins to commit the marks that retention has made.
    pub(super) fn date_records(&mut self, partition: &Partition, marks: Vec<AgeMark>) {
        if marks.is_empty() {
            return;
        }
        let partition = partition.clone();
        self.begin((partition.id(), Work::Date), async move {
            if let Err(error) = partition.date_records(marks).await {
                tracing::debug!(partition = %partition.id(), %error, "the ages of records will be stored later");
            }
        });
    }

    /// Begins to ask a follower's leader where the log starts.
    pub(super) fn follow(&mut self, partition: PartitionId, group: RaftGroup) {
        self.begin((partition, Work::Move), async move {
            if let Some(log_start) = group.follow_log_starts().await {
                tracing::info!(%partition, %log_start, "a replica without room deletes records ahead of its log");
            }
        });
    }

    fn begin(&mut self, key: (PartitionId, Work), work: impl Future<Output = ()> + Send + 'static) {
        if self.running.insert(key) {
            self.tasks.spawn(async move {
                work.await;
                key
            });
        }
    }

    /// Waits a moment for the moves in progress. The others go on.
    pub(super) async fn settle(&mut self) {
        let deadline = Instant::now() + PATIENCE;
        while let Ok(Some(ended)) = timeout_at(deadline, self.tasks.join_next()).await {
            self.running.remove(&ended.expect("a move does not panic, and is not aborted alone"));
        }
    }
}

async fn commit(partition: Partition, log_start: Offset, reason: LogStartReason) {
    let (id, deadline) = (partition.id(), Instant::now() + Duration::from_millis(limits::ADMIN_TIMEOUT_MS));
    match partition.move_log_start(log_start, reason, deadline).await {
        Ok(()) if reason == LogStartReason::DeleteRecords => {}
        Ok(()) => {
            tracing::info!(partition = %id, %log_start, ?reason, "retention moved the log start");
            warn_of_cut_transaction(&partition, log_start);
        }
        Err(PartitionError::Stopped | PartitionError::NotLeader { .. }) => {}
        Err(error) => {
            tracing::warn!(partition = %id, %error, "the log start was not moved and will be tried again")
        }
    }
}

/// Retention does not wait for a transaction, because one stuck producer could then fill the disk.
fn warn_of_cut_transaction(partition: &Partition, log_start: Offset) {
    if let Some(open) = partition.open_transactions().into_iter().find(|open| open.first_offset < log_start) {
        tracing::warn!(partition = %partition.id(), producer = %open.producer, first_offset = %open.first_offset, %log_start, "retention deleted records that an open transaction still held back; raise the retention, or shorten the transactions");
    }
}
