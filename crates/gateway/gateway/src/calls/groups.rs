//! Sends calls to a consumer group's coordinator.
//!
//! The client's own node removes from an answer what the client may not see. The coordinator cannot be relied on for
//! this: without logins, it does not learn who the client is.

pub mod convert;
mod describe;
pub mod lag;
mod list;
mod lost_positions;
mod membership;
mod offsets;
pub(crate) mod stalls;
mod time_slice;
mod watch;

use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_access::Resource;
use highwater_broker::{BrokerError, LeaderHint};
use highwater_consumer_groups::GroupName;
use highwater_proto::v1;
use highwater_proto::v1::group_service_client::GroupServiceClient;
use highwater_types::limits::GROUP_CALL_TIMEOUT_MS;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::authorize::Authorize as _;
use crate::Session;
use crate::forward::{Origin, PooledClient, await_response, deadline_after};
use crate::leader_calls::Effect;
use crate::leader_calls::Place;

type Client = GroupServiceClient<Channel>;

/// A call to a group's coordinator.
struct GroupCall<'a, M> {
    group: &'a GroupName,
    effect: Effect,
    /// Time for which the coordinator may hold back its answer.
    wait: Duration,
    /// What another node gets.
    message: &'a M,
}

impl<'a, M> GroupCall<'a, M> {
    fn new(group: &'a GroupName, effect: Effect, message: &'a M) -> Self {
        Self { group, effect, wait: Duration::ZERO, message }
    }
}

impl Session {
    /// Executes a call `here` if this node coordinates its group, and otherwise `there`. Also returns that other node.
    async fn coordinate<M: Clone, A, Here, There>(
        &self,
        GroupCall { group, effect, wait, message }: GroupCall<'_, M>,
        here: impl Fn() -> Here,
        there: impl Fn(Client, Request<M>) -> There,
    ) -> Result<(A, Option<LeaderHint>), BrokerError>
    where
        Here: Future<Output = Result<A, BrokerError>>,
        There: Future<Output = Result<Response<A>, Status>>,
    {
        let (here, there) = (&here, &there);
        let attempt = |coordinator: Option<LeaderHint>| async move {
            let answer = match &coordinator {
                None => here().await?,
                Some(node) => self.forward_to_coordinator(node, effect, wait, message.clone(), there).await?,
            };
            Ok((answer, coordinator))
        };
        self.leader_calls().call(Place::Group(group), effect, attempt).await
    }

    /// Creates the shards of groups if the cluster has none yet. For the calls that can create a group.
    async fn ensure_shards(&self) -> Result<(), BrokerError> {
        if self.origin == Origin::Client {
            self.broker.groups().ensure_shards().await?;
        }
        Ok(())
    }

    /// Forwards a call. The other node can take up to `wait` to respond, so `wait` is added to the timeout.
    async fn forward_to_coordinator<M, A, F>(
        &self,
        coordinator: &LeaderHint,
        effect: Effect,
        wait: Duration,
        message: M,
        call: impl FnOnce(Client, Request<M>) -> F,
    ) -> Result<A, BrokerError>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let PooledClient { client, slot: _slot } = self.forwarding.groups(coordinator, wait)?;
        let deadline = deadline_after(Duration::from_millis(GROUP_CALL_TIMEOUT_MS).saturating_add(wait));
        await_response(coordinator, effect, deadline, call(client, self.forwarding.request(message))).await
    }

    /// Deletes a group and its offsets.
    pub fn delete_group(
        &self,
        request: v1::DeleteGroupRequest,
    ) -> BoxFuture<'_, Result<v1::DeleteGroupResponse, BrokerError>> {
        Box::pin(async move {
            request.authorize(self)?;
            let group = &convert::group(&request.group)?;
            let here = || async move {
                self.broker.groups().delete(group.clone()).await.map(|()| v1::DeleteGroupResponse {})
            };
            let there = |mut client: Client, request| async move { client.delete_group(request).await };
            let deleted = self.coordinate(GroupCall::new(group, Effect::Once, &request), here, there).await;
            Ok(deleted.inspect_err(|error| self.log_kept_group(&request.group, error))?.0)
        })
    }

    pub(crate) fn log_kept_group(&self, name: &str, error: &BrokerError) {
        self.rights.log_refusal(&format_args!("delete {}", Resource::group(name)), error);
    }
}
