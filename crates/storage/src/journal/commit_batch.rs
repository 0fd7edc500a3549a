//! Stage 2, batch: selects the submissions to write and sync together.

use std::collections::BTreeSet;

use highwater_types::RaftGroupId;

use super::frame::Frame;
use super::submission::{Submission, SubmissionQueue};
use super::write::Writer;

/// Submissions from any number of Raft groups, appended to the journal in one write.
pub(super) struct CommitBatch {
    submissions: Vec<Submission>,
}

/// Result of polling the queue.
pub(super) enum Next {
    /// Submissions to write, and the writer.
    Batch(Box<Writer>, CommitBatch),
    /// The queue is empty.
    Idle(Box<Writer>),
    /// A submitting thread is using the writer for a direct write.
    Busy,
    /// The journal has failed, or the queue is empty and closed. Contains the writer unless the journal has
    /// failed.
    Closed(Option<Box<Writer>>),
}

impl CommitBatch {
    /// Takes the writer and the oldest submissions from the queue, up to a total of `bytes_max`. The first
    /// submission may exceed the limit.
    pub(super) fn next(queue: &SubmissionQueue, bytes_max: u64) -> Next {
        let mut queued = queue.lock();
        if queued.has_failed() {
            return Next::Closed(None);
        }
        let Some(writer) = queued.writer.take() else { return Next::Busy };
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
            (false, _) => Next::Batch(writer, Self { submissions }),
            (true, false) => Next::Idle(writer),
            (true, true) => Next::Closed(Some(writer)),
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
