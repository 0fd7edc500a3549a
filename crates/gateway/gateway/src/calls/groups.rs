//! Sends calls to a consumer group's coordinator. If another node coordinates the group, the call is forwarded,
//! but never more than once.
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
use crate::forward::{CallKind, Origin, PooledClient, await_response, deadline_after};

type Client = GroupServiceClient<Channel>;

impl Session {
    /// Returns the node to which a call must be forwarded. Returns `None` if this node coordinates the group
    /// or the call has already been forwarded.
    async fn remote_coordinator(&self, group: &GroupName) -> Result<Option<LeaderHint>, BrokerError> {
        match self.origin {
            Origin::Client | Origin::ThisNode => self.broker.groups().coordinator_elsewhere(group).await,
            Origin::Node => Ok(None),
        }
    }

    /// Like [`Self::remote_coordinator`], but for calls that can create a group. First creates the consumer
    /// group shards if the cluster has none yet.
    async fn remote_coordinator_or_create(&self, group: &GroupName) -> Result<Option<LeaderHint>, BrokerError> {
        if self.origin == Origin::Client {
            self.broker.groups().ensure_shards().await?;
        }
        self.remote_coordinator(group).await
    }

    /// Forwards a call. The other node can take up to `wait` to respond, so `wait` is added to the timeout.
    async fn forward_to_coordinator<M, A, F>(
        &self,
        coordinator: &LeaderHint,
        effect: CallKind,
        wait: Duration,
        message: M,
        call: impl FnOnce(Client, Request<M>) -> F,
    ) -> Result<A, BrokerError>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let PooledClient { client, slot: _slot } = self.forwarding.groups(coordinator, wait)?;
        let within = Duration::from_millis(GROUP_CALL_TIMEOUT_MS).saturating_add(wait);
        await_response(
            coordinator,
            effect,
            deadline_after(within),
            call(client, self.forwarding.request(message)),
        )
        .await
    }

    /// Deletes a group and its offsets.
    pub fn delete_group(
        &self,
        request: v1::DeleteGroupRequest,
    ) -> BoxFuture<'_, Result<v1::DeleteGroupResponse, BrokerError>> {
        Box::pin(async move {
            request.authorize(self)?;
            let group = convert::group(&request.group)?;
            let name = request.group.clone();
            let deleted = match self.remote_coordinator(&group).await? {
                Some(coordinator) => {
                    let call = |mut client: Client, request| async move { client.delete_group(request).await };
                    self.forward_to_coordinator(&coordinator, CallKind::Write, Duration::ZERO, request, call)
                        .await
                }
                None => self.broker.groups().delete(group).await.map(|()| v1::DeleteGroupResponse {}),
            };
            deleted.inspect_err(|error| self.log_kept_group(&name, error))
        })
    }

    pub(crate) fn log_kept_group(&self, name: &str, error: &BrokerError) {
        self.rights.log_refusal(&format_args!("delete {}", Resource::group(name)), error);
    }
}
