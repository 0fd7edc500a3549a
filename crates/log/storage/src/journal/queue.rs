//! The submissions that the commit loop has not taken yet.
//!
//! ```text
//! submit ─▶ due ─────────────────────────────────────────▶ commit batch
//!            │ large record batches              ▲ pointers
//!            └─▶ the group's line ─▶ direct write ┘
//! ```
//!
//! While a group has a *line*, its later submissions join that line. Groups may thus overtake each other, but each keeps
//! its own order (R15). A *barrier* waits for everything that was submitted before it (R12).
//!
//! Invariant: a group's submissions are in order: those in `due`, those of its direct write, and those in its line.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Wake;
use std::time::Duration;

use highwater_types::{RaftGroupId, mutant};
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::error::JournalError;
use super::submission::Submission;

pub(super) struct SubmissionQueue {
    queued: Mutex<Queued>,
    /// Wakes the commit thread.
    filled: Condvar,
    /// Wakes the commit task, which replaces the commit thread on a simulated disk.
    wake_task: Arc<Notify>,
}

#[derive(Default)]
pub(super) struct Queued {
    /// Ready for a commit batch.
    pub(super) due: VecDeque<Waiting>,
    lines: BTreeMap<RaftGroupId, Line>,
    barriers: VecDeque<Waiting>,
    next_number: u64,
    pub(super) is_closing: bool,
    /// Whether the commit loop should wait for more submissions. See `Journal::submit_with_others`.
    pub(super) is_plugged: bool,
    pub(super) failure: Option<JournalError>,
}

/// A submission in the queue.
pub(super) struct Waiting {
    pub(super) submission: Submission,
    /// Increases from one submission to the next.
    number: u64,
    /// `None` until a direct write has had its turn. Then the number of bytes by which that has shrunk the frames.
    pub(super) bypassed: Option<usize>,
}

/// The submissions of a group that wait for its direct write, or behind it.
struct Line {
    /// Number of the oldest submission, which the direct write may have taken.
    oldest: u64,
    waiting: VecDeque<Waiting>,
    /// When the direct write began.
    began: Option<Instant>,
}

impl SubmissionQueue {
    pub(super) fn new(wake_task: Arc<Notify>) -> Self {
        Self { queued: Mutex::default(), filled: Condvar::new(), wake_task }
    }

    /// Returns the locked queue if the submission is due.
    pub(super) fn push(&self, submission: Submission) -> Option<MutexGuard<'_, Queued>> {
        let (mut queued, waiting) = self.admit(submission)?;
        let Submission { group, direct_target, .. } = &waiting.submission;
        let overtakes = mutant!(StagingOvertaken) && direct_target.is_none();
        if let Some(line) = queued.lines.get_mut(group).filter(|_| !overtakes) {
            line.waiting.push_back(waiting);
            return None;
        }
        queued.due.push_back(waiting);
        Some(queued)
    }

    pub(super) fn push_barrier(&self, barrier: Submission) {
        let Some((mut queued, waiting)) = self.admit(barrier) else { return };
        queued.barriers.push_back(waiting);
        self.unplug(queued);
    }

    /// Numbers a submission, or fails it.
    fn admit(&self, submission: Submission) -> Option<(MutexGuard<'_, Queued>, Waiting)> {
        let mut queued = self.queued.lock();
        if let Some(error) = queued.failure.clone().or(queued.is_closing.then_some(JournalError::Closed)) {
            drop(queued);
            (submission.done)(Err(error));
            return None;
        }
        let number = queued.next_number;
        queued.next_number += 1;
        Some((queued, Waiting { submission, number, bypassed: None }))
    }

    /// Takes the submissions at the front of a group's line, for as long as `takes` returns true.
    pub(super) fn begin_direct_write(
        &self,
        group: RaftGroupId,
        mut takes: impl FnMut(&Waiting) -> bool,
    ) -> Vec<Waiting> {
        let mut queued = self.queued.lock();
        let line = queued.lines.get_mut(&group).expect("only its direct write ends a line");
        line.began = Some(Instant::now());
        std::iter::from_fn(|| line.waiting.pop_front_if(|next| takes(next))).collect()
    }

    /// Makes the submissions of a direct write due, and those in the line behind them. A `failure` ends the journal.
    pub(super) fn end_direct_write(
        &self,
        group: RaftGroupId,
        taken: Vec<Waiting>,
        failure: Option<JournalError>,
    ) {
        let mut queued = self.queued.lock();
        let line = queued.lines.remove(&group).expect("only its direct write ends a line");
        let returned = taken.iter().chain(&line.waiting);
        assert!(returned.is_sorted_by_key(|waiting| waiting.number), "group {group} changes its order");
        queued.due.extend(taken.into_iter().chain(line.waiting));
        queued.failure = queued.failure.take().or(failure);
        self.unplug(queued);
    }

    /// Returns for how long the oldest direct write has been running.
    pub(super) fn stalled_for(&self) -> Duration {
        let began = self.queued.lock().lines.values().filter_map(|line| line.began).min();
        began.map_or(Duration::ZERO, |began| began.elapsed())
    }

    fn unplug(&self, mut queued: MutexGuard<'_, Queued>) {
        queued.is_plugged = false;
        drop(queued);
        self.wake_commit_loop();
    }

    pub(super) fn wake_commit_loop(&self) {
        self.filled.notify_one();
        self.wake_task.notify_one();
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Queued> {
        self.queued.lock()
    }

    /// Blocks until the commit loop has something to do.
    pub(super) fn wait(&self) {
        let mut queued = self.queued.lock();
        while !queued.is_ready() {
            self.filled.wait(&mut queued);
        }
    }

    /// Like [`SubmissionQueue::wait`], but returns false if there is nothing to do within `limit`.
    pub(super) fn wait_for(&self, limit: Duration) -> bool {
        let mut queued = self.queued.lock();
        self.filled.wait_while_for(&mut queued, |queued| !queued.is_ready(), limit);
        queued.is_ready()
    }

    /// Async version of [`SubmissionQueue::wait`], for the commit task. May return spuriously.
    pub(super) async fn woken(&self) {
        self.wake_task.notified().await;
    }

    /// Rejects later submissions with `error`. Returns the queued ones, apart from those in lines: they become due when
    /// their direct write ends.
    pub(super) fn fail(&self, error: &JournalError) -> Vec<Submission> {
        let queued = &mut *self.queued.lock();
        queued.failure = Some(error.clone());
        queued.due.drain(..).chain(queued.barriers.drain(..)).map(|waiting| waiting.submission).collect()
    }

    /// Blocks until no direct write uses the disk.
    pub(super) fn wait_for_direct_writes(&self) {
        self.filled.wait_while(&mut self.queued.lock(), |queued| !queued.lines.is_empty());
    }

    /// Stops accepting submissions. The commit loop still writes the queued ones.
    pub(super) fn close(&self) {
        let mut queued = self.queued.lock();
        queued.is_closing = true;
        self.unplug(queued);
    }
}

