//! Determines when each record is due. The caller provides the current time.
//!
//! With a fixed rate, record `n`, counted across all producers, is due at `n / rate`. A record that is sent
//! late keeps its due time, so the delay counts as latency.

use std::time::Duration;

/// How long to keep sending overdue records after the planned end of a run.
const LATE_MAX: Duration = Duration::from_secs(1);

/// Total load of all producers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Load {
    /// Records per second. `None` means as fast as possible.
    pub(super) rate: Option<u64>,
    pub(super) records: Option<u64>,
    pub(super) duration: Option<Duration>,
}

/// Limit at which a run ends. The progress bar shows progress toward it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RunLength {
    Records(u64),
    Time(Duration),
    Unbounded,
}

/// Schedule of one producer. Producers take turns: with n producers, each one sends every n-th record.
#[derive(Debug)]
pub(super) struct Schedule {
    load: Load,
    producers: u64,
    /// Index of the producer's next record, counted across all producers.
    next: u64,
}

/// What a producer does next. Times are relative to the start of the run.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Send a record with this due time.
    Send(Duration),
    /// Nothing is due before this time.
    WaitUntil(Duration),
    End,
}

impl Load {
    /// Returns the schedule of producer number `index`, counting from 0.
    pub(super) fn share(self, index: u64, producers: u64) -> Schedule {
        Schedule { load: self, producers, next: index }
    }

    pub(super) fn length(&self) -> RunLength {
        match (self.total(), self.duration) {
            (Some(records), _) if self.records.is_some() => RunLength::Records(records),
            (_, Some(duration)) => RunLength::Time(duration),
            (_, None) => RunLength::Unbounded,
        }
    }

    /// Returns the total number of records, or `None` if it depends on the cluster's speed.
    pub(super) fn total(&self) -> Option<u64> {
        let in_time = self.rate.zip(self.duration).map(|(rate, duration)| {
            let due = (duration.as_nanos() * u128::from(rate)).div_ceil(NANOS_PER_SECOND);
            u64::try_from(due).unwrap_or(u64::MAX)
        });
        in_time.into_iter().chain(self.records).min()
    }
}

const NANOS_PER_SECOND: u128 = 1_000_000_000;

impl Schedule {
    /// Returns the next step. Returning [`Step::Send`] counts the record as sent.
    pub(super) fn step(&mut self, now: Duration) -> Step {
        let Load { rate, records, duration } = self.load;
        if records.is_some_and(|records| self.next >= records) {
            return Step::End;
        }
        let due = match rate {
            Some(rate) => {
                let nanos = u128::from(self.next) * NANOS_PER_SECOND / u128::from(rate);
                Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
            }
            None => now,
        };
        if duration.is_some_and(|end| due >= end || now >= end.saturating_add(LATE_MAX)) {
            return Step::End;
        }
        if due > now {
            return Step::WaitUntil(due);
        }
        self.next += self.producers;
        Step::Send(due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: fn(u64) -> Duration = Duration::from_millis;

    fn load(rate: Option<u64>, records: Option<u64>, duration: Option<u64>) -> Load {
        Load { rate, records, duration: duration.map(MS) }
    }

    #[test]
    fn overdue_records_keep_their_due_times() {
        let mut schedule = load(Some(100), None, Some(1000)).share(0, 1);
        assert_eq!(schedule.step(MS(0)), Step::Send(MS(0)));
        assert_eq!(schedule.step(MS(1)), Step::WaitUntil(MS(10)));
        // The producer was blocked for 34 ms.
        assert_eq!(schedule.step(MS(35)), Step::Send(MS(10)));
        assert_eq!(schedule.step(MS(35)), Step::Send(MS(20)));
        assert_eq!(schedule.step(MS(35)), Step::Send(MS(30)));
        assert_eq!(schedule.step(MS(35)), Step::WaitUntil(MS(40)));
    }

    #[test]
    fn producers_together_send_every_record_once() {
        for (load, expected) in [
            (load(Some(1000), None, Some(100)), 100),
            (load(Some(1000), Some(7), Some(100)), 7),
            (load(Some(3), None, Some(1000)), 3),
            (load(None, Some(10), None), 10),
        ] {
            assert_eq!(load.total(), Some(expected), "{load:?}");
            let sent = |index| {
                let mut schedule = load.share(index, 3);
                std::iter::from_fn(|| (schedule.step(MS(999)) != Step::End).then_some(())).count()
            };
            assert_eq!((0..3).map(sent).sum::<usize>() as u64, expected, "{load:?}");
        }
        assert_eq!(load(None, None, Some(100)).total(), None);
    }

    #[test]
    fn a_late_load_ends_one_second_after_its_duration() {
        let mut schedule = load(Some(1000), None, Some(100)).share(0, 1);
        assert_eq!(schedule.step(MS(500)), Step::Send(MS(0)));
        assert_eq!(schedule.step(MS(100) + LATE_MAX), Step::End);
        let mut unpaced = load(None, None, Some(100)).share(0, 1);
        assert_eq!(unpaced.step(MS(99)), Step::Send(MS(99)));
        assert_eq!(unpaced.step(MS(100)), Step::End);
    }
}
