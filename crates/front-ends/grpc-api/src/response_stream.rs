//! Sends the messages of a response stream. Messages with records reserve memory in the node's outbound
//! budget.

pub(crate) mod heartbeats;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use highwater_gateway::convert::broker_error::status;
use highwater_gateway::convert::record_format::copy_batches;
use highwater_gateway::{BrokerError, OutboundBudget};
use highwater_listener::connection::ConnectionInfo;
use highwater_listener::slow_readers::{OutboundPermit, disconnect_when_slow};
use highwater_proto::v1;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Response, Status};

use crate::call_layer::OutboundPermits;

/// Maximum number of pushes (messages with records) waiting to be sent.
pub(crate) const PUSHES_WAITING_MAX: usize = 1;

/// Batches that wait this long are copied out of their mapped file. The kernel does not evict a page so soon after its
/// use.
pub(crate) const COPY_AFTER: Duration = Duration::from_millis(100);
/// Copying this much costs less than a timer.
const COPIED_AT_ONCE_BYTES_MAX: usize = 16 << 10;

/// A message that the encoder has not taken yet.
enum Waiting<M> {
    Owned(M),
    /// Shared with the task that copies its batches after [`COPY_AFTER`].
    Mapped {
        message: Arc<Mutex<Option<M>>>,
        _copier: AbortOnDropHandle<()>,
    },
}

/// A message, and its memory reservation if it contains records.
type Sent<M> = Result<(Waiting<M>, Option<OutboundPermit>), Status>;

/// Type of the response streams returned by handlers.
pub(crate) type ResponseStream<M> = Pin<Box<dyn Stream<Item = Result<M, Status>> + Send>>;

/// Sends messages to one response stream. Clones share the stream.
pub(crate) struct ResponseSender<M> {
    messages: mpsc::Sender<Sent<M>>,
    budget: OutboundBudget,
    connection: Option<ConnectionInfo>,
}

/// How a response stream ends.
pub(crate) enum StreamEnd {
    /// The stream ends with OK.
    Ok,
    /// The stream ends with this status.
    Failed(Status),
    /// The client has disconnected.
    ClientGone,
}

impl<M> Clone for ResponseSender<M> {
    fn clone(&self) -> Self {
        let (messages, budget) = (self.messages.clone(), self.budget.clone());
        Self { messages, budget, connection: self.connection.clone() }
    }
}

