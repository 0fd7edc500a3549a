//! Restarts a replica as the only voter of its partition.

use std::sync::Arc;

use highwater_consensus::{ConsensusError, Losses, NoSurvivor, Survivor};
use highwater_controller::TopicRecord;
use highwater_partition::PartitionCommand;
use highwater_types::PartitionId;

use super::running::Running;
use super::{LocalReplicas, Slot};

impl LocalReplicas {
    /// Does nothing but restart the replica unless it is still the survivor that the caller has `accepted`. Runs to its end
    /// even if the future is dropped, because nobody else would start the replica again.
    pub async fn continue_from(
        self: &Arc<Self>,
        id: PartitionId,
        topic: Arc<TopicRecord>,
        losses: Losses,
        accepted: Survivor,
    ) -> Result<(), NoSurvivor> {
        let replicas = Arc::clone(self);
        let work = tokio::spawn(async move {
            let running = replicas.claim_running(id).ok_or(NoSurvivor::Changed)?;
            let commands = PartitionCommand::after_recovery(running.group().log());
            let outcome = replicas.host.continue_from(running.group(), &losses, &accepted, commands).await;
            running.wake_waiters();
            drop(running);
            if outcome.is_ok() {
                log_continuation(id, &topic, &accepted);
            }
            // The topic may have been deleted meanwhile.
            if replicas.topics.read().contains_key(&id.topic) {
                replicas.reinstate(id, &topic).await;
            }
            outcome
        });
        work.await.unwrap_or(Err(ConsensusError::Stopped.into()))
    }

    fn claim_running(&self, id: PartitionId) -> Option<Running> {
        let mut topics = self.topics.write();
        let slot = topics.get_mut(&id.topic)?.partitions.get_mut(&id.index)?;
        let Slot::Running(running) = slot.clone() else { return None };
        *slot = Slot::Starting(None);
        Some(running)
    }
}

fn log_continuation(id: PartitionId, topic: &TopicRecord, survivor: &Survivor) {
    let (topic, partition, Survivor { lost, log_end, .. }) = (&topic.name, id.index, survivor);
    match survivor.may_lack_acked_entries {
        true => {
            tracing::warn!(%topic, %partition, ?lost, %log_end, "with an operator's consent, a partition continues from this replica; acknowledged records from its end on may be lost")
        }
        false => {
            tracing::warn!(%topic, %partition, ?lost, %log_end, "a partition continues from this replica, which has every acknowledged record; it is the only copy until the others have caught up")
        }
    }
}
