//! The replicated state of the erasure of keys. It has one size, however many keys were erased.
//!
//! Invariant: `removed_below ≤ goal ≤ erasers_end`. All three only grow, so a late command does no harm.

use std::ops::Range;

use highwater_types::Offset;

/// The erasers of a partition, and what its leader has told the replicas about them.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ErasureState {
    /// No eraser lies between `removed_below` and this offset.
    #[prost(int64, tag = "1")]
    erasers_start: i64,
    /// The offset after the last eraser.
    #[prost(int64, tag = "2")]
    erasers_end: i64,
    #[prost(message, required, tag = "3")]
    pub(super) steps: ErasureSteps,
}

/// The command with which a leader moves an erasure on.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ErasureSteps {
    /// Each replica, and the bucket, removes what the erasers below this offset cancel.
    #[prost(int64, tag = "1")]
    goal: i64,
    /// A leader has done so up to here, for all the records that it serves.
    #[prost(int64, tag = "2")]
    removed_below: i64,
}

impl ErasureState {
    pub(crate) fn has_erasers(&self) -> bool {
        self.erasers_end > 0
    }

    pub(crate) fn note_eraser(&mut self, offset: Offset) {
        if self.erasers_end <= self.steps.removed_below {
            self.erasers_start = offset.0;
        }
        assert!(self.steps.goal <= offset.0, "a goal has passed the eraser at {offset} before it was applied");
        self.erasers_end = offset.next().0;
    }

    pub(crate) fn raise(&mut self, to: ErasureSteps) {
        let steps = &mut self.steps;
        steps.goal = steps.goal.max(to.goal).min(self.erasers_end);
        steps.removed_below = steps.removed_below.max(to.removed_below).min(steps.goal);
    }

    pub(crate) fn goal(&self) -> Offset {
        Offset(self.steps.goal)
    }

    /// Returns a range with all erasers from `offset` on. It is short unless a leader has come further than that.
    pub(super) fn erasers_from(&self, offset: Offset) -> Range<Offset> {
        let is_behind = offset.0 < self.steps.removed_below;
        Offset(if is_behind { offset.0 } else { offset.0.max(self.erasers_start) })..Offset(self.erasers_end)
    }

    /// Returns the steps of a leader that has come this far on its disk, and in all that it serves. Its next goal may
    /// not exceed `limit`. The erasers that arrive during a pass share the next one.
    pub(super) fn next_steps(&self, on_disk: Offset, served: Offset, limit: Offset) -> ErasureSteps {
        let waiting = self.erasers_from(self.goal());
        let end = waiting.end.min(limit);
        ErasureSteps {
            goal: if on_disk >= self.goal() && waiting.start < end { end.0 } else { self.steps.goal },
            removed_below: served.0.clamp(self.steps.removed_below, self.steps.goal),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_searches_only_the_recent_erasers_unless_its_replica_is_behind() {
        let mut state = ErasureState::default();
        let step = |state: &mut ErasureState, done, limit| {
            state.raise(state.next_steps(Offset(done), Offset(done), Offset(limit)));
            state.goal().0
        };
        state.note_eraser(Offset(100));
        assert_eq!(step(&mut state, 0, 100), 0, "an open transaction precedes the eraser");
        assert_eq!(step(&mut state, 0, 150), 101);
        state.note_eraser(Offset(200));
        assert_eq!(step(&mut state, 0, 250), 101, "the pass is still running");
        assert_eq!(state.erasers_from(Offset(0)), Offset(100)..Offset(201));
        assert_eq!([step(&mut state, 101, 250), step(&mut state, 201, 250)], [201, 201]);
        assert!(state.erasers_from(Offset(201)).is_empty());

        state.note_eraser(Offset(9000));
        assert_eq!(state.erasers_from(Offset(201)), Offset(9000)..Offset(9001));
        assert_eq!(state.erasers_from(Offset(101)), Offset(101)..Offset(9001));
    }
}