impl<M: Send + 'static> ResponseSender<M> {
    /// Creates a sender and the response that streams its messages. At most `waiting_max` messages can wait
    /// to be sent.
    pub(crate) fn open(
        waiting_max: usize,
        budget: OutboundBudget,
        connection: Option<ConnectionInfo>,
    ) -> (Self, Response<ResponseStream<M>>) {
        let (messages, receiver) = mpsc::channel::<Sent<M>>(waiting_max);
        let outbound = OutboundPermits::default();
        let encoded = outbound.clone();
        let stream = ReceiverStream::new(receiver).map(move |sent| {
            let (message, permit) = sent?;
            if let Some(permit) = permit {
                encoded.add(permit);
            }
            Ok(match message {
                Waiting::Owned(message) => message,
                Waiting::Mapped { message, .. } => message.lock().take().expect("only the encoder takes it"),
            })
        });
        let mut response = Response::new(Box::pin(stream) as ResponseStream<M>);
        response.extensions_mut().insert(outbound);
        (Self { messages, budget, connection }, response)
    }

    /// Sends a message that contains `bytes` bytes of records. Disconnects the client if it does not receive
    /// the message while others need the memory.
    pub(crate) async fn send(&self, message: M, bytes: usize) -> Result<(), StreamEnd> {
        self.enqueue(Waiting::Owned(message), bytes).await
    }

    /// Like [`Self::send`], for a message in which `data_of` may find fetched batches.
    pub(crate) async fn send_fetched(
        &self,
        mut message: M,
        bytes: usize,
        data_of: fn(&mut M) -> Option<&mut v1::RecordData>,
    ) -> Result<(), StreamEnd> {
        let copy = move |message: &mut M| {
            if let Some(data) = data_of(message) {
                copy_batches(&mut data.batches);
            }
        };
        if bytes <= COPIED_AT_ONCE_BYTES_MAX {
            copy(&mut message);
            return self.send(message, bytes).await;
        }
        let message = Arc::new(Mutex::new(Some(message)));
        let waiting = Arc::clone(&message);
        let _copier = AbortOnDropHandle::new(tokio::spawn(async move {
            sleep(COPY_AFTER).await;
            waiting.lock().iter_mut().for_each(copy);
        }));
        self.enqueue(Waiting::Mapped { message, _copier }, bytes).await
    }

    async fn enqueue(&self, message: Waiting<M>, bytes: usize) -> Result<(), StreamEnd> {
        let permit = (bytes > 0).then(|| OutboundPermit::new(&self.budget, bytes, self.connection.as_ref()));
        let evicted = async {
            match &self.connection {
                Some(connection) => disconnect_when_slow(&self.budget, bytes, connection).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            sent = self.messages.send(Ok((message, permit))) => sent.map_err(|_| StreamEnd::ClientGone),
            () = evicted => Err(StreamEnd::ClientGone),
        }
    }

    /// Waits until the client has closed the stream.
    pub(crate) async fn closed(&self) {
        self.messages.closed().await;
    }

    /// Ends the stream.
    pub(crate) async fn end(&self, end: StreamEnd) {
        if let StreamEnd::Failed(status) = end {
            // Ignore the error: the client might have disconnected.
            let _ = self.messages.send(Err(status)).await;
        }
    }
}

impl StreamEnd {
    /// Ends a stream whose client has sent an invalid message.
    pub(crate) fn invalid_request(message: &str) -> Self {
        BrokerError::invalid_request(message).into()
    }
}

impl From<BrokerError> for StreamEnd {
    fn from(error: BrokerError) -> Self {
        Self::Failed(status(error))
    }
}

#[cfg(test)]
mod tests {
    use highwater_listener::connection::Connection;
    use tokio::sync::Semaphore;
    use tokio_util::sync::CancellationToken;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_reader_keeps_its_connection_until_the_budget_is_exhausted() {
        let slot = Arc::new(Semaphore::new(1)).try_acquire_owned().expect("a free slot");
        let connection = Connection::new(tokio::io::duplex(1).0, slot, CancellationToken::new()).pinged();
        let budget = OutboundBudget::new(100);
        let (sender, _unread) =
            ResponseSender::<v1::RecordData>::open(1, budget.clone(), Some(connection.info()));
        let sending =
            tokio::spawn(async move { while sender.send(v1::RecordData::default(), 10).await.is_ok() {} });
        sleep(Duration::from_secs(600)).await;
        assert!(!sending.is_finished() && !connection.info().is_closed());
        let _others = budget.count(100);
        sleep(Duration::from_secs(1)).await;
        assert!(sending.is_finished() && connection.info().is_closed());
    }

    #[tokio::test(start_paused = true)]
    async fn batches_are_copied_only_for_a_client_that_makes_them_wait() {
        let stored = bytes::Bytes::from(vec![7; 1 << 20]);
        for (wait, is_copied) in [(COPY_AFTER / 2, false), (COPY_AFTER * 2, true)] {
            let (sender, response) =
                ResponseSender::<v1::RecordData>::open(1, OutboundBudget::new(1 << 30), None);
            let data = v1::RecordData { batches: vec![stored.clone()], ..Default::default() };
            assert!(sender.send_fetched(data, stored.len(), |data| Some(data)).await.is_ok());
            sleep(wait).await;
            let sent = response.into_inner().next().await.expect("open").expect("a message");
            assert_eq!(sent.batches[0].as_ptr() != stored.as_ptr(), is_copied);
        }
    }
}