impl Wake for SubmissionQueue {
    fn wake(self: Arc<Self>) {
        self.unplug(self.queued.lock());
    }
}

impl Waiting {
    pub(super) fn may_bypass(&self) -> bool {
        self.submission.direct_target.is_some() && self.bypassed.is_none()
    }
}

impl Queued {
    /// Returns the number of groups that have a line.
    pub(super) fn line_count(&self) -> usize {
        self.lines.len()
    }

    /// Gives each of these sorted groups a line, with its submissions from the first append on that no direct write has had.
    pub(super) fn line_up(&mut self, groups: &[RaftGroupId]) {
        assert!(groups.iter().all(|group| !self.lines.contains_key(group)), "a group gets a second line");
        for waiting in std::mem::take(&mut self.due) {
            let group = waiting.submission.group;
            let is_next = waiting.may_bypass() || self.lines.contains_key(&group);
            if groups.binary_search(&group).is_err() || !is_next {
                self.due.push_back(waiting);
                continue;
            }
            let new = || Line { oldest: waiting.number, waiting: VecDeque::new(), began: None };
            self.lines.entry(group).or_insert_with(new).waiting.push_back(waiting);
        }
    }

    /// Returns whether an earlier submission of the same group is still in its line.
    pub(super) fn overtakes_line(&self, waiting: &Waiting) -> bool {
        self.lines.get(&waiting.submission.group).is_some_and(|line| line.oldest < waiting.number)
    }

    /// Takes the oldest barrier, unless an earlier submission is still queued.
    pub(super) fn pop_barrier(&mut self) -> Option<Submission> {
        self.is_barrier_due().then(|| self.barriers.pop_front())?.map(|barrier| barrier.submission)
    }

    fn is_barrier_due(&self) -> bool {
        let lines = self.lines.values().map(|line| line.oldest).filter(|_| !mutant!(BarrierSkipsStaging));
        let mut others = self.due.iter().map(|waiting| waiting.number).chain(lines);
        self.barriers.front().is_some_and(|barrier| others.all(|other| other > barrier.number))
    }

    /// Returns whether the journal is closing, and has written all submissions.
    pub(super) fn is_closed(&self) -> bool {
        self.is_closing && self.due.is_empty() && self.lines.is_empty() && self.barriers.is_empty()
    }

    /// Returns whether the commit loop has something to do: write submissions or exit.
    fn is_ready(&self) -> bool {
        let has_work = !self.is_plugged && (!self.due.is_empty() || self.is_barrier_due());
        has_work || self.is_closed() || self.failure.is_some()
    }
}
