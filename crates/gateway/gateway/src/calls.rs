//! Calls that any node accepts, whichever node leads the partition or coordinates the group.
//!
//! Their requests and responses are the messages of the gRPC API, because nodes forward them in this form. A call fails
//! as a whole if the sender lacks one of its rights.

pub mod added_partitions;
pub mod authorize;
mod compaction;
mod delete_records;
pub mod describe_topics;
mod erase_key;
mod fetch;
pub mod groups;
mod list_offsets;
pub mod produce;
pub mod produce_stream;
mod recover_partition;
pub mod write;

use std::time::Duration;

use highwater_broker::{BrokerError, LeaderHint};
use highwater_proto::UnaryCall;
use highwater_types::limits::ADMIN_TIMEOUT_MS;

use crate::Session;
use crate::forward::Within;
use crate::leader_calls::{Effect, Place};

const WITHIN: Within = Within::work(Duration::from_millis(ADMIN_TIMEOUT_MS));

impl Session {
    /// Executes a call at a partition's leader: `here` if that is this node.
    async fn administer<R: UnaryCall, Here>(
        &self,
        place: Place<'_>,
        effect: Effect,
        request: &R,
        here: impl Fn() -> Here,
    ) -> Result<R::Response, BrokerError>
    where
        Here: Future<Output = Result<R::Response, BrokerError>>,
    {
        let here = &here;
        let attempt = |leader: Option<LeaderHint>| async move {
            match leader {
                None => here().await,
                Some(leader) => self.forwarding.call(&leader, effect, request.clone(), WITHIN).await,
            }
        };
        self.leader_calls().call(place, effect, attempt).await
    }
}
