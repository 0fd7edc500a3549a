//! Decides when a client gives up on a request that a healthy node is still working on.

use std::time::Duration;

use crate::seeded_random::SeededRandom;

/// A request is given up before it is queued, while it waits for its commit, or while it waits for other requests.
const MOMENTS_MS_MAX: [u64; 3] = [6, 20, 60];
/// Rare enough that most transactions and rebalances of a Kafka client end undisturbed.
const GIVES_UP_ONE_IN: u64 = 50;

/// Returns the time after which a request is given up.
pub(super) fn moment(chance: &SeededRandom) -> Duration {
    Duration::from_millis(chance.within(1..*chance.pick(&MOMENTS_MS_MAX)))
}

/// Returns a [`moment`] now and then. The client closes its connection after that time.
pub(super) fn now_and_then(chance: &SeededRandom) -> Option<Duration> {
    chance.one_in(GIVES_UP_ONE_IN).then(|| moment(chance))
}
