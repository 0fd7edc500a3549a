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

use highwater_access::Resource;
use highwater_broker::{BrokerError, LeaderHint};
use highwater_consumer_groups::GroupName;
use highwater_proto::UnaryCall;

use crate::Session;
use crate::forward::Origin;
use crate::leader_calls::{Effect, Place};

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
    /// Executes a call `here` if this node coordinates its group. Otherwise, forwards it, and also returns that node.
    async fn coordinate<R: UnaryCall, Here>(
        &self,
        GroupCall { group, effect, wait, message }: GroupCall<'_, R>,
        here: impl Fn() -> Here,
    ) -> Result<(R::Response, Option<LeaderHint>), BrokerError>
    where
        Here: Future<Output = Result<R::Response, BrokerError>>,
    {
        let (here, calls) = (&here, self.leader_calls());
        let attempt = |coordinator: Option<LeaderHint>| async move {
            let answer = match &coordinator {
                None => here().await?,
                Some(node) => calls.ask_coordinator(node, effect, message.clone(), wait).await?,
            };
            Ok((answer, coordinator))
        };
        calls.call(Place::Group(group), effect, attempt).await
    }

    /// Creates the shards of groups if the cluster has none yet. For the calls that can create a group.
    async fn ensure_shards(&self) -> Result<(), BrokerError> {
        if self.origin == Origin::Client {
            self.broker.groups().ensure_shards().await?;
        }
        Ok(())
    }

    pub(crate) fn log_kept_group(&self, name: &str, error: &BrokerError) {
        self.rights.log_refusal(&format_args!("delete {}", Resource::group(name)), error);
    }
}
