//! Lets the requests of a producer that saturates the nodes share rounds of replication.
//!
//! A round stores all that the connection has queued, and its requests are answered together. The producer then sends
//! several more within milliseconds. If the first one began the next round at once, the others would need a further one.
//! Each round costs each partition a request to its followers, and often a sync of its segment.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// The pause after a round is its duration divided by this, which bounds the added latency.
const PAUSE_DIVISOR: u32 = 8;
/// No further request would arrive in less time. A producer whose rounds are short therefore never waits.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// A round that has waited for an election says nothing about the load.
const PAUSE_MAX: Duration = Duration::from_millis(40);

/// The rounds of one connection.
#[derive(Default)]
pub(crate) struct ProduceRounds {
    /// When the last round began, and when its last request was complete.
    last: Mutex<Option<(Instant, Instant)>>,
}

impl ProduceRounds {
    /// Waits until a request may be stored. One that was queued before the last round began is already part of that.
    pub(crate) async fn begin(&self, queued_at: Instant) {
        let last = *self.last.lock();
        if let Some((began, ended)) = last {
            if queued_at < began {
                return;
            }
            let pause = ((ended - began) / PAUSE_DIVISOR).min(PAUSE_MAX);
            if pause >= PAUSE_MIN && ended.elapsed() < pause {
                sleep_until(ended + pause).await;
            }
        }
        let now = Instant::now();
        *self.last.lock() = Some((now, now));
    }

    /// Notes that a request of the current round is complete.
    pub(crate) fn note_complete(&self) {
        if let Some((_, ended)) = &mut *self.last.lock() {
            *ended = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_first_request_right_after_a_long_round_waits() {
        let ms = Duration::from_millis;
        for (round, idle, expected) in [(160, 0, 20), (160, 15, 5), (160, 20, 0), (30, 0, 0), (5000, 0, 40)] {
            let (rounds, queued_early) = (ProduceRounds::default(), Instant::now());
            advance(ms(1)).await;
            rounds.begin(queued_early).await;
            advance(ms(round)).await;
            rounds.note_complete();
            let ended = Instant::now();
            rounds.begin(queued_early).await;
            assert_eq!(ended.elapsed(), ms(0));
            advance(ms(idle)).await;
            rounds.begin(Instant::now()).await;
            assert_eq!(ended.elapsed(), ms(idle + expected), "after a round of {round} ms");
        }
    }
}
