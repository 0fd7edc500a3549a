//! Deletes a queue only if no client has used it since that was decided.
//!
//! The coordinator knows the uses, but the metadata deletes. Each side therefore writes first, and then reads what the
//! other one writes:
//!
//! ```text
//! deletion:  announces it in the metadata ─▶ asks the coordinator again ─▶ deletes, if the announcement stands
//! client:    tells the coordinator        ─▶ looks at the metadata      ─▶ cancels an announcement
//! ```
//!
//! At least one of them sees the other, and the metadata's log puts a cancellation and a deletion in order.
//!
//! A deletion with `if_empty` meets a new message in the same way: see `partitions::keep_queue`.

use highwater_controller::FeatureLevel;
use highwater_node_runtime::error::BrokerError;
use highwater_routing::{DeletionEpoch, DeletionStep, Queue, RoutingChange};
use highwater_types::{ErrorCode, TopicId};

use super::{QueueError, Queues};

impl Queues {
    /// Deletes a queue if `is_unused` says so, and no client uses it afterwards. Returns whether it is gone. During an
    /// upgrade from a version without announcements, a use after `is_unused` is missed.
    ///
    /// # Errors
    /// Returns the error of `is_unused`, or one if the metadata cannot be changed.
    pub async fn delete_if_unused(
        &self,
        queue: &Queue,
        is_unused: impl Future<Output = Result<bool, BrokerError>>,
    ) -> Result<bool, QueueError> {
        let Some(epoch) = self.deletion_epoch(queue) else { return Ok(true) };
        self.take_step(queue, epoch, DeletionStep::Announce).await?;
        if self.deletion_epoch(queue) == Some(epoch.announced()) && is_unused.await? {
            self.take_step(queue, epoch.announced(), DeletionStep::Delete).await?;
        }
        Ok(self.deletion_epoch(queue).is_none())
    }

    /// Like [`Queues::delete_if_unused`], for a client that asks for the deletion. With `if_empty`, a new message counts
    /// as use too.
    ///
    /// # Errors
    /// Returns the error of `may_go`, or one if the metadata cannot be changed.
    pub async fn delete_on_request(
        &self,
        queue: &Queue,
        if_empty: bool,
        may_go: impl Future<Output = Result<bool, BrokerError>>,
    ) -> Result<bool, QueueError> {
        let Some(epoch) = self.deletion_epoch(queue) else { return Ok(true) };
        if !self.cluster.image().has_level(FeatureLevel::CAREFUL_QUEUE_DELETIONS) {
            return self.delete_queue(queue).await.map(|()| true);
        }
        let step = if if_empty { DeletionStep::AnnounceIfEmpty } else { DeletionStep::Announce };
        self.take_step(queue, epoch, step).await?;
        // The step has no effect if another deletion was announced just before it.
        let current = self.hosts().queue_of_topic(queue.topic).cloned();
        let sees_messages = !if_empty || current.is_none_or(|queue| queue.properties.is_deleted_if_empty);
        if self.deletion_epoch(queue) == Some(epoch.announced()) && sees_messages {
            let step = if may_go.await? { DeletionStep::DeleteOnRequest } else { DeletionStep::Cancel };
            self.take_step(queue, epoch.announced(), step).await?;
        }
        Ok(self.deletion_epoch(queue).is_none())
    }

    /// Cancels the announced deletion of the queue that is stored in a topic. Call this after the coordinator has noted a use.
    ///
    /// # Errors
    /// Returns an error if the deletion was first, or if the metadata cannot be changed.
    pub async fn cancel_deletion(&self, topic: TopicId) -> Result<(), BrokerError> {
        let Some(queue) = self.hosts().queue_of_topic(topic).cloned() else { return Ok(()) };
        let epoch = queue.properties.deletion_epoch;
        if !epoch.is_announced() {
            return Ok(());
        }
        // The change is only rejected if the queue's host is gone.
        if let Err(QueueError::Broker(error)) =
            Box::pin(self.take_step(&queue, epoch, DeletionStep::Cancel)).await
        {
            return Err(error);
        }
        let deleted = || {
            BrokerError::new(ErrorCode::UnknownTopicId, format!("queue '{}' has just been deleted", queue.name))
        };
        self.deletion_epoch(&queue).map(drop).ok_or_else(deleted)
    }

    /// Returns `None` if the queue is gone.
    fn deletion_epoch(&self, queue: &Queue) -> Option<DeletionEpoch> {
        let hosts = self.hosts();
        let current = hosts.queue(&queue.host, &queue.name).filter(|current| current.topic == queue.topic)?;
        Some(current.properties.deletion_epoch)
    }

    /// On return, all reachable nodes know the step.
    async fn take_step(
        &self,
        queue: &Queue,
        epoch: DeletionEpoch,
        step: DeletionStep,
    ) -> Result<(), QueueError> {
        let change =
            RoutingChange::DeleteIfUnused { name: queue.name.clone(), topic: queue.topic, epoch, step };
        self.in_host(&queue.host).change(change).await
    }
}
