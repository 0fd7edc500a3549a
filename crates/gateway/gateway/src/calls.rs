//! Calls that any node accepts, whichever node leads the partition or coordinates the group.
//!
//! Their requests and responses are the messages of the gRPC API, because nodes forward them in this form. A call fails
//! as a whole if the sender lacks one of its rights.

pub mod added_partitions;
pub mod authorize;
mod compaction;
pub mod delete_records;
pub mod describe_topics;
mod erase_key;
pub mod fetch;
pub mod groups;
pub mod list_offsets;
pub mod produce;
pub mod produce_stream;
mod recover_partition;
pub mod write;

use std::time::Duration;

use highwater_broker::{BrokerError, LeaderHint};
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_types::limits::ADMIN_TIMEOUT_MS;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::Session;
use crate::forward::{Forwarding, PooledClient, await_response, deadline_after};
use crate::leader_calls::{Effect, Place};

type AdminClient = AdminServiceClient<Channel>;

impl Session {
    /// Executes a call of the `AdminService` at a partition's leader: `here` if that is this node, and otherwise `there`.
    async fn administer<M: Clone, A, Here, There>(
        &self,
        place: Place<'_>,
        effect: Effect,
        message: &M,
        here: impl Fn() -> Here,
        there: impl Fn(AdminClient, Request<M>) -> There,
    ) -> Result<A, BrokerError>
    where
        Here: Future<Output = Result<A, BrokerError>>,
        There: Future<Output = Result<Response<A>, Status>>,
    {
        let (here, there) = (&here, &there);
        let attempt = |leader| async move {
            match leader {
                None => here().await,
                Some(leader) => administer_at(&self.forwarding, &leader, effect, message.clone(), there).await,
            }
        };
        self.leader_calls().call(place, effect, attempt).await
    }
}

async fn administer_at<M, A, F>(
    forwarding: &Forwarding,
    node: &LeaderHint,
    effect: Effect,
    message: M,
    call: impl FnOnce(AdminClient, Request<M>) -> F,
) -> Result<A, BrokerError>
where
    F: Future<Output = Result<Response<A>, Status>>,
{
    let PooledClient { client, slot: _slot } = forwarding.admin(node)?;
    let deadline = deadline_after(Duration::from_millis(ADMIN_TIMEOUT_MS));
    await_response(node, effect, deadline, call(client, forwarding.request(message))).await
}
