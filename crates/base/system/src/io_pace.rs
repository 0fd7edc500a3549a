//! Makes a connection that moves many bytes take turns with the others on its worker.
//!
//! Tokio counts a task's operations, and not their size. A task that finds its socket ready can therefore copy
//! megabytes while no other socket is polled. Each hop of a small request would wait for that.

use std::borrow::Cow;
use std::io::IoSlice;
use std::pin::pin;
use std::task::{Context, Poll};

/// Shorter turns would cost a bulk transfer more system calls.
const TURN_BYTES: usize = 256 << 10;

/// Counts the bytes that one direction of a connection has moved in its turn.
#[derive(Debug, Default)]
pub struct IoPace {
    moved: usize,
}

impl IoPace {
    /// Returns the most bytes that the next operation should move. After a full turn, the task first yields until the
    /// worker has polled its sockets.
    pub fn poll_turn(&mut self, context: &mut Context<'_>) -> Poll<usize> {
        if self.moved < TURN_BYTES {
            return Poll::Ready(TURN_BYTES);
        }
        self.moved = 0;
        pin!(tokio::task::yield_now()).poll(context).map(|()| TURN_BYTES)
    }

    /// See [`IoPace::poll_turn`].
    pub async fn turn(&mut self) -> usize {
        std::future::poll_fn(|context| self.poll_turn(context)).await
    }

    /// Counts the bytes of an operation, and returns their number.
    pub fn count(&mut self, bytes: usize) -> usize {
        self.moved += bytes;
        bytes
    }
}

/// Returns the first `bytes_max` bytes of the slices.
pub fn first_bytes<'a>(slices: &'a [IoSlice<'a>], bytes_max: usize) -> Cow<'a, [IoSlice<'a>]> {
    let mut room = bytes_max;
    for (index, slice) in slices.iter().enumerate() {
        if slice.len() > room {
            return Cow::Owned([&slices[..index], &[IoSlice::new(&slice[..room])]].concat());
        }
        room -= slice.len();
    }
    Cow::Borrowed(slices)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn another_task_runs_after_each_full_turn_and_not_before() {
        let runs = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&runs);
        tokio::spawn(async move { counted.fetch_add(1, Ordering::Relaxed) });
        let mut pace = IoPace::default();
        let bytes_max = pace.turn().await;
        pace.count(bytes_max - 1);
        pace.turn().await;
        assert_eq!(runs.load(Ordering::Relaxed), 0);
        pace.count(1);
        pace.turn().await;
        assert_eq!(runs.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn slices_are_cut_at_any_byte() {
        let slices = [&b"ab"[..], b"", b"cde", b"f"].map(IoSlice::new);
        for bytes_max in 0..8 {
            let kept: Vec<u8> =
                first_bytes(&slices, bytes_max).iter().flat_map(|slice| slice.to_vec()).collect();
            assert_eq!(kept, b"abcdef"[..bytes_max.min(6)]);
        }
    }
}
