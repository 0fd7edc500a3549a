//! The calls of the `WorkService`. The leases are in the queue's ledger, so a node remembers nothing between two calls.

mod line;
mod receipt;
mod rejections;
mod selection;
mod settle;
mod take;

use std::time::Duration;

use highwater_broker::BrokerError;
use highwater_consumer_groups::GroupName;
use highwater_consumer_groups::share::{LeaseAction, LeaseId, LeaseUpdate};
use highwater_gateway::to;
use highwater_types::limits::SHARE_LEASE_MS_MAX;
use highwater_types::{ErrorCode, Offset};

use crate::calls::broker_error;
use crate::coordinator_calls::CoordinatorCalls;
use crate::leader_calls::{Extent, find_extent};
use crate::{QueueGrant, QueueSession, QueueTopic, RulesByOffset};

pub(crate) use self::line::WorkerLine;
pub use self::receipt::is_receipt;
pub(crate) use self::rejections::Rejections;

/// Maximum number of messages in one call. They fit into one response of the coordinator.
const MESSAGES_MAX: u32 = 1000;
/// As long as Kafka's consumers may work between two polls.
const LEASE_MS_DEFAULT: u32 = 300_000;

/// A queue on which a client may work.
struct WorkQueue {
    queues: QueueSession,
    grant: QueueGrant<to::Consume>,
    topic: QueueTopic,
    group: GroupName,
}

impl WorkQueue {
    async fn find(queues: QueueSession, name: &str) -> Result<Self, BrokerError> {
        let grant = queues.find(to::Consume, name).await.map_err(broker_error)?;
        let topic = grant.topic();
        topic.check_removable()?;
        Ok(Self { group: GroupName::new(topic.name.as_str())?, queues, grant, topic })
    }

    fn calls(&self) -> &CoordinatorCalls {
        &self.queues.engine.0.calls
    }

    fn rules(&self) -> Result<RulesByOffset, BrokerError> {
        self.queues.engine.rules_by_offset(&self.group, self.topic.partition_id()).ok_or_else(|| {
            BrokerError::new(
                ErrorCode::UnknownQueue,
                format!("queue '{}' was deleted", self.grant.queue().name),
            )
        })
    }

    fn lease_update(&self, leases: Vec<(Offset, LeaseId)>, action: LeaseAction) -> LeaseUpdate {
        LeaseUpdate { group: self.group.clone(), partition: self.topic.partition_id(), leases, action }
    }

    async fn find_extent(&self) -> Result<Extent, BrokerError> {
        find_extent(self.calls().leader_calls(), &self.topic).await
    }

    async fn ask_leader<T>(
        &self,
        request: impl Future<Output = Result<T, BrokerError>>,
    ) -> Result<T, BrokerError> {
        self.topic.ask_leader(self.calls().leader_calls(), request).await
    }
}

fn lease_time(lease_ms: u32) -> Result<Duration, BrokerError> {
    let lease_ms =
        if lease_ms == 0 { LEASE_MS_DEFAULT } else { at_most("lease_ms", lease_ms, SHARE_LEASE_MS_MAX)? };
    Ok(Duration::from_millis(lease_ms.into()))
}

fn at_most(field: &str, value: u32, max: u32) -> Result<u32, BrokerError> {
    match value <= max {
        true => Ok(value),
        false => Err(BrokerError::invalid_request(format!("'{field}' is {value}, but must be at most {max}"))),
    }
}
