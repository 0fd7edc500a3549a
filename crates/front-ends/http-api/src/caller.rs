//! Calls the node's gRPC services in a client's name, without a connection.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use highwater_gateway::access::Rights;
use highwater_gateway::grpc_client;
use highwater_listener::connection::ConnectionInfo;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use highwater_proto::v1::schema_service_client::SchemaServiceClient;
use highwater_proto::v1::work_service_client::WorkServiceClient;
use prost::Message as _;
use prost_reflect::{DynamicMessage, MessageDescriptor, MethodDescriptor};
use tonic::Status;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

use crate::HttpApi;
use crate::failure::Failure;

/// The public gRPC services. They find the sender's `Rights` in the extensions of a request.
pub type Services = Box<dyn Fn(http::Request<Body>) -> Called + Send + Sync>;

/// Counts and logs a call without executing it. The returned function takes the outcome.
pub type Tracker = Box<dyn Fn(http::Request<Body>) -> EndCall + Send + Sync>;

type EndCall = Box<dyn FnOnce(&Status) + Send>;

/// The method under which the metrics count writes.
pub(crate) const PRODUCE: &str = "/highwater.v1.LogService/Produce";
/// The method under which the metrics count reads.
pub(crate) const FETCH: &str = "/highwater.v1.LogService/Fetch";

type Called = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

/// The sender of one request. None of its headers reaches the services, so it cannot pose as a node.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) api: Arc<HttpApi>,
    pub(crate) rights: Rights,
    pub(crate) connection: ConnectionInfo,
    /// Set by a client that resumes a stream of events.
    pub(crate) last_event_id: Option<String>,
}

impl Caller {
    pub(crate) fn admin(&self) -> AdminServiceClient<Self> {
        grpc_client!(AdminServiceClient, self.clone())
    }

    pub(crate) fn queues(&self) -> QueueServiceClient<Self> {
        grpc_client!(QueueServiceClient, self.clone())
    }

    pub(crate) fn schemas(&self) -> SchemaServiceClient<Self> {
        grpc_client!(SchemaServiceClient, self.clone())
    }

    pub(crate) fn work(&self) -> WorkServiceClient<Self> {
        grpc_client!(WorkServiceClient, self.clone())
    }

    /// Shows work that bypasses the services in their metrics, and in the log of slow and failed calls.
    pub(crate) async fn counted_as<T>(
        &self,
        method: &'static str,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let mut request = http::Request::new(Body::empty());
        *request.uri_mut() = http::Uri::from_static(method);
        request.extensions_mut().insert(self.connection.clone());
        let end = (self.api.tracker)(request);
        let outcome = work.await;
        end(&match &outcome {
            Ok(_) => Status::ok(""),
            Err(failure) => failure.detail.as_ref().clone().into_status(),
        });
        outcome
    }

    pub(crate) async fn unary(
        &self,
        method: &MethodDescriptor,
        request: DynamicMessage,
    ) -> Result<DynamicMessage, Failure> {
        let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
        let path = path.try_into().expect("the names of methods are ASCII");
        let mut grpc = grpc_client!(Grpc, self.clone());
        Ok(grpc.unary(tonic::Request::new(request), path, DynamicCodec(method.output())).await?.into_inner())
    }
}

impl tower_service::Service<http::Request<Body>> for Caller {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Called;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Called {
        request.extensions_mut().insert(self.rights.clone());
        request.extensions_mut().insert(self.connection.clone());
        (self.api.services)(request)
    }
}

/// Contains the type of the response.
#[derive(Clone)]
struct DynamicCodec(MessageDescriptor);

impl Codec for DynamicCodec {
    type Encode = DynamicMessage;
    type Decode = DynamicMessage;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        self.clone()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Encoder for DynamicCodec {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, message: DynamicMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.encode(buffer).map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for DynamicCodec {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        DynamicMessage::decode(self.0.clone(), buffer)
            .map(Some)
            .map_err(|error| Status::internal(error.to_string()))
    }
}
