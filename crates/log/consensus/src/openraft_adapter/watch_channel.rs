//! Watch channels for openraft that are cheap to update.
//!
//! openraft updates about ten watch channels for each entry, and most of them have one receiver or none that waits.
//! Tokio's channel is made for many receivers: each update locks eight lists of waiters. This channel has one list.
//!
//! Invariant: no receiver is ahead of the current version, and a channel without senders gets no new one.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use openraft::async_runtime::watch::{RecvError, SendError, Watch, WatchReceiver, WatchSender};
use openraft::{OptionalSend, OptionalSync};
use parking_lot::{MappedRwLockReadGuard, RwLock, RwLockReadGuard};
use tokio::sync::Notify;
use tokio::task::coop::cooperative;

/// Creates the channels.
pub(crate) struct WatchChannel;

pub(crate) struct Sender<T>(Arc<Shared<T>>);

pub(crate) struct Receiver<T> {
    shared: Arc<Shared<T>>,
    /// Version of the last value that this receiver has seen.
    seen: u64,
}

struct Shared<T> {
    current: RwLock<Versioned<T>>,
    senders: AtomicUsize,
    receivers: AtomicUsize,
    /// Notified after each change, and when the last sender is dropped.
    changed: Notify,
}

struct Versioned<T> {
    value: T,
    version: u64,
}

impl Watch for WatchChannel {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = MappedRwLockReadGuard<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(value: T) -> (Sender<T>, Receiver<T>) {
        let sender = Sender(Arc::new(Shared {
            current: RwLock::new(Versioned { value, version: 0 }),
            senders: AtomicUsize::new(1),
            receivers: AtomicUsize::new(0),
            changed: Notify::new(),
        }));
        let receiver = sender.subscribe();
        (sender, receiver)
    }
}

impl<T: OptionalSend + OptionalSync> WatchSender<WatchChannel, T> for Sender<T> {
    fn send(&self, mut value: T) -> Result<(), SendError<T>> {
        if self.0.receivers.load(SeqCst) == 0 {
            return Err(SendError(value));
        }
        // Swap the values, so that the old one is dropped after the lock is released.
        self.send_if_modified(|current| {
            std::mem::swap(current, &mut value);
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let mut current = self.0.current.write();
        if !modify(&mut current.value) {
            return false;
        }
        current.version += 1;
        drop(current);
        self.0.changed.notify_waiters();
        true
    }

    fn borrow_watched(&self) -> MappedRwLockReadGuard<'_, T> {
        value_of(self.0.current.read())
    }

    fn subscribe(&self) -> Receiver<T> {
        Receiver::new(&self.0, self.0.current.read().version)
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        let senders = self.0.senders.fetch_add(1, SeqCst);
        assert_ne!(senders, 0, "a sender has outlived the end of its channel");
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.0.senders.fetch_sub(1, SeqCst) == 1 {
            self.0.changed.notify_waiters();
        }
    }
}

impl<T> Receiver<T> {
    fn new(shared: &Arc<Shared<T>>, seen: u64) -> Self {
        shared.receivers.fetch_add(1, SeqCst);
        Self { shared: Arc::clone(shared), seen }
    }

    async fn wait_for_change(&mut self) -> Result<(), RecvError> {
        loop {
            // The order matters. The future exists before both checks, so it cannot miss a notification. The version is
            // read last, so the final value of a closed channel is not missed either.
            let changed = self.shared.changed.notified();
            let is_closed = self.shared.senders.load(SeqCst) == 0;
            let version = self.shared.current.read().version;
            assert!(self.seen <= version, "a receiver has seen version {} of {version}", self.seen);
            if version != self.seen {
                self.seen = version;
                return Ok(());
            }
            if is_closed {
                return Err(RecvError(()));
            }
            changed.await;
        }
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<WatchChannel, T> for Receiver<T> {
    fn changed(&mut self) -> impl Future<Output = Result<(), RecvError>> + Send {
        // A task that always finds a new value must still let other tasks run.
        cooperative(self.wait_for_change())
    }

    fn borrow_watched(&self) -> MappedRwLockReadGuard<'_, T> {
        value_of(self.shared.current.read())
    }

    fn borrow_and_update(&mut self) -> MappedRwLockReadGuard<'_, T> {
        let current = self.shared.current.read();
        self.seen = current.version;
        value_of(current)
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self::new(&self.shared, self.seen)
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.shared.receivers.fetch_sub(1, SeqCst);
    }
}

fn value_of<T>(current: RwLockReadGuard<'_, Versioned<T>>) -> MappedRwLockReadGuard<'_, T> {
    RwLockReadGuard::map(current, |current| &current.value)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::openraft_adapter::runtime::Runtime;

    #[tokio::test]
    async fn the_channel_passes_the_tests_of_openraft() {
        type Suite = openraft_rt::testing::Suite<Runtime>;
        Suite::test_watch_init_value().await;
        Suite::test_watch_overwrite_init_value().await;
        Suite::test_watch_send_error_no_receiver().await;
        Suite::test_watch_send_if_modified().await;
        Suite::test_watch_send_if_different().await;
        Suite::test_watch_send_if_greater().await;
        Suite::test_watch_wait_until().await;
        Suite::test_watch_wait_until_ge().await;
        Suite::test_watch_wait_loop_pattern().await;
        Suite::test_watch_changed_marks_as_seen().await;
        Suite::test_watch_changed_returns_immediately_when_unseen().await;
        Suite::test_watch_borrow_and_update_marks_seen().await;
        Suite::test_watch_multiple_borrow_then_changed().await;
        Suite::test_watch_multiple_receivers().await;
        Suite::test_watch_subscribe().await;
    }

    #[tokio::test]
    async fn a_receiver_sees_the_last_value_of_senders_on_other_threads_and_then_their_end() {
        for _ in 0..500 {
            let (sender, mut receiver) = WatchChannel::channel(0);
            for (sender, values) in [(sender.clone(), 1..=20), (sender, 21..=40)] {
                std::thread::spawn(move || values.for_each(|value| _ = sender.send_if_greater(value)));
            }
            let last = async {
                let mut last = 0;
                while receiver.changed().await.is_ok() {
                    last = *receiver.borrow_and_update();
                }
                last
            };
            assert_eq!(tokio::time::timeout(Duration::from_secs(60), last).await, Ok(40));
        }
    }
}
