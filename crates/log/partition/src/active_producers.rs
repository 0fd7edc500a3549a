//! The idempotent producers whose recent batches a partition tracks: lists them, and forgets idle ones.

use std::time::Duration;

use highwater_types::limits::PRODUCER_EXPIRY_MS;
use highwater_types::{Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};
use tokio::time::Instant;

use crate::partition::Partition;
use crate::producer_state::ExpiryMark;
use crate::replica::Replica;

/// After an outage or a jump of all clocks, producers get this long to repeat their last batches.
const RETRY_GRACE: Duration = Duration::from_secs(60 * 60);

/// An idempotent producer that wrote to the partition recently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ActiveProducer {
    /// The producer's id.
    pub id: ProducerId,
    /// The producer's newest epoch.
    pub epoch: ProducerEpoch,
    /// Sequence number of the last record that the producer wrote.
    pub last_sequence: Sequence,
    /// Largest timestamp in the producer's most recent batch.
    pub last_timestamp: TimestampMs,
    /// First offset of its open transaction.
    pub transaction_start: Option<Offset>,
}

impl<R: Replica> Partition<R> {
    /// Returns the idempotent producers that the partition tracks to detect duplicate batches, ordered by id.
    /// A follower answers too, because `kafka-transactions.sh find-hanging` asks one node about all its replicas.
    pub fn active_producers(&self) -> Vec<ActiveProducer> {
        let mut producers = self.inner.applied.producers.lock().active();
        let transactions = self.inner.applied.transactions.lock();
        for producer in &mut producers {
            producer.transaction_start = transactions.open_of(producer.id).map(|open| open.first_offset);
        }
        producers
    }

    /// Returns whether this replica knows the producer's last committed sequence.
    pub fn knows_producer(&self, producer: ProducerId) -> bool {
        self.inner.applied.producers.lock().knows(producer)
    }

    /// Forgets the producers that have written nothing for [`PRODUCER_EXPIRY_MS`]. Call this regularly on every
    /// replica. It looks at the producers once in that time, so a producer is forgotten after twice the time at the
    /// latest. The time runs on across restarts, because checkpoints contain the last look.
    pub fn forget_idle_producers(&self) {
        let expiry = Duration::from_millis(PRODUCER_EXPIRY_MS.unsigned_abs());
        let (now, end) = (self.inner.clock.trusted(), self.inner.watermarks().high_watermark());
        let mut seen = self.inner.expiry_mark_seen.lock();
        let mark = self.inner.applied.producers.lock().expiry_mark;
        if let Some(mark) = mark {
            // A snapshot from the leader brings another mark.
            seen.take_if(|(_, end)| *end != mark.end);
            let watched = seen.get_or_insert((Instant::now(), mark.end)).0.elapsed();
            let is_old = mark.at.zip(now).is_some_and(|(at, now)| at <= now.before(expiry));
            if watched < if is_old { RETRY_GRACE } else { expiry } {
                // The nodes may not have agreed on the time when the mark was set.
                self.inner.applied.producers.lock().expiry_mark =
                    Some(ExpiryMark { at: mark.at.or(now), ..mark });
                return;
            }
            self.inner.applied.producers.lock().forget_before(mark.end);
            self.inner.applied.transactions.lock().forget_before(mark.end);
        }
        // The snapshot of an idle partition stays the same.
        if mark.map_or(Offset::ZERO, |mark| mark.end) != end {
            self.inner.applied.producers.lock().expiry_mark = Some(ExpiryMark { end, at: now });
            *seen = Some((Instant::now(), end));
        }
    }
}
