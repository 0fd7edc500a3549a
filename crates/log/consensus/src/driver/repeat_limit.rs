//! Limits how many unanswered heartbeats a node repeats.
//!
//! When a node returns, each of its groups sends it a heartbeat. With thousands, most answers come after their timeout. If
//! all these groups tried again, the node would never work off its queue. So each answer allows two repetitions, as in
//! TCP's slow start.

/// For each round of the driver, even without answers. Up to 32 groups never wait.
const REPEATS_MIN: usize = 8;

#[derive(Default)]
pub(super) struct RepeatLimit {
    /// Repetitions that this round still allows.
    free: usize,
    answers: usize,
}

impl RepeatLimit {
    pub(super) fn begin_round(&mut self) {
        self.free = REPEATS_MIN + 2 * std::mem::take(&mut self.answers);
    }

    pub(super) fn note_answer(&mut self) {
        self.answers += 1;
    }

    /// Counts a repetition. Returns false if it has to wait.
    pub(super) fn admit(&mut self) -> bool {
        self.free.checked_sub(1).inspect(|left| self.free = *left).is_some()
    }
}
