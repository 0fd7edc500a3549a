//! Appends messages to queues, each queue in order. Built on the produce stream of the gateway, which keeps the
//! order, follows leaders and limits memory.

use highwater_broker::BrokerError;
use highwater_gateway::Session;
use highwater_gateway::convert::broker_error::{from_detail, shutting_down};
use highwater_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

use crate::QueueTopic;

/// Maximum number of batches that wait to be appended.
const REQUESTS_WAITING_MAX: usize = 16;

type Request = v1::ProduceStreamRequest;

/// Sends the messages of one client in batches. The results come from its [`PublishResults`].
pub(crate) struct Publisher {
    requests: mpsc::Sender<Request>,
}

/// Room for one batch in a [`Publisher`].
pub(crate) struct PublishSlot<'a>(mpsc::Permit<'a, Request>);

/// The results for one client's batches.
pub(crate) struct PublishResults {
    responses: mpsc::Receiver<Result<v1::ProduceStreamResponse, BrokerError>>,
}

/// Result for one batch.
#[derive(Debug)]
pub struct Published {
    /// Id passed to [`PublishSlot::publish`].
    pub(crate) id: u64,
    /// `Ok` if all messages of the batch are durable.
    pub(crate) result: Result<(), BrokerError>,
}

impl Publisher {
    pub(crate) fn start(session: &Session, stopping: CancellationToken) -> (Self, PublishResults) {
        let (requests, incoming) = mpsc::channel(REQUESTS_WAITING_MAX);
        let responses =
            session.produce_stream(Box::pin(ReceiverStream::new(incoming)), Box::new(drop), stopping);
        (Self { requests }, PublishResults { responses })
    }

    /// Waits until another batch can be sent. During this time, the caller must keep receiving results. Otherwise, the
    /// wait never ends. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the node is stopping.
    pub(crate) async fn reserve(&self) -> Result<PublishSlot<'_>, BrokerError> {
        self.requests.reserve().await.map(PublishSlot).map_err(|_| shutting_down())
    }

    /// Returns `None` if no other batch can be sent now. [`Publisher::reserve`] then waits, or returns the reason.
    pub(crate) fn try_reserve(&self) -> Option<PublishSlot<'_>> {
        self.requests.try_reserve().ok().map(PublishSlot)
    }
}

impl PublishSlot<'_> {
    /// Appends messages to a queue, after all earlier ones. The queue stores either all of them or none.
    pub(crate) fn publish(self, id: u64, queue: &QueueTopic, data: v1::produce_request::Data) {
        let request = v1::ProduceRequest {
            topic: queue.name.to_string(),
            topic_id: queue.id.to_string(),
            partition: queue.partition.0,
            data: Some(data),
            ..v1::ProduceRequest::default()
        };
        self.0.send(Request { correlation_id: id, request: Some(request) });
    }
}

impl PublishResults {
    /// Returns the next result. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the node is stopping.
    pub(crate) async fn next(&mut self) -> Result<Published, BrokerError> {
        use v1::produce_stream_response::Result as Outcome;
        let response = self.responses.recv().await.ok_or_else(shutting_down)??;
        let result = match response.result {
            Some(Outcome::Error(error)) => Err(from_detail(error)),
            _ => Ok(()),
        };
        Ok(Published { id: response.correlation_id, result })
    }
}
