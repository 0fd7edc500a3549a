//! Sends the messages of a response stream. Messages with records reserve memory in the node's outbound
//! budget.

use std::pin::Pin;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use highwater_gateway::convert::broker_error::status;
use highwater_gateway::{BrokerError, OutboundBudget};
use highwater_listener::connection::ConnectionInfo;
use highwater_listener::slow_readers::OutboundPermit;
use highwater_types::limits;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status};

use crate::call_layer::OutboundPermits;

/// Maximum number of pushes (messages with records) waiting to be sent.
pub(crate) const PUSHES_WAITING_MAX: usize = 1;

/// A message, and its memory reservation if it contains records.
type Sent<M> = Result<(M, Option<OutboundPermit>), Status>;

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
            Ok(message)
        });
        let mut response = Response::new(Box::pin(stream) as ResponseStream<M>);
        response.extensions_mut().insert(outbound);
        (Self { messages, budget, connection }, response)
    }

    /// Sends a message that contains `bytes` bytes of records. Disconnects the client if it does not receive
    /// the message in time.
    pub(crate) async fn send(&self, message: M, bytes: usize) -> Result<(), StreamEnd> {
        let permit = (bytes > 0).then(|| OutboundPermit::new(&self.budget, bytes, self.connection.as_ref()));
        let deadline = Duration::from_millis(limits::SEND_DEADLINE_MS);
        let Ok(sent) = timeout(deadline, self.messages.send(Ok((message, permit)))).await else {
            self.connection.iter().for_each(|connection| connection.disconnect_slow_client(deadline, None));
            return Err(StreamEnd::ClientGone);
        };
        sent.map_err(|_| StreamEnd::ClientGone)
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
