//! Bounded channels for openraft that take almost no memory while they are empty.
//!
//! A Raft group has six channels. Each of tokio's takes 512 bytes, and keeps blocks with room for 32 messages, which have
//! hundreds of bytes here. These take 128 bytes, and store each message in a box. Like tokio's, they serve waiting senders
//! in order, and let a task that is never idle yield.
//!
//! Invariant: the receiver waits only for an empty queue, and a channel without senders gets no new one.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::task::{Poll, Waker, ready};

use openraft::OptionalSend;
use openraft::async_runtime::{Mpsc, MpscReceiver, MpscSender, MpscWeakSender, SendError, TryRecvError};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::coop;

/// An empty queue keeps room for so many messages, so that a busy group rarely allocates.
const KEPT_SLOTS: usize = 32;

/// Creates the channels.
pub(crate) struct BoxedChannel;

pub(crate) struct Sender<T>(Arc<Shared<T>>);

pub(crate) struct WeakSender<T>(Arc<Shared<T>>);

pub(crate) struct Receiver<T>(Arc<Shared<T>>);

struct Shared<T> {
    /// Closed, with `queue` locked, when the receiver is dropped.
    room: Semaphore,
    queue: Mutex<Queue<T>>,
}

struct Queue<T> {
    messages: VecDeque<Box<T>>,
    /// Set while the receiver waits.
    receiver: Option<Waker>,
    /// Once 0, it stays 0.
    senders: usize,
}

impl Mpsc for BoxedChannel {
    type Sender<T: OptionalSend> = Sender<T>;
    type Receiver<T: OptionalSend> = Receiver<T>;
    type WeakSender<T: OptionalSend> = WeakSender<T>;

    fn buffer_size_range() -> RangeInclusive<usize> {
        1..=Semaphore::MAX_PERMITS
    }

    fn channel<T: OptionalSend>(buffer: usize) -> (Sender<T>, Receiver<T>) {
        assert!(buffer > 0, "a channel without room would never take a message");
        let queue = Mutex::new(Queue { messages: VecDeque::new(), receiver: None, senders: 1 });
        let shared = Arc::new(Shared { room: Semaphore::new(buffer), queue });
        (Sender(Arc::clone(&shared)), Receiver(shared))
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        let mut queue = self.0.queue.lock();
        assert_ne!(queue.senders, 0, "a sender has outlived the end of its channel");
        queue.senders += 1;
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut queue = self.0.queue.lock();
        queue.senders -= 1;
        let receiver = if queue.senders == 0 { queue.receiver.take() } else { None };
        drop(queue);
        receiver.into_iter().for_each(Waker::wake);
    }
}

impl<T: OptionalSend> MpscSender<BoxedChannel, T> for Sender<T> {
    // Not an `async fn`, whose future would have room for the message as well as for the box.
    fn send(&self, message: T) -> impl Future<Output = Result<(), SendError<T>>> + OptionalSend {
        let message = Box::new(message);
        async {
            let Ok(permit) = self.0.room.acquire().await else { return Err(SendError(*message)) };
            let mut queue = self.0.queue.lock();
            if self.0.room.is_closed() {
                return Err(SendError(*message));
            }
            let queued = queue.messages.len();
            assert!(queue.receiver.is_none() || queued == 0, "the receiver sleeps on {queued} messages");
            permit.forget();
            queue.messages.push_back(message);
            let receiver = queue.receiver.take();
            drop(queue);
            receiver.into_iter().for_each(Waker::wake);
            Ok(())
        }
    }

    fn downgrade(&self) -> WeakSender<T> {
        WeakSender(Arc::clone(&self.0))
    }
}

impl<T> Clone for WeakSender<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: OptionalSend> MpscWeakSender<BoxedChannel, T> for WeakSender<T> {
    fn upgrade(&self) -> Option<Sender<T>> {
        let mut queue = self.0.queue.lock();
        (queue.senders > 0).then(|| {
            queue.senders += 1;
            Sender(Arc::clone(&self.0))
        })
    }
}

