//! Channels for openraft that store each message in a box.
//!
//! A tokio channel allocates room for 32 messages when it is created, and keeps several such blocks. A Raft group has five
//! channels whose messages have hundreds of bytes. With boxes, the channels of an idle group take a tenth of the memory.

use openraft::OptionalSend;
use openraft::async_runtime::{Mpsc, MpscReceiver, MpscSender, MpscWeakSender, SendError, TryRecvError};
use tokio::sync::mpsc;

/// Creates the channels.
pub(crate) struct BoxedChannel;

pub(crate) struct Sender<T>(mpsc::Sender<Box<T>>);

pub(crate) struct WeakSender<T>(mpsc::WeakSender<Box<T>>);

pub(crate) struct Receiver<T>(mpsc::Receiver<Box<T>>);

impl Mpsc for BoxedChannel {
    type Sender<T: OptionalSend> = Sender<T>;
    type Receiver<T: OptionalSend> = Receiver<T>;
    type WeakSender<T: OptionalSend> = WeakSender<T>;

    fn channel<T: OptionalSend>(buffer: usize) -> (Sender<T>, Receiver<T>) {
        let (sender, receiver) = mpsc::channel(buffer);
        (Sender(sender), Receiver(receiver))
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: OptionalSend> MpscSender<BoxedChannel, T> for Sender<T> {
    // Not an `async fn`, whose future would have room for the message as well as for the box.
    fn send(&self, message: T) -> impl Future<Output = Result<(), SendError<T>>> + OptionalSend {
        let sent = self.0.send(Box::new(message));
        async { sent.await.map_err(|closed| SendError(*closed.0)) }
    }

    fn downgrade(&self) -> WeakSender<T> {
        WeakSender(self.0.downgrade())
    }
}

impl<T> Clone for WeakSender<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: OptionalSend> MpscWeakSender<BoxedChannel, T> for WeakSender<T> {
    fn upgrade(&self) -> Option<Sender<T>> {
        self.0.upgrade().map(Sender)
    }
}

impl<T: OptionalSend> MpscReceiver<T> for Receiver<T> {
    async fn recv(&mut self) -> Option<T> {
        self.0.recv().await.map(|message| *message)
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        self.0.try_recv().map(|message| *message).map_err(|error| match error {
            mpsc::error::TryRecvError::Empty => TryRecvError::Empty,
            mpsc::error::TryRecvError::Disconnected => TryRecvError::Disconnected,
        })
    }
}
