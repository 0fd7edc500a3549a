//! Stage 3, batch: selects the submissions to write and sync together.

use std::collections::BTreeSet;

use highwater_types::RaftGroupId;

use super::direct_writes::DirectWriter;
use super::error::JournalError;
use super::frame::Frame;
use super::queue::SubmissionQueue;
use super::submission::Submission;

/// Submissions from any number of Raft groups, appended to the journal in one write.
#[derive(Default)]
pub(super) struct CommitBatch {
    submissions: Vec<Submission>,
    /// Bytes that have gone to the segments instead.
    pub(super) bypassed: usize,
}

/// Result of polling the queue.
pub(super) enum Next {
    Batch(CommitBatch),
    /// No submission is due.
    Idle,
    /// The queue is empty and closed.
    Closed,
}

impl CommitBatch {
    /// Starts the direct writes that are worthwhile. Then takes the oldest submissions from the queue, up to a total of
    /// `bytes_max`. The first submission may exceed the limit.
    ///
    /// # Errors
    /// Returns the error of a direct write that has failed.
    pub(super) fn next(
        queue: &SubmissionQueue,
        direct: &DirectWriter,
        bytes_max: u64,
    ) -> Result<Next, JournalError> {
        let mut queued = queue.lock();
        queued.failure.clone().map_or(Ok(()), Err)?;
        if queued.is_closed() {
            return Ok(Next::Closed);
        }
        if queued.is_plugged {
            return Ok(Next::Idle);
        }
        let lined_up = direct.line_up(&mut queued);
        let (mut batch, mut bytes) = (Self::default(), 0);
        while let Some(next) = queued.due.pop_front_if(|next| {
            bytes += next.submission.len() as u64;
            batch.submissions.is_empty() || bytes <= bytes_max
        }) {
            assert!(
                !queued.overtakes_line(&next),
                "group {} overtakes its direct write",
                next.submission.group
            );
            batch.bypassed += next.bypassed.unwrap_or(0);
            batch.submissions.push(next.submission);
        }
        batch.submissions.extend(std::iter::from_fn(|| queued.pop_barrier()));
        drop(queued);
        direct.start(lined_up);
        Ok(if batch.submissions.is_empty() { Next::Idle } else { Next::Batch(batch) })
    }

    /// Returns whether the batch contains any frames. A submission without frames only waits for earlier ones.
    pub(super) fn has_frames(&self) -> bool {
        self.submissions.iter().any(|submission| !submission.frames.is_empty())
    }

    pub(super) fn frames(&self) -> impl Iterator<Item = &Frame> {
        self.submissions.iter().flat_map(|submission| &submission.frames)
    }

    pub(super) fn into_submissions(self) -> Vec<Submission> {
        self.submissions
    }

    /// Splits the batch into submissions that can be acknowledged right after the write, and submissions that
    /// must wait for the sync. If a submission has to wait, so do all later ones of the same Raft group (R15).
    pub(super) fn split_by_sync(self) -> (Vec<Submission>, Vec<Submission>) {
        if self.submissions.iter().all(|submission| submission.sync) {
            return (Vec::new(), self.submissions);
        }
        let mut syncing: BTreeSet<RaftGroupId> = BTreeSet::new();
        let mut after_write = Vec::new();
        let mut after_sync = Vec::new();
        for submission in self.submissions {
            if submission.sync || syncing.contains(&submission.group) {
                syncing.insert(submission.group);
                after_sync.push(submission);
            } else {
                after_write.push(submission);
            }
        }
        (after_write, after_sync)
    }
}
