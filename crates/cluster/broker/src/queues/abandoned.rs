//! Frees the name of an exclusive queue as soon as a client asks for it after the owner's node has failed.
//!
//! Frameworks connect to another node within milliseconds, and take a locked queue for a second copy of themselves.
//! Queues that nobody asks for are kept for longer, in case their node was only cut off; see
//! `upkeep::delete_exclusive_queues`.

use highwater_routing::{ConnectionId, RoutingChange};

use super::{HostQueues, QueueError};

impl HostQueues<'_> {
    /// Deletes a queue if it is exclusive to a client of a process that has ended. Takes up to a second to find out.
    pub(super) async fn delete_if_abandoned(&self, name: &str) -> Result<(), QueueError> {
        let Some(queue) = self.all.hosts().queue(&self.host, name).cloned() else { return Ok(()) };
        let Some(ConnectionId { process: owner, number }) = queue.properties.exclusive_to else {
            return Ok(());
        };
        if !self.all.cluster.probe(owner.node).await.has_ended(owner.epoch) {
            return Ok(());
        }
        // This node may be the one that was cut off. It has to reach a majority, and then still not the owner's node.
        self.all.cluster.refresh().await?;
        if self.all.cluster.probe(owner.node).await.has_ended(owner.epoch) {
            // By its owner, because another client may have been faster, and declared the name on the same topic.
            self.change(RoutingChange::DeleteExclusiveQueues { process: owner, connection: Some(number) })
                .await?;
            tracing::info!(queue = name, node = %owner.node, "deleted an exclusive queue whose client has lost its node");
        }
        Ok(())
    }
}
