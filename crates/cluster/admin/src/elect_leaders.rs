//! Transfers leadership of a partition back to its preferred leader, which is the first replica in the
//! partition's replica list.
//!
//! The cluster does this automatically whenever possible. An operator can also request the transfer, and the
//! request returns once the preferred leader has taken over.

use highwater_consensus::Fitness;
use highwater_node_runtime::cluster::{find_partition, may_lead};
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::PartitionRef;

use super::Admin;

/// Outcome of an election.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PreferredElection {
    /// The preferred leader has taken over.
    Elected,
    /// The preferred leader already leads the partition.
    NotNeeded,
    /// The preferred leader cannot lead now, for the given reason.
    Unavailable(String),
}

impl Admin {
    /// Transfers leadership of a partition to its preferred leader, and waits until the preferred leader has
    /// taken over.
    ///
    /// # Errors
    /// Returns an error if the partition does not exist, or `TIMEOUT` if the preferred leader does not take
    /// over in time. After a `TIMEOUT`, the preferred leader still takes over as soon as it can.
    pub async fn elect_preferred_leader(
        &self,
        partition: &PartitionRef,
    ) -> Result<PreferredElection, BrokerError> {
        let image = self.cluster.image();
        let (record, id) = find_partition(&image, partition)?;
        let Some(preferred) = record.replicas.first().copied() else {
            return Ok(PreferredElection::NotNeeded);
        };
        if self.leaders.current(&self.replicas, id) == Some(preferred) {
            return Ok(PreferredElection::NotNeeded);
        }
        let mode = image.node(preferred).map(|node| node.mode);
        if let Some(mode) = mode.filter(|mode| !may_lead(*mode)) {
            let reason = format!("the preferred leader, node {preferred}, leads nothing in mode '{mode}'");
            return Ok(PreferredElection::Unavailable(reason));
        }
        if self.leaders.has_full_disk(preferred) {
            return Ok(PreferredElection::Unavailable(format!(
                "the preferred leader, node {preferred}, has a full disk"
            )));
        }
        if !self.cluster.is_reachable(preferred) {
            let reason = format!("the preferred leader, node {preferred}, cannot be reached");
            return Ok(PreferredElection::Unavailable(reason));
        }
        if self.cluster.fitness(preferred) != Fitness::Fit {
            let reason = format!(
                "the preferred leader, node {preferred}, has or lately had a fault of its disk or links"
            );
            return Ok(PreferredElection::Unavailable(reason));
        }
        self.transfer_leader(partition, preferred).await?;
        Ok(PreferredElection::Elected)
    }
}
