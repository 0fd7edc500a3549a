//! Counts the messages that a client holds. An outcome frees the message's place at once, before it is stored, so that the
//! client gets the next message without delay.
//!
//! The consumers of an AMQP channel can also share a limit. Any of them can use all shared places. If there are none
//! left, the consumers with a message stand in line, so that a queue with a backlog does not starve the others.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

/// Places for the messages of one consumer's client.
#[derive(Debug, Default)]
pub(crate) struct Places {
    taken: AtomicU32,
    /// Also identifies the consumer in the line.
    freed: Arc<Notify>,
    shared: Arc<SharedPlaces>,
}

/// Places that several consumers share.
#[derive(Debug, Default)]
pub struct SharedPlaces {
    state: Mutex<Shared>,
    /// Locked while a consumer counts the places and takes them.
    taking: Mutex<()>,
}

#[derive(Debug, Default)]
struct Shared {
    limit: Option<u32>,
    taken: u32,
    /// Consumers that wait for a place. One of the free places is reserved for each, beginning with the first.
    line: VecDeque<Arc<Notify>>,
    /// The task that waits in [`SharedPlaces::poll_free`].
    watcher: Option<Waker>,
    freed_at: Option<Instant>,
}

impl SharedPlaces {
    /// Returns the number of places, or `None` if there is no limit.
    pub fn limit(&self) -> Option<u32> {
        self.state.lock().limit
    }

    /// Is ready while a place is free, even if it is reserved. Wakes only the task that has called this last.
    pub fn poll_free(&self, context: &Context<'_>) -> Poll<()> {
        let mut shared = self.state.lock();
        if shared.limit.is_none_or(|limit| shared.taken < limit) {
            return Poll::Ready(());
        }
        shared.watcher = Some(context.waker().clone());
        Poll::Pending
    }

    /// Changes the number of places. Messages that have a place keep it.
    pub fn set_limit(&self, limit: Option<u32>) {
        let mut shared = self.state.lock();
        shared.limit = limit;
        shared.wake_line();
    }
}

impl Shared {
    fn position(&self, consumer: &Arc<Notify>) -> Option<usize> {
        self.line.iter().position(|other| Arc::ptr_eq(other, consumer))
    }

    /// Returns the number of places that a consumer may take now.
    fn left_for(&self, consumer: &Arc<Notify>) -> u32 {
        let Some(limit) = self.limit else { return u32::MAX };
        let free = limit.saturating_sub(self.taken) as usize;
        let left = match self.position(consumer) {
            Some(position) if position < free => free.saturating_sub(self.line.len()) + 1,
            _ => free.saturating_sub(self.line.len()),
        };
        u32::try_from(left).unwrap_or(u32::MAX)
    }

    fn wake_line(&mut self) {
        let free = self.limit.map_or(usize::MAX, |limit| limit.saturating_sub(self.taken) as usize);
        self.line.iter().take(free).for_each(|consumer| consumer.notify_one());
        if let Some(watcher) = self.watcher.take_if(|_| free > 0) {
            watcher.wake();
        }
    }
}

impl Places {
    pub(crate) fn new(shared: Arc<SharedPlaces>) -> Self {
        Self { taken: AtomicU32::new(0), freed: Arc::default(), shared }
    }

    /// Keeps other consumers from taking shared places until the result is dropped.
    pub(crate) fn lock(&self) -> MutexGuard<'_, ()> {
        self.shared.taking.lock()
    }

    /// Takes a place for a message that is passed to the client.
    pub(crate) fn take(&self) {
        self.taken.fetch_add(1, Relaxed);
        self.shared.state.lock().taken += 1;
    }

    /// Frees the place of a message that has an outcome.
    pub(crate) fn free(&self) {
        self.taken.fetch_sub(1, Relaxed);
        self.freed.notify_one();
        let mut shared = self.shared.state.lock();
        shared.taken -= 1;
        shared.freed_at = Some(Instant::now());
        shared.wake_line();
    }

    /// Returns when a place was last freed, by this consumer or by one with which it shares them.
    pub(crate) fn freed_at(&self) -> Option<Instant> {
        self.shared.state.lock().freed_at
    }

    /// Returns how many more messages the client can hold if the consumer has `capacity` places.
    pub(crate) fn left(&self, capacity: u32) -> usize {
        let shared = self.shared.state.lock().left_for(&self.freed);
        capacity.saturating_sub(self.taken.load(Relaxed)).min(shared) as usize
    }

    /// Returns how many messages the queue may assign to a consumer with `capacity` places. A consumer that does not stand
    /// in line gets one even without a shared place, because it cannot know otherwise that it needs one.
    pub(crate) fn usable(&self, capacity: u32) -> u32 {
        let shared = self.shared.state.lock();
        let wanted = shared.left_for(&self.freed).max(u32::from(shared.position(&self.freed).is_none()));
        self.taken.load(Relaxed).saturating_add(wanted).min(capacity)
    }

    pub(crate) fn is_in_line(&self) -> bool {
        self.shared.state.lock().position(&self.freed).is_some()
    }

    /// Adds the consumer to the line if it lacks only a shared place. Returns whether it is new there.
    pub(crate) fn join_line(&self, capacity: u32) -> bool {
        let mut shared = self.shared.state.lock();
        let joins = self.taken.load(Relaxed) < capacity && shared.position(&self.freed).is_none();
        if joins {
            shared.line.push_back(Arc::clone(&self.freed));
        }
        joins
    }

    pub(crate) fn leave_line(&self) {
        let mut shared = self.shared.state.lock();
        if let Some(position) = shared.position(&self.freed) {
            shared.line.remove(position);
            shared.wake_line();
        }
    }

    /// Waits until a place has been freed since this was last called. Cancel-safe.
    pub(crate) async fn freed(&self) {
        self.freed.notified().await;
    }
}

impl Drop for Places {
    fn drop(&mut self) {
        self.leave_line();
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::time::Duration;

    use tokio::time::{sleep, timeout};

    use super::*;

    /// The task of a cancelled consumer frees the places of the messages that the client never got.
    #[tokio::test(start_paused = true)]
    async fn a_place_that_another_task_frees_wakes_the_channel() {
        const HELD_FOR: Duration = Duration::from_secs(1);
        let shared = Arc::new(SharedPlaces::default());
        shared.set_limit(Some(1));
        let (places, began) = (Places::new(Arc::clone(&shared)), Instant::now());
        places.take();
        tokio::spawn(async move {
            sleep(HELD_FOR).await;
            places.free();
        });
        let free = timeout(HELD_FOR * 10, poll_fn(|context| shared.poll_free(context))).await;
        assert_eq!((free, began.elapsed()), (Ok(()), HELD_FOR));
    }
}
