//! The `MultiplexService`: a client's writes, reads and puts on one stream.
//!
//! Each call is counted, traced and logged as if it had come by itself, with the headers of the stream.

use std::sync::Arc;

use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use highwater_gateway::{BrokerError, ByteBudget, MessageLimit};

use highwater_listener::connection::ConnectionInfo;
use highwater_listener::slow_readers::OutboundPermit;
use highwater_proto::v1::multiplex_request::Call;
use highwater_proto::v1::multiplex_response::Outcome;
use highwater_proto::v1::multiplex_service_server::MultiplexService;
use highwater_proto::v1::{self, MultiplexRequest, MultiplexResponse};
use highwater_queues::QueueSession;
use highwater_readers::ReadSession;
use http::HeaderMap;
use prost::Message as _;
use tonic::{Request, Response, Status, Streaming};

use crate::Api;
use crate::call_layer::{OutboundPermits, TrackedCall, as_stub_sees, record_topic};
use crate::multiplexed_calls::{Answer, Calls, Envelope, Work, multiplex, unknown_call};
use crate::queue_service::move_to_host;

const WRITE: &str = "/highwater.v1.RecordService/Write";
const READ: &str = "/highwater.v1.RecordService/Read";
const PUT: &str = "/highwater.v1.QueueService/PutMessages";
/// What the id, and the tag and the length of the outcome, add to a response.
const ENVELOPE_BYTES_MAX: usize = 17;

/// The result of a call, and its part of the outbound budget.
type Counted = (Outcome, Option<OutboundPermit>);

#[highwater_macros::grpc_service]
impl MultiplexService for Api {
    type MultiplexStream = BoxStream<'static, Result<MultiplexResponse, Status>>;

    async fn multiplex(
        &self,
        request: Request<Streaming<MultiplexRequest>>,
    ) -> Result<Response<BoxStream<'static, Result<MultiplexResponse, Status>>>, Status> {
        let calls = Arc::new(ClientCalls {
            api: self.clone(),
            session: self.read_session(&request),
            queues: self.queues(&request),
            headers: request.metadata().clone().into_headers(),
            connection: ConnectionInfo::of(&request),
        });
        let permits = OutboundPermits::default();
        let responses = multiplex(calls, request, self.stopping.clone()).map_ok({
            let permits = permits.clone();
            move |answer| respond(answer, &permits)
        });
        let mut response = Response::new(responses.boxed());
        response.extensions_mut().insert(permits);
        Ok(response)
    }
}

struct ClientCalls {
    api: Api,
    session: ReadSession,
    queues: QueueSession,
    headers: HeaderMap,
    connection: Option<ConnectionInfo>,
}

impl Calls for Arc<ClientCalls> {
    type Request = MultiplexRequest;
    type Outcome = Counted;

    fn describe(request: &MultiplexRequest) -> Envelope {
        // An empty record or header takes two bytes on the wire.
        let decoded = |record: &v1::NewRecord| size_of_val(record) + size_of_val(&record.headers[..]);
        let decoded_message =
            |message: &v1::NewQueueMessage| size_of_val(message) + size_of_val(&message.headers[..]);
        let lists = match &request.call {
            Some(Call::Write(write)) => write.records.iter().map(decoded).sum(),
            Some(Call::Put(put)) => put.messages.iter().map(decoded_message).sum(),
            _ => 0,
        };
        let is_cancel = matches!(request.call, Some(Call::Cancel(true)));
        Envelope { id: request.id, is_cancel, bytes: request.encoded_len() + lists }
    }

    fn check_sender(&self) -> Result<(), BrokerError> {
        self.session.rights().check_login()
    }

    fn budget(&self) -> Option<&ByteBudget> {
        Some(&self.api.multiplexed)
    }

    fn begin(&self, request: MultiplexRequest) -> Result<Work<Counted>, BrokerError> {
        let peer = self.connection.as_ref().and_then(|connection| connection.peer);
        let track = |path| TrackedCall::of(&self.api.calls, path, &self.headers, peer);
        let calls = Self::clone(self);
        // Each call has the errors of its own service. A put thus tells a full queue from an unknown outcome.
        Ok(match request.call {
            Some(Call::Write(request)) => track(WRITE).run(calls.write(request)).map_err(as_stub_sees).boxed(),
            Some(Call::Read(request)) => track(READ).run(calls.read(request)).map_err(as_stub_sees).boxed(),
            Some(Call::Put(request)) => track(PUT).run(calls.put(request)).boxed(),
            Some(Call::Cancel(_)) | None => return Err(unknown_call()),
        })
    }
}

impl ClientCalls {
    async fn write(self: Arc<Self>, request: v1::WriteRequest) -> Result<Counted, BrokerError> {
        record_topic(&request.topic);
        self.session.check_cursor_of(&request).await?;
        Ok(self.count(Outcome::Write(self.session.write(request).await?)))
    }

    async fn read(self: Arc<Self>, mut request: v1::ReadRequest) -> Result<Counted, BrokerError> {
        record_topic(&request.topic);
        let room = MessageLimit::of(request.max_message_bytes).safe_bytes().saturating_sub(ENVELOPE_BYTES_MAX);
        request.max_message_bytes = u32::try_from(room.max(1)).unwrap_or(u32::MAX);
        Ok(self.count(Outcome::Read(self.api.unless_stopping(self.session.read(request)).await?)))
    }

    async fn put(self: Arc<Self>, request: v1::PutMessagesRequest) -> Result<Counted, BrokerError> {
        record_topic(&request.queue);
        let queues = move_to_host(self.queues.clone(), &request.virtual_host).await?;
        Ok(self.count(Outcome::Put(queues.put(request).await?)))
    }

    fn count(&self, outcome: Outcome) -> Counted {
        let permit = self.api.count_response(outcome.encoded_len(), self.connection.as_ref());
        (outcome, permit)
    }
}

fn respond((id, result): Answer<Counted>, permits: &OutboundPermits) -> MultiplexResponse {
    match result {
        Ok((outcome, permit)) => {
            permit.into_iter().for_each(|permit| permits.add(permit));
            MultiplexResponse { id, status_code: 0, outcome: Some(outcome) }
        }
        Err(error) => {
            let status_code = error.clone().into_status().code().into();
            MultiplexResponse { id, status_code, outcome: Some(Outcome::Error(error)) }
        }
    }
}
