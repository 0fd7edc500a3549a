//! Retires a replica that has moved to another node: first stops it, and later removes its data. If the latest
//! metadata does not confirm the move, restarts the replica instead. [`crate::upkeep`] decides which replicas
//! to retire.

use highwater_consensus::ConsensusError;
use highwater_controller::TopicRecord;
use highwater_types::{PartitionId, RaftGroupId};

use super::{LocalReplicas, Slot};

impl LocalReplicas {
    /// Stops a replica but keeps its data. On return, its Raft group no longer acknowledges entries or casts
    /// votes. Only [`LocalReplicas::reinstate`] restarts the replica. Returns `false` and changes nothing if
    /// the replica is currently being started.
    pub(crate) async fn retire(&self, id: PartitionId, topic: &TopicRecord) -> bool {
        // Creates the topic's entry if this node has no other replica of the topic.
        self.shared_by(topic);
        let before = {
            let mut topics = self.topics.write();
            let Some(local) = topics.get_mut(&id.topic) else { return false };
            if matches!(local.partitions.get(&id.index), Some(Slot::Starting(_))) {
                return false;
            }
            local.partitions.insert(id.index, Slot::Retired)
        };
        self.host.stop_group(RaftGroupId::Partition(id)).await;
        if let Some(Slot::Running(running)) = before {
            // Wake waiting readers, so that they look up the partition again and find that it was stopped.
            running.wake_waiters();
        }
        true
    }

    /// Returns the retired replicas whose data has not been removed yet.
    pub(crate) fn retired(&self) -> Vec<PartitionId> {
        let retired = self.find(|slot| matches!(slot, Slot::Retired).then_some(()));
        retired.into_iter().map(|(id, ())| id).collect()
    }

    /// Starts a replica that the caller has claimed and stopped.
    pub(crate) async fn reinstate(&self, id: PartitionId, topic: &TopicRecord) {
        let Some(placed) = topic.partition(id.index) else { return };
        let slot = self.start_partition(id, topic, placed, self.shared_by(topic)).await;
        slot.log_start(id, topic, false);
        self.end_claim(id, slot).await;
    }

    /// Removes the data of a retired replica. If the partition is assigned to this node again later, the new
    /// replica starts with an empty log.
    ///
    /// # Errors
    /// Returns an error if some data could not be removed. The caller must then retry, because the partition
    /// cannot start on this node until the data is gone.
    pub(crate) async fn remove_retired(&self, id: PartitionId) -> Result<(), ConsensusError> {
        self.host.remove_group(RaftGroupId::Partition(id)).await?;
        let mut topics = self.topics.write();
        if let Some(local) = topics.get_mut(&id.topic)
            && matches!(local.partitions.get(&id.index), Some(Slot::Retired))
        {
            local.partitions.remove(&id.index);
        }
        Ok(())
    }
}
