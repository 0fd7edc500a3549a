//! The `LogService`: the API for producing and fetching records. Each call has its own module.

use std::sync::Arc;

use highwater_access::Transfer;
use highwater_broker::{Broker, ByteBudget};
use highwater_proto::v1;
use highwater_proto::v1::log_service_server::LogService;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};
use tracing::Instrument as _;

use super::authorize::Authorize as _;
use super::fetch::Fetcher;
use super::forward::{Forwarding, Origin, ProduceUpstreams};
use super::produce_stream::{ANSWERS_WAITING_MAX, ProduceStream};
use super::response_stream::{PUSHES_WAITING_MAX, ResponseSender, ResponseStream};
use super::subscribe::SubscribeStream;
use super::{budget_exhausted, convert, list_offsets, produce};
use crate::access::Access;
use crate::grpc::call_layer::OutboundPermits;
use crate::grpc::call_layer::record_topic;
use crate::grpc::convert::broker_error::status;
use crate::listener::connection::ConnectionInfo;
use crate::listener::slow_readers::OutboundPermit;
use crate::quotas::Meter;

/// Implements the `LogService`.
pub(crate) struct Log {
    pub(crate) broker: Arc<Broker>,
    pub(crate) access: Access,
    /// Forwards calls to partition leaders on other nodes.
    pub(crate) forwarding: Forwarding,
    /// Memory budget for responses that clients have not received yet.
    pub(crate) outbound: ByteBudget,
    pub(crate) stopping: CancellationToken,
}

#[tonic::async_trait]
impl LogService for Log {
    type ProduceStreamStream = ReceiverStream<Result<v1::ProduceStreamResponse, Status>>;
    type SubscribeStream = ResponseStream<v1::SubscribeResponse>;

    async fn produce(
        &self,
        request: Request<v1::ProduceRequest>,
    ) -> Result<Response<v1::ProduceResponse>, Status> {
        let forwarding = self.forwarding.on_behalf_of(&self.access.admit(&request, &self.broker)?);
        let origin = Origin::of(&request);
        let mut meter = Meter::of(&self.access, &request, Transfer::Produce);
        // Reject the request instead of delaying it. A waiting request would hold memory, and the client might
        // time out and send the records again.
        meter.check_ready().map_err(status)?;
        let request = request.into_inner();
        record_topic(&request.topic);
        meter.count(convert::produce_size(&request));
        produce::produce(&self.broker, &forwarding, origin, request).await.map(Response::new).map_err(status)
    }

    async fn produce_stream(
        &self,
        request: Request<Streaming<v1::ProduceStreamRequest>>,
    ) -> Result<Response<Self::ProduceStreamStream>, Status> {
        let connection = ConnectionInfo::of(&request);
        let (sender, receiver) = mpsc::channel(ANSWERS_WAITING_MAX);
        let rights = self.access.sender(&request);
        let meter = Meter::of(&self.access, &request, Transfer::Produce);
        let paths = ProduceUpstreams::new(self.forwarding.on_behalf_of(&rights), Origin::of(&request));
        let stream = ProduceStream::new(
            Arc::clone(&self.broker),
            rights,
            paths,
            meter.pace(request.into_inner()),
            sender,
            connection,
            self.stopping.clone(),
        );
        tokio::spawn(stream.run().in_current_span());
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn fetch(&self, request: Request<v1::FetchRequest>) -> Result<Response<v1::FetchResponse>, Status> {
        let connection = ConnectionInfo::of(&request);
        let rights = self.access.admit(&request, &self.broker)?;
        let mut meter = Meter::of(&self.access, &request, Transfer::Consume);
        meter.ready().await;
        let forwarding = self.forwarding.on_behalf_of(&rights);
        let fetcher = Fetcher {
            broker: &self.broker,
            forwarding: &forwarding,
            origin: Origin::of(&request),
            outbound: &self.outbound,
        };
        let request = request.into_inner();
        if let Some(first) = request.partitions.first() {
            record_topic(&first.topic);
        }
        let asked = (!rights.is_admin()).then(|| request.clone());
        let (answer, bytes) = fetcher.fetch(request).await.map_err(status)?;
        meter.count(bytes);
        // The client might have lost access while the call was waiting for records.
        if let Some(asked) = asked {
            asked.authorize(&rights, &self.broker).map_err(status)?;
        }
        let outbound = OutboundPermits::default();
        let permit = OutboundPermit::acquire(&self.outbound, bytes, connection.as_ref()).await;
        outbound.add(permit.map_err(budget_exhausted)?);
        let mut response = Response::new(answer);
        response.extensions_mut().insert(outbound);
        Ok(response)
    }

    async fn subscribe(
        &self,
        request: Request<Streaming<v1::SubscribeRequest>>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        let (responses, response) =
            ResponseSender::open(PUSHES_WAITING_MAX, self.outbound.clone(), ConnectionInfo::of(&request));
        let (origin, rights) = (Origin::of(&request), self.access.sender(&request));
        let meter = Meter::of(&self.access, &request, Transfer::Consume);
        let stream = SubscribeStream {
            broker: Arc::clone(&self.broker),
            forwarding: self.forwarding.on_behalf_of(&rights),
            rights,
            meter,
            origin,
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
        let forwarding = self.forwarding.on_behalf_of(&self.access.admit(&request, &self.broker)?);
        let origin = Origin::of(&request);
        let request = request.into_inner();
        let listed = list_offsets::list_offsets(&self.broker, &forwarding, origin, request).await;
        listed.map(Response::new).map_err(status)
    }

    async fn init_producer(
        &self,
        request: Request<v1::InitProducerRequest>,
    ) -> Result<Response<v1::InitProducerResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let identity = self.broker.producer_ids().allocate().await.map_err(status)?;
        Ok(Response::new(v1::InitProducerResponse {
            producer_id: identity.id.0,
            producer_epoch: i32::from(identity.epoch.0),
        }))
    }
}
