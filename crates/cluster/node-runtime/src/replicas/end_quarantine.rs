//! Starts a quarantined replica again, either repaired or empty.

use highwater_consensus::RaftGroup;
use highwater_controller::TopicRecord;
use highwater_types::{PartitionId, RaftGroupId};

use super::{LocalReplicas, Slot};

/// What becomes of the data of a quarantined replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OldData {
    /// It is whole again, and the replica goes on as the same member.
    Kept,
    /// The replica joins as a new member.
    Discarded,
}

impl LocalReplicas {
    /// Returns the running replicas that are quarantined.
    pub fn quarantined_groups(&self) -> Vec<(PartitionId, RaftGroup)> {
        self.find(|slot| slot.group().filter(|group| group.is_quarantined()).cloned())
    }

    /// Does nothing if the replica has been stopped meanwhile.
    pub async fn end_quarantine(&self, id: PartitionId, topic: &TopicRecord, data: OldData) {
        let Some(group) = self.claim_quarantined(id) else { return };
        if data == OldData::Discarded
            && let Err(error) = self.host.reset_group(group.id(), group.log().options()).await
        {
            tracing::error!(partition = %id, %error, "a damaged replica could not be emptied, and stays quarantined");
        }
        // The topic may have been deleted during the reset.
        if self.topics.read().contains_key(&id.topic) {
            self.host.stop_group(RaftGroupId::Partition(id)).await;
            self.reinstate(id, topic).await;
        }
    }

    fn claim_quarantined(&self, id: PartitionId) -> Option<RaftGroup> {
        let mut topics = self.topics.write();
        let slot = topics.get_mut(&id.topic)?.partitions.get_mut(&id.index)?;
        let group = slot.group().filter(|group| group.is_quarantined())?.clone();
        *slot = Slot::Starting(None);
        Some(group)
    }
}
