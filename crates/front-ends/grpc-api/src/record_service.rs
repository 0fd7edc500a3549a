//! The `RecordService`: writing and reading with nothing but a generated stub.

use futures_util::future::BoxFuture;
use highwater_gateway::BrokerError;
use highwater_gateway::convert::broker_error::{shutting_down, status};
use highwater_listener::connection::ConnectionInfo;
use highwater_listener::slow_readers::OutboundPermit;
use highwater_proto::v1::record_service_server::RecordService;
use highwater_proto::{EncodedFields, v1};
use tonic::{Request, Response, Status};

use crate::Api;
use crate::call_layer::{OutboundPermits, record_topic};

/// Such a response is smaller than the buffers of its call, and needs no task that watches its client.
const UNCOUNTED_BYTES_MAX: usize = 4 << 10;

#[highwater_macros::grpc_service]
impl RecordService for Api {
    async fn init_writer(
        &self,
        request: Request<v1::InitWriterRequest>,
    ) -> Result<Response<v1::InitWriterResponse>, Status> {
        record_topic(&request.get_ref().topic);
        self.session(&request).init_writer(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn write(&self, request: Request<v1::WriteRequest>) -> Result<Response<v1::WriteResponse>, Status> {
        record_topic(&request.get_ref().topic);
        let (session, connection) = (self.read_session(&request), ConnectionInfo::of(&request));
        session.check_cursor_of(request.get_ref()).await.map_err(status)?;
        let written = session.write(request.into_inner()).await.map_err(status)?;
        Ok(self.counted_response(written, EncodedFields::default(), connection.as_ref()))
    }

    async fn read(&self, request: Request<v1::ReadRequest>) -> Result<Response<v1::ReadResponse>, Status> {
        record_topic(&request.get_ref().topic);
        let (session, connection) = (self.read_session(&request), ConnectionInfo::of(&request));
        let (page, records) =
            self.unless_stopping(session.read_encoded(request.into_inner())).await.map_err(status)?;
        Ok(self.counted_response(page, records, connection.as_ref()))
    }

    async fn poll(&self, request: Request<v1::PollRequest>) -> Result<Response<v1::PollResponse>, Status> {
        let (session, connection) = (self.read_session(&request), ConnectionInfo::of(&request));
        let host = connection.as_ref().and_then(|connection| connection.peer);
        let (page, records) =
            self.unless_stopping(session.poll_group(host, request.into_inner())).await.map_err(status)?;
        Ok(self.counted_response(page, records, connection.as_ref()))
    }

    async fn commit(
        &self,
        request: Request<v1::CommitRequest>,
    ) -> Result<Response<v1::CommitResponse>, Status> {
        self.read_session(&request).commit_polled(request.into_inner()).await.map(Response::new).map_err(status)
    }
}

impl Api {
    /// A call that waits for records does not delay a shutdown.
    pub(crate) async fn unless_stopping<T>(
        &self,
        call: BoxFuture<'_, Result<T, BrokerError>>,
    ) -> Result<T, BrokerError> {
        tokio::select! {
            biased;
            page = call => page,
            () = self.stopping.cancelled() => Err(shutting_down()),
        }
    }

    /// Counts a response toward the outbound budget, unless it is small.
    pub(crate) fn count_response(
        &self,
        bytes: usize,
        connection: Option<&ConnectionInfo>,
    ) -> Option<OutboundPermit> {
        (bytes > UNCOUNTED_BYTES_MAX).then(|| OutboundPermit::new(&self.outbound, bytes, connection))
    }

    fn counted_response<T: prost::Message>(
        &self,
        message: T,
        encoded: EncodedFields,
        connection: Option<&ConnectionInfo>,
    ) -> Response<T> {
        let bytes = message.encoded_len() + encoded.size_bytes();
        let mut response = Response::new(message);
        if let Some(permit) = self.count_response(bytes, connection) {
            let outbound = OutboundPermits::default();
            outbound.add(permit);
            response.extensions_mut().insert(outbound);
        }
        if !encoded.0.is_empty() {
            response.extensions_mut().insert(encoded);
        }
        response
    }
}
