//! A simple model of a queue: a list of records, and for each record the place where it is.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_types::Offset;

/// Period in which a new coordinator delivers no record that a consumer may still hold.
const CLAIM_PERIOD: Duration = Duration::from_secs(2);

/// Where a record is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// Waits for a consumer, after all records that were delivered before.
    Waiting,
    /// Was on its way to a consumer that never received it. Waits before all new records.
    PutBack,
    /// Was returned. Waits before all new records, once the delay is over.
    Returned {
        until: Duration,
    },
    /// Held by a consumer.
    Held {
        by: usize,
        /// Whether a response contained the record, so that the consumer may know it.
        was_sent: bool,
    },
    /// Held by a worker, without a session.
    Leased {
        /// Number of leases that were requested before.
        number: usize,
        duration: Duration,
        /// `None` until a new coordinator begins to count.
        until: Option<Duration>,
    },
    Finished,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Record {
    pub(super) place: Place,
    /// Number of times that the record was returned.
    pub(super) returns: u32,
    /// Delay after the latest return.
    delay: Duration,
    /// End of this delay on the coordinator's wall clock, in milliseconds.
    ready_wall_ms: i64,
    /// Whether a consumer may hold the record without having told the new coordinator.
    is_unclaimed: bool,
}

/// A consumer as the coordinator knows it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Session {
    pub(super) capacity: usize,
    /// Time at which the session expires.
    pub(super) until: Duration,
}

/// The queue.
#[derive(Debug)]
pub(super) struct Model {
    pub(super) records: Vec<Record>,
    /// The consumers that have joined.
    pub(super) sessions: Vec<Option<Session>>,
    /// Records below this offset may have been delivered by an earlier coordinator.
    pub(super) redelivered_below: usize,
    /// End of the period in which consumers can claim records, if there is one.
    pub(super) claims_until: Option<Duration>,
}

impl Model {
    pub(super) fn new(consumers: usize) -> Self {
        Self { records: Vec::new(), sessions: vec![None; consumers], redelivered_below: 0, claims_until: None }
    }

    pub(super) fn put(&mut self, count: usize) {
        for _ in 0..count {
            // A new coordinator does not know which records below `redelivered_below` are new.
            let is_unclaimed = self.claims_until.is_some() && self.records.len() < self.redelivered_below;
            self.records.push(Record {
                place: Place::Waiting,
                returns: 0,
                delay: Duration::ZERO,
                ready_wall_ms: 0,
                is_unclaimed,
            });
        }
    }

    /// Adds a consumer. It keeps the records that it claims, unless somebody else has them.
    pub(super) fn join(
        &mut self,
        consumer: usize,
        session: Session,
        claimed: &BTreeSet<Offset>,
        now: Duration,
        wall_ms: i64,
    ) {
        for (offset, record) in self.records.iter_mut().enumerate() {
            let is_claimed = claimed.contains(&Offset(offset as i64));
            let is_delayed_in_ledger =
                self.claims_until.is_some() && !record.delay.is_zero() && record.ready_wall_ms > wall_ms;
            match record.place {
                Place::Returned { until } if until > now => {}
                Place::Held { by, .. } if by == consumer && (!is_claimed || is_delayed_in_ledger) => {
                    record.lose(now)
                }
                Place::Held { by, .. } if by != consumer => {}
                Place::Finished | Place::Leased { .. } => {}
                _ if is_claimed && !is_delayed_in_ledger => {
                    (record.place, record.is_unclaimed) = (Place::Held { by: consumer, was_sent: true }, false);
                }
                _ => {}
            }
        }
        self.sessions[consumer] = Some(session);
    }

    /// Notes that a consumer has received only these records of all those that were sent to it.
    pub(super) fn has_received(&mut self, consumer: usize, received: &BTreeSet<Offset>) {
        for (offset, record) in self.records.iter_mut().enumerate() {
            if let Place::Held { by, was_sent } = &mut record.place
                && *by == consumer
            {
                *was_sent &= received.contains(&Offset(offset as i64));
            }
        }
    }

    /// Removes a consumer.
    pub(super) fn leave(&mut self, consumer: usize, now: Duration) {
        self.sessions[consumer] = None;
        let is_held = |record: &&mut Record| matches!(record.place, Place::Held { by, .. } if by == consumer);
        self.records.iter_mut().filter(is_held).for_each(|record| record.lose(now));
    }

