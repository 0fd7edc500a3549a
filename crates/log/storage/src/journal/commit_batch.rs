//! Stage 2, batch: selects the submissions to write and sync together.

use std::collections::BTreeSet;

use highwater_types::RaftGroupId;

use super::frame::Frame;
use super::submission::{Submission, SubmissionQueue};

/// Submissions from any number of Raft groups, appended to the journal in one write.
pub(super) struct CommitBatch {
    submissions: Vec<Submission>,
}

/// Result of polling the queue.
pub(super) enum Next {
    Batch(CommitBatch),
    /// The queue is empty.
    Idle,
    /// The queue is empty and closed.
    Closed,
}

impl CommitBatch {
    /// Takes the oldest submissions from the queue, up to a total of `bytes_max`. The first
    /// submission may exceed the limit.
    pub(super) fn next(queue: &SubmissionQueue, bytes_max: u64) -> Next {
        let mut queued = queue.lock();
        let mut submissions = Vec::new();
        let mut bytes = 0;
        while let Some(next) = queued.next_due() {
            bytes += next.len() as u64;
            if !submissions.is_empty() && bytes > bytes_max {
                break;
            }
            submissions.extend(queued.submissions.pop_front());
        }
        match (submissions.is_empty(), queued.is_closing) {
            (false, _) => Next::Batch(Self { submissions }),
            (true, false) => Next::Idle,
            (true, true) => Next::Closed,
        }
    }

    /// Returns whether the batch contains any frames. A submission without frames only waits for all earlier
    /// submissions to complete.
    pub(super) fn has_frames(&self) -> bool {
        self.submissions.iter().any(|submission| !submission.frames.is_empty())
    }

    pub(super) fn frames(&self) -> impl Iterator<Item = &Frame> {
        self.submissions.iter().flat_map(|submission| &submission.frames)
    }

    pub(super) fn submissions_mut(&mut self) -> &mut [Submission] {
        &mut self.submissions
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
