//! The `LogService`: the API for producing and fetching records.

use std::pin::Pin;

use futures_util::Stream as _;
use futures_util::stream::poll_fn;
use highwater_gateway::convert::broker_error::status;
use highwater_gateway::inbound_body::LongLists;
use highwater_listener::connection::ConnectionInfo;
use highwater_listener::slow_readers::OutboundPermit;
use highwater_proto::v1;
use highwater_proto::v1::log_service_server::LogService;
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use tracing::Instrument as _;

use crate::Api;
use crate::call_layer::{OutboundPermits, record_topic};
use crate::response_stream::heartbeats::Heartbeats;
use crate::response_stream::{PUSHES_WAITING_MAX, ResponseSender, ResponseStream};
use crate::subscribe::SubscribeStream;

#[highwater_macros::grpc_service]
impl LogService for Api {
    type ProduceStreamStream = ResponseStream<v1::ProduceStreamResponse>;
    type SubscribeStream = ResponseStream<v1::SubscribeResponse>;

    async fn produce(
        &self,
        request: Request<v1::ProduceRequest>,
    ) -> Result<Response<v1::ProduceResponse>, Status> {
        record_topic(&request.get_ref().topic);
        self.session(&request).produce(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn produce_stream(
        &self,
        request: Request<Streaming<v1::ProduceStreamRequest>>,
    ) -> Result<Response<ResponseStream<v1::ProduceStreamResponse>>, Status> {
        let (session, connection) = (self.session(&request), ConnectionInfo::of(&request));
        let heartbeats = Heartbeats::<v1::ProduceStreamResponse>::on_request(&request);
        // A request that cannot be read ends the stream, but only after the responses to the earlier ones.
        let (broken, last) = mpsc::channel(1);
        let lists = request.extensions().get::<LongLists>().cloned().unwrap_or_default();
        let mut requests = request.into_inner();
        let requests = poll_fn(move |context| lists.run(|| Pin::new(&mut requests).poll_next(context)))
            .map_while(move |next| next.map_err(|end| drop(broken.try_send(Err(end)))).ok());
        let disconnect =
            move |deadline| connection.iter().for_each(|slow| slow.disconnect_slow_client(deadline, None));
        let responses = session.produce_stream(Box::pin(requests), Box::new(disconnect), self.stopping.clone());
        let responses = ReceiverStream::new(responses).map(|response| response.map_err(status));
        let responses: ResponseStream<v1::ProduceStreamResponse> =
            Box::pin(responses.chain(ReceiverStream::new(last)));
        Ok(heartbeats.add_to(Response::new(responses)))
    }

    async fn fetch(&self, request: Request<v1::FetchRequest>) -> Result<Response<v1::FetchResponse>, Status> {
        let (session, connection) = (self.session(&request), ConnectionInfo::of(&request));
        let request = request.into_inner();
        if let Some(first) = request.partitions.first() {
            record_topic(&first.topic);
        }
        let (answer, bytes) = session.fetch(request).await.map_err(status)?;
        Ok(self.counted(answer, bytes, connection.as_ref()))
    }

    async fn subscribe(
        &self,
        request: Request<Streaming<v1::SubscribeRequest>>,
    ) -> Result<Response<ResponseStream<v1::SubscribeResponse>>, Status> {
        let (responses, response) =
            ResponseSender::open(PUSHES_WAITING_MAX, self.outbound.clone(), ConnectionInfo::of(&request));
        let stream = SubscribeStream {
            session: self.read_session(&request),
            requests: request.into_inner(),
            responses,
            stopping: self.stopping.clone(),
        };
        tokio::spawn(stream.run().in_current_span());
        Ok(response)
    }

    async fn list_offsets(
        &self,
        request: Request<v1::ListOffsetsRequest>,
    ) -> Result<Response<v1::ListOffsetsResponse>, Status> {
        self.session(&request).list_offsets(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn init_producer(
        &self,
        request: Request<v1::InitProducerRequest>,
    ) -> Result<Response<v1::InitProducerResponse>, Status> {
        let identity = self.session(&request).new_producer().await.map_err(status)?;
        Ok(Response::new(v1::InitProducerResponse {
            producer_id: identity.id.0,
            producer_epoch: i32::from(identity.epoch.0),
        }))
    }
}

impl Api {
    /// Returns a response whose records count toward the outbound budget until they are sent.
    pub(crate) fn counted<T>(
        &self,
        message: T,
        bytes: usize,
        connection: Option<&ConnectionInfo>,
    ) -> Response<T> {
        let outbound = OutboundPermits::default();
        outbound.add(OutboundPermit::new(&self.outbound, bytes, connection));
        let mut response = Response::new(message);
        response.extensions_mut().insert(outbound);
        response
    }
}
