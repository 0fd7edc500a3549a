//! A node's samples, in two rings for each series: ten minutes in ticks of five seconds, and a day in steps of five
//! minutes. Ticks are counted from the Unix epoch, so those of all nodes fit together. Uses no clock.

use std::collections::HashMap;

use highwater_proto::v1::Metric;
use highwater_routing::HostName;

pub(crate) const TICK_MS: u32 = 5000;
const RECENT_TICKS: usize = 120;
const DAY_STEPS: usize = 288;
const TICKS_PER_DAY_STEP: usize = 60;
/// About 35 MB. A series that has been 0 for a day takes no place.
const SERIES_MAX: usize = 20_000;
/// A longer gap between two samples means that the clock was set, or that the machine slept.
const GAP_TICKS_MAX: usize = 720;

/// A metric, with the name of its topic or group, or with a [`queue_name`]. The cluster has the empty name.
pub(crate) type SeriesId = (Metric, String);
/// Has no entry for a value of 0.
pub(crate) type Sample = HashMap<SeriesId, f32>;

/// Which of the two rings to read.
#[derive(Clone, Copy)]
pub(crate) enum Period {
    Recent,
    Day,
}

impl Period {
    pub(crate) fn ticks_per_step(self) -> usize {
        match self {
            Self::Recent => 1,
            Self::Day => TICKS_PER_DAY_STEP,
        }
    }

    fn steps(self) -> usize {
        match self {
            Self::Recent => RECENT_TICKS,
            Self::Day => DAY_STEPS,
        }
    }
}

/// Invariant: each series has a value for each tick in `first..=last`, as far as its rings reach.
#[derive(Default)]
pub(crate) struct History {
    series: HashMap<SeriesId, Box<Series>>,
    first: usize,
    last: usize,
}

struct Series {
    recent: [f32; RECENT_TICKS],
    /// The ticks of each step, combined.
    day: [f32; DAY_STEPS],
    last_nonzero: usize,
}

impl History {
    /// Stores a sample for all ticks since the last one. Its rates must be the means over that time.
    pub(crate) fn record(&mut self, tick: usize, sample: &Sample) {
        if tick.abs_diff(self.last) > GAP_TICKS_MAX {
            *self = Self { series: HashMap::new(), first: tick, last: tick.saturating_sub(1) };
        }
        for id in sample.keys() {
            if !self.series.contains_key(id) && self.has_room_for(id) {
                let series = Series { recent: [0.0; RECENT_TICKS], day: [0.0; DAY_STEPS], last_nonzero: tick };
                self.series.insert(id.clone(), Box::new(series));
            }
        }
        self.series.retain(|id, series| {
            let (metric, _) = id;
            let value = sample.get(id).copied();
            if value.is_some() {
                series.last_nonzero = tick;
            }
            for covered in self.last + 1..=tick {
                series.store(*metric, covered, value.unwrap_or_default());
            }
            tick < series.last_nonzero + DAY_STEPS * TICKS_PER_DAY_STEP
        });
        self.last = self.last.max(tick);
    }

    /// Returns the values up to the step of `now`, or none if the series has found no place. The last sample also
    /// stands for the time since, or else a sum would dip at its end until every node has taken its next one.
    pub(crate) fn read(&self, id: &SeriesId, period: Period, now: usize) -> Vec<f32> {
        let series = self.series.get(id);
        if now.abs_diff(self.last) > GAP_TICKS_MAX || (series.is_none() && !self.has_room_for(id)) {
            return Vec::new();
        }
        let (metric, _) = *id;
        let ticks = period.ticks_per_step();
        let value = |step: usize| match (series, period) {
            (None, _) => 0.0,
            (Some(series), Period::Recent) => series.recent[step % RECENT_TICKS],
            (Some(series), Period::Day) if is_peak(metric) => series.day[step % DAY_STEPS],
            (Some(series), Period::Day) => series.day[step % DAY_STEPS] / self.ticks_sampled_in(step) as f32,
        };
        let last_sampled = self.last / ticks;
        let end = now.max(self.last) / ticks + 1;
        let start = end.saturating_sub(period.steps()).max(self.first / ticks);
        (start..end).map(|step| value(step.min(last_sampled))).collect()
    }

