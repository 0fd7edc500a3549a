//! The calls that share a node's [`Multiplexer`] if it takes them, and otherwise go by themselves.

use highwater_broker::{BrokerError, LeaderHint};
use highwater_proto::internal::v1::forward_request::Call;
use highwater_proto::internal::v1::forward_response::Outcome;
use highwater_proto::internal::v1::forward_service_client::ForwardServiceClient;
use highwater_proto::internal::v1::{
    AppendBatchesRequest, AppendBatchesResponse, ReadKeyRequest, ReadKeyResponse,
};
use http::HeaderMap;
use tonic::Response;

use super::connection_pool::Lane;
use super::multiplexer::{MultiplexedCall, Multiplexer};
use super::{Forwarding, PooledClient, Within, await_response, missing_result};
use crate::grpc_client;
use crate::leader_calls::Effect;

impl Forwarding {
    /// Calls `AppendBatches`.
    pub(crate) async fn append_batches(
        &self,
        leader: &LeaderHint,
        request: AppendBatchesRequest,
        within: Within,
    ) -> Result<AppendBatchesResponse, BrokerError> {
        match self.multiplex(leader, request, Call::AppendBatches) {
            Ok(call) => match await_outcome(leader, Effect::Once, within, call).await? {
                Outcome::AppendBatches(response) => Ok(response),
                _ => Err(missing_result()),
            },
            Err(request) => self.call(leader, Effect::Once, request, within).await,
        }
    }

    /// Calls `ReadKey`.
    pub(crate) async fn read_key(
        &self,
        leader: &LeaderHint,
        request: ReadKeyRequest,
        within: Within,
    ) -> Result<ReadKeyResponse, BrokerError> {
        let is_prompt = Lane::of(within.wait) == Lane::Prompt;
        let sent = if is_prompt { self.multiplex(leader, request, Call::ReadKey) } else { Err(request) };
        match sent {
            Ok(call) => match await_outcome(leader, Effect::Read, within, call).await? {
                Outcome::ReadKey(response) => Ok(response),
                _ => Err(missing_result()),
            },
            Err(request) => self.read(leader, request, within).await,
        }
    }

    /// Sends a call on the stream to its node, or gives its message back. Opens a stream for later calls if needed.
    fn multiplex<T: prost::Message>(
        &self,
        leader: &LeaderHint,
        message: T,
        call: fn(T) -> Call,
    ) -> Result<MultiplexedCall, T> {
        let mut headers = HeaderMap::new();
        self.describe_call(&mut headers);
        let mut multiplexers = self.shared.multiplexers.lock();
        if let Some(multiplexer) = multiplexers.get(&leader.address).filter(|known| !known.is_over()) {
            return multiplexer.send(&headers, message, call);
        }
        multiplexers.retain(|_, known| !known.is_over());
        if let Ok((channel, slot)) = self.shared.pool.channel(&leader.address, Lane::Prompt) {
            let client = PooledClient { client: grpc_client!(ForwardServiceClient, channel), slot };
            multiplexers.insert(leader.address.clone(), Multiplexer::open(client, self.marked(())));
        }
        Err(message)
    }
}

async fn await_outcome(
    leader: &LeaderHint,
    effect: Effect,
    within: Within,
    call: MultiplexedCall,
) -> Result<Outcome, BrokerError> {
    await_response(leader, effect, within.deadline(), async { call.outcome().await.map(Response::new) }).await
}
