//! The `ForwardService`: fetches pages for another node, and executes the calls that it sends on one stream.
//!
//! Each of those is admitted, counted, traced and logged as if it had come by itself.

use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use highwater_gateway::BrokerError;
use highwater_gateway::convert::broker_error::status;
use highwater_gateway::forward::Origin;
use highwater_listener::connection::{ConnectionInfo, Entrance};
use highwater_proto::internal::v1::forward_request::Call;
use highwater_proto::internal::v1::forward_response::Outcome;
use highwater_proto::internal::v1::forward_service_server::ForwardService;
use highwater_proto::internal::v1::{FetchPageRequest, FetchPageResponse, ForwardRequest, ForwardResponse};
use highwater_proto::v1;
use http::{HeaderMap, HeaderName, HeaderValue};
use prost::Message as _;
use tonic::{Request, Response, Status, Streaming};

use crate::Api;
use crate::call_layer::TrackedCall;
use crate::login_layer::{only_for_nodes, rights_of_node};
use crate::multiplexed_calls::{Calls, Envelope, Work, multiplex, unknown_call};

const APPEND_BATCHES: &str = "/highwater.internal.v1.ClusterService/AppendBatches";
const READ_KEY: &str = "/highwater.internal.v1.ClusterService/ReadKey";

#[highwater_macros::grpc_service]
impl ForwardService for Api {
    type ForwardStream = BoxStream<'static, Result<ForwardResponse, Status>>;

    async fn fetch_page(
        &self,
        request: Request<FetchPageRequest>,
    ) -> Result<Response<FetchPageResponse>, Status> {
        let connection = ConnectionInfo::of(&request);
        let (page, bytes) = self.session(&request).fetch_page(request.into_inner()).await.map_err(status)?;
        Ok(self.counted(page, bytes, connection.as_ref()))
    }

    async fn forward(
        &self,
        request: Request<Streaming<ForwardRequest>>,
    ) -> Result<Response<BoxStream<'static, Result<ForwardResponse, Status>>>, Status> {
        let connection =
            ConnectionInfo::of(&request).filter(|connection| connection.entrance == Entrance::Nodes);
        let connection = connection.ok_or_else(|| status(only_for_nodes()))?;
        let calls = NodeCalls { api: self.clone(), connection, origin: Origin::of(&request) };
        let respond = |(id, result): (_, Result<_, _>)| ForwardResponse {
            id,
            outcome: Some(result.unwrap_or_else(Outcome::Error)),
        };
        Ok(Response::new(multiplex(calls, request, self.stopping.clone()).map_ok(respond).boxed()))
    }
}

struct NodeCalls {
    api: Api,
    connection: ConnectionInfo,
    origin: Origin,
}

impl Calls for NodeCalls {
    type Request = ForwardRequest;
    type Outcome = Outcome;

    fn describe(request: &ForwardRequest) -> Envelope {
        let is_cancel = matches!(request.call, Some(Call::Cancel(true)));
        Envelope { id: request.id, is_cancel, bytes: request.encoded_len() }
    }

    fn begin(&self, request: ForwardRequest) -> Result<Work<Outcome>, BrokerError> {
        let (Api { gateway, readers, calls, .. }, headers) = (&self.api, header_map(request.headers)?);
        let session =
            gateway.session(rights_of_node(gateway.access(), &self.connection, &headers)?, self.origin);
        let track = |path| TrackedCall::of(calls, path, &headers, self.connection.peer);
        match request.call {
            Some(Call::AppendBatches(request)) => {
                let work = async move { session.append_batches(request).await };
                Ok(track(APPEND_BATCHES).run(work).map_ok(Outcome::AppendBatches).boxed())
            }
            Some(Call::ReadKey(request)) => {
                let session = readers.session(session);
                let work = async move { session.read_key(request).await };
                Ok(track(READ_KEY).run(work).map_ok(Outcome::ReadKey).boxed())
            }
            Some(Call::Cancel(_)) | None => Err(unknown_call()),
        }
    }
}

fn header_map(headers: Vec<v1::Header>) -> Result<HeaderMap, BrokerError> {
    let parse = |v1::Header { key, value }| {
        Some((HeaderName::try_from(key).ok()?, HeaderValue::from_maybe_shared(value?).ok()?))
    };
    let headers: Option<_> = headers.into_iter().map(parse).collect();
    headers.ok_or_else(|| BrokerError::invalid_request("a header of a forwarded call cannot be read"))
}