impl<T> Receiver<T> {
    /// If the channel is empty, `waker` is woken when that changes.
    fn take(&self, waker: Option<&Waker>) -> Result<T, TryRecvError> {
        let mut queue = self.0.queue.lock();
        let Some(message) = queue.messages.pop_front() else {
            if queue.senders == 0 {
                return Err(TryRecvError::Disconnected);
            }
            queue.messages.shrink_to(KEPT_SLOTS);
            if let Some(waker) = waker {
                queue.receiver.get_or_insert_with(|| waker.clone()).clone_from(waker);
            }
            return Err(TryRecvError::Empty);
        };
        drop(queue);
        self.0.room.add_permits(1);
        Ok(*message)
    }
}

impl<T: OptionalSend> MpscReceiver<T> for Receiver<T> {
    fn recv(&mut self) -> impl Future<Output = Option<T>> + OptionalSend {
        poll_fn(|context| {
            let budget = ready!(coop::poll_proceed(context));
            match self.take(Some(context.waker())) {
                Err(TryRecvError::Empty) => Poll::Pending,
                taken => {
                    budget.made_progress();
                    Poll::Ready(taken.ok())
                }
            }
        })
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        self.take(None)
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let mut queue = self.0.queue.lock();
        self.0.room.close();
        // A message can contain a sender of this channel, so it is dropped without the lock.
        let unread = (std::mem::take(&mut queue.messages), queue.receiver.take());
        drop(queue);
        drop(unread);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn the_channel_passes_the_tests_of_openraft() {
        type Suite = openraft_rt::testing::Suite<crate::openraft_adapter::runtime::Runtime>;
        Suite::test_mpsc_recv_empty().await;
        Suite::test_mpsc_recv_channel_closed().await;
        Suite::test_mpsc_weak_sender_wont_prevent_channel_close().await;
        Suite::test_mpsc_weak_sender_upgrade().await;
        Suite::test_mpsc_send().await;
        Suite::test_mpsc_send_to_closed_channel().await;
        Suite::test_mpsc_buffer_size_range().await;
        Suite::test_mpsc_backpressure().await;
    }

    #[tokio::test]
    async fn senders_wait_in_order_for_room() {
        let (sender, mut receiver) = BoxedChannel::channel(1);
        sender.send(1).await.expect("open");
        let (mut second, mut third) = (pin!(sender.send(2)), pin!(sender.send(3)));
        assert!(second.as_mut().now_or_never().is_none() && third.as_mut().now_or_never().is_none());
        assert_eq!(receiver.recv().await, Some(1));
        assert!(third.as_mut().now_or_never().is_none(), "the room is for the second");
        second.await.expect("open");
        assert_eq!(receiver.try_recv(), Ok(2));
        assert_eq!(receiver.try_recv(), Err(TryRecvError::Empty));
    }

    #[tokio::test]
    async fn a_waiting_receiver_gets_all_messages_and_then_the_end() {
        let (sender, mut receiver) = BoxedChannel::channel(4);
        let weak = sender.downgrade();
        let received = tokio::spawn(async move { [receiver.recv().await, receiver.recv().await] });
        tokio::task::yield_now().await;
        weak.upgrade().expect("a sender is left").send(7).await.expect("open");
        tokio::task::yield_now().await;
        drop(sender);
        assert!(weak.upgrade().is_none());
        assert_eq!(received.await.expect("no panic"), [Some(7), None]);
    }

    #[tokio::test]
    async fn a_dropped_receiver_frees_its_messages_and_fails_the_waiting_senders() {
        let ((sender, receiver), message) = (BoxedChannel::channel(1), Arc::new(()));
        sender.send(Arc::clone(&message)).await.expect("open");
        let mut waiting = pin!(sender.send(Arc::new(())));
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(receiver);
        assert_eq!(Arc::strong_count(&message), 1);
        assert!(waiting.await.is_err());
    }
}
