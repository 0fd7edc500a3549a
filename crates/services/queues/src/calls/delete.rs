//! `DeleteQueue` and `PurgeQueue`.

use highwater_gateway::admin::{AdminCall, Call, Reply, Scope};
use highwater_gateway::to;
use highwater_proto::v1;

use super::broker_error;
use crate::QueueSession;
use crate::rights::{OnQueue, queue_of};

/// Deletes a queue with its messages, so that it can be brought back for a while.
impl AdminCall<QueueSession> for v1::DeleteQueueRequest {
    type Right = OnQueue<to::DeleteTopic>;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.name)
    }

    fn virtual_host(&self) -> &str {
        &self.virtual_host
    }

    async fn run(self, call: &Call<'_, Self::Right, QueueSession>) -> Reply<Self> {
        let queue = queue_of(call).await?;
        let deleted = call.service.broker.queues().delete_restorably(queue.queue()).await;
        deleted.inspect_err(|error| call.service.log_failure(&queue, error)).map_err(broker_error)?;
        Ok(v1::DeleteQueueResponse {})
    }
}

impl AdminCall<QueueSession> for v1::PurgeQueueRequest {
    type Right = OnQueue<to::DeleteRecords>;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.name)
    }

    fn virtual_host(&self) -> &str {
        &self.virtual_host
    }

    async fn run(self, call: &Call<'_, Self::Right, QueueSession>) -> Reply<Self> {
        Ok(v1::PurgeQueueResponse { purged: call.service.purge_found(&queue_of(call).await?).await? })
    }
}