    /// Ends the sessions of silent consumers, the period for claims, and leases. `wall_ms` is the time on the
    /// coordinator's wall clock.
    pub(super) fn pass_time(&mut self, now: Duration, wall_ms: i64) {
        for consumer in 0..self.sessions.len() {
            if self.sessions[consumer].is_some_and(|session| session.until <= now) {
                self.leave(consumer, now);
            }
        }
        if self.claims_until.take_if(|until| *until <= now).is_some() {
            for record in self.records.iter_mut().filter(|record| record.is_unclaimed) {
                record.is_unclaimed = false;
                if record.place == Place::Waiting && record.returns > 0 {
                    // The clocks of two coordinators can differ. A record never waits longer than its delay.
                    let left = u64::try_from(record.ready_wall_ms - wall_ms).unwrap_or_default();
                    record.place =
                        Place::Returned { until: now + Duration::from_millis(left).min(record.delay) };
                }
            }
        }
        for record in &mut self.records {
            match record.place {
                Place::Leased { until: Some(until), .. } if until <= now => record.lose(now),
                Place::Leased { number, duration, until: None } if self.claims_until.is_none() => {
                    record.place = Place::Leased { number, duration, until: Some(now + duration) };
                }
                _ => {}
            }
        }
    }

    /// Replaces the coordinator. The new one knows the log, but no consumers. Records below `reach` may have been
    /// delivered.
    pub(super) fn fail_over(&mut self, reach: usize, now: Duration) {
        self.sessions.fill(None);
        (self.redelivered_below, self.claims_until) = (reach, Some(now + CLAIM_PERIOD));
        for (offset, record) in self.records.iter_mut().enumerate() {
            if let Place::Leased { until, .. } = &mut record.place {
                *until = None;
                continue;
            }
            record.is_unclaimed = offset < reach;
            if record.place != Place::Finished {
                record.place = Place::Waiting;
            }
        }
    }

    /// Finishes all records that nobody holds. Returns their number.
    pub(super) fn purge(&mut self) -> u64 {
        let is_free = |record: &&mut Record| {
            !matches!(record.place, Place::Held { .. } | Place::Leased { .. } | Place::Finished)
        };
        let mut purged = 0;
        for record in self.records.iter_mut().filter(is_free) {
            (record.place, purged) = (Place::Finished, purged + 1);
        }
        purged
    }

    /// Returns the records that can be delivered now, in the order of delivery.
    pub(super) fn deliverable(&self, now: Duration) -> Vec<usize> {
        let first = |place: Place| match place {
            Place::PutBack => true,
            Place::Returned { until } => until <= now,
            _ => false,
        };
        let select = |is_next: &dyn Fn(Place) -> bool| -> Vec<usize> {
            let all = self.records.iter().enumerate();
            let next = all.filter(|(_, record)| !record.is_unclaimed && is_next(record.place));
            next.map(|(offset, _)| offset).collect()
        };
        let mut next = select(&first);
        next.extend(select(&|place| place == Place::Waiting));
        next
    }

    /// Returns the number of records that a consumer holds.
    pub(super) fn held_by(&self, consumer: usize) -> usize {
        let held = self.records.iter();
        held.filter(|record| matches!(record.place, Place::Held { by, .. } if by == consumer)).count()
    }

    /// Returns the number of records that wait for a consumer, and the number of those that consumers hold.
    pub(super) fn length(&self) -> (u64, u64) {
        let open = self.records.iter().filter(|record| record.place != Place::Finished).count();
        let is_held = |record: &&Record| matches!(record.place, Place::Held { .. } | Place::Leased { .. });
        let held = self.records.iter().filter(is_held).count();
        ((open - held) as u64, held as u64)
    }
}

impl Record {
    /// Takes the record from a consumer that is gone.
    fn lose(&mut self, now: Duration) {
        match self.place {
            Place::Held { was_sent: false, .. } => self.place = Place::PutBack,
            _ => self.give_back(now, Duration::ZERO, 0),
        }
    }

    /// Returns the record to the queue. `wall_ms` is the time on the coordinator's wall clock.
    pub(super) fn give_back(&mut self, now: Duration, delay: Duration, wall_ms: i64) {
        self.returns += 1;
        (self.delay, self.ready_wall_ms) = (delay, wall_ms + delay.as_millis() as i64);
        self.place = Place::Returned { until: now + delay };
    }
}