    /// The first and the last step of the day may be incomplete.
    fn ticks_sampled_in(&self, day_step: usize) -> usize {
        let start = (day_step * TICKS_PER_DAY_STEP).max(self.first);
        let end = ((day_step + 1) * TICKS_PER_DAY_STEP).min(self.last + 1);
        end - start
    }

    fn has_room_for(&self, (_, name): &SeriesId) -> bool {
        name.is_empty() || self.series.len() < SERIES_MAX
    }
}

impl Series {
    fn store(&mut self, metric: Metric, tick: usize, value: f32) {
        self.recent[tick % RECENT_TICKS] = value;
        let step = &mut self.day[tick / TICKS_PER_DAY_STEP % DAY_STEPS];
        // At the first tick of a step, the ring still holds the value of the day before.
        let is_first_tick = tick.is_multiple_of(TICKS_PER_DAY_STEP);
        *step = if is_first_tick { value } else { combine(metric, *step, value) };
    }
}

/// Returns the name of a queue's series. Both parts can contain any character.
pub(crate) fn queue_name(host: &HostName, queue: &str) -> String {
    format!("{}:{host}{queue}", host.as_str().len())
}

/// Combines the values of two nodes, topics or ticks.
pub(crate) fn combine(metric: Metric, a: f32, b: f32) -> f32 {
    if is_peak(metric) { a.max(b) } else { a + b }
}

fn is_peak(metric: Metric) -> bool {
    matches!(
        metric,
        Metric::OldestMessageMs | Metric::ProduceP50Ms | Metric::ProduceP99Ms | Metric::DiskUsedPercent
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: usize = 6_000_000;

    fn lag(name: impl ToString) -> SeriesId {
        (Metric::Lag, name.to_string())
    }

    #[test]
    fn a_sample_covers_the_gap_before_it_and_the_time_since() {
        let mut history = History::default();
        assert!(history.read(&lag("a"), Period::Recent, START).is_empty());
        history.record(START, &Sample::new());
        history.record(START + 2, &[(lag("a"), 7.0)].into());
        assert_eq!(history.read(&lag("a"), Period::Recent, START + 3), [0.0, 7.0, 7.0, 7.0]);
    }

    #[test]
    fn a_day_has_means_and_peaks_and_forgets_what_is_older() {
        let (mut history, age) = (History::default(), (Metric::OldestMessageMs, String::new()));
        let end = START + 2 * DAY_STEPS * TICKS_PER_DAY_STEP + 9;
        history.record(START, &[(lag("gone"), 1.0)].into());
        for tick in START + 1..=end {
            let value = [2.0, 4.0][tick % 2];
            history.record(tick, &[(lag("a"), value), (age.clone(), value)].into());
        }
        assert_eq!(history.read(&lag("a"), Period::Day, end), [3.0; DAY_STEPS]);
        assert_eq!(history.read(&age, Period::Day, end), [4.0; DAY_STEPS]);
        assert_eq!(history.series.len(), 2);
    }

    #[test]
    fn a_clock_that_jumps_starts_a_new_history() {
        let mut history = History::default();
        for tick in [START, 2 * START, START] {
            history.record(tick, &[(lag("a"), 1.0)].into());
            assert_eq!(history.read(&lag("a"), Period::Recent, tick), [1.0]);
        }
    }

    #[test]
    fn a_series_without_a_place_is_unknown_instead_of_zero() {
        let mut history = History::default();
        history.record(START, &(0..SERIES_MAX).map(|number| (lag(number), 1.0)).collect());
        history.record(START + 1, &[(lag("late"), 5.0), (lag(""), 5.0)].into());
        assert!(history.read(&lag("late"), Period::Recent, START + 1).is_empty());
        assert_eq!(history.read(&lag(""), Period::Recent, START + 1), [0.0, 5.0]);
    }
}
