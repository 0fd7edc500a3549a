//! Fits a node's uploads to the rate of its link to the bucket.
//!
//! Many large uploads on a slow link would all be unfinished for minutes, and a timeout or a crash would waste them all.
//! So the bytes in flight follow a window, which grows while uploads are quick and shrinks when they are not.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// Smaller objects would make a restore point's list of them too long.
const OBJECT_BYTES_MIN: u64 = 1 << 20;
/// Each upload has its object in memory.
const CONCURRENCY_MAX: u64 = 4;
/// Objects of 8 MiB already spend far longer sending than waiting for the store.
const WINDOW_BYTES_MAX: u64 = CONCURRENCY_MAX * (8 << 20);
/// The time of a smaller upload is mostly latency.
const MEASURED_BYTES_MIN: u64 = 256 << 10;
/// The window doubles while an object takes less than half of this time, and halves when it takes more than twice.
const OBJECT_TIME: Duration = Duration::from_secs(5);
/// Even on a slow link, an upload below this rate counts as stuck.
const BYTES_PER_SECOND_MIN: u64 = 4 << 10;

/// What a node has learned from its uploads. It begins by assuming a slow link.
pub struct Uplink {
    window_bytes: Mutex<u64>,
    /// When a download last stalled, or a request with next to nothing to transfer got no answer.
    hung_at: Mutex<Option<Instant>>,
}

impl Default for Uplink {
    fn default() -> Self {
        Self { window_bytes: Mutex::new(OBJECT_BYTES_MIN), hung_at: Mutex::default() }
    }
}

impl Uplink {
    /// Returns how many uploads should run at once.
    pub fn concurrency(&self) -> usize {
        CONCURRENCY_MAX.min(*self.window_bytes.lock() / OBJECT_BYTES_MIN) as usize
    }

    /// Returns the size for an upload, if the caller can choose it.
    pub fn object_bytes(&self) -> u64 {
        OBJECT_BYTES_MIN.max(*self.window_bytes.lock() / CONCURRENCY_MAX)
    }

    pub(crate) fn note_upload(&self, bytes: u64, time: Duration) {
        if bytes < MEASURED_BYTES_MIN {
            return;
        }
        let object_time = time.mul_f64(self.object_bytes() as f64 / bytes as f64);
        let mut window = self.window_bytes.lock();
        if object_time < OBJECT_TIME / 2 {
            *window = WINDOW_BYTES_MAX.min(*window * 2);
        } else if object_time > OBJECT_TIME * 2 {
            *window = OBJECT_BYTES_MIN.max(*window / 2);
        }
        assert!(*window >= OBJECT_BYTES_MIN, "a window of {} bytes would allow no upload", *window);
    }

    pub(crate) fn note_hang(&self) {
        *self.hung_at.lock() = Some(Instant::now());
    }

    /// Completes when an upload that begins now should be given up. It outlasts the usual `deadline` while the link is
    /// slow and the bucket answers.
    pub(crate) async fn until_stuck(&self, bytes: u64, deadline: Duration) {
        let began = Instant::now();
        let limit = deadline + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
        sleep(deadline).await;
        while *self.window_bytes.lock() < WINDOW_BYTES_MAX
            && *self.hung_at.lock() < Some(began)
            && began.elapsed() < limit
        {
            sleep(OBJECT_TIME).await;
        }
        *self.window_bytes.lock() = OBJECT_BYTES_MIN;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn settle(uplink: &Uplink, bytes_per_second: f64) -> (usize, u64) {
        for _ in 0..10 {
            let in_flight = uplink.concurrency() as u64 * uplink.object_bytes();
            uplink.note_upload(
                uplink.object_bytes(),
                Duration::from_secs_f64(in_flight as f64 / bytes_per_second),
            );
        }
        (uplink.concurrency(), uplink.object_bytes() >> 20)
    }

    #[test]
    fn the_uploads_in_flight_follow_the_rate_of_the_link() {
        let uplink = Uplink::default();
        assert_eq!([1e8, 1e5, 1e6].map(|rate| settle(&uplink, rate)), [(4, 8), (1, 1), (4, 1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_upload_gets_more_time_only_on_a_slow_link_to_a_bucket_that_answers() {
        let uplink = Uplink::default();
        let is_given_up = || async { timeout(60 * MINUTE, uplink.until_stuck(64 << 20, MINUTE)).await.is_ok() };
        settle(&uplink, 1e8);
        assert!(is_given_up().await);
        assert!(!is_given_up().await, "the link may have become slow");
        let hang = async {
            sleep(MINUTE).await;
            uplink.note_hang();
        };
        assert!(tokio::join!(is_given_up(), hang).0);
    }
}
