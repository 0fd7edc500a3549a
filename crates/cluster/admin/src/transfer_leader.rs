//! Transfers leadership of a partition to another replica at an operator's request.
//!
//! The preferred leader of a partition is the first replica in its replica list. The cluster returns leadership
//! to this replica whenever possible, so a transfer to any other replica would not last. The request therefore
//! moves the new leader to the front of the list. The current leader then hands over leadership.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_consensus::Fitness;
use highwater_controller::{MetadataCommand, MetadataImage, PartitionMove, PartitionRecord};
use highwater_node_runtime::cluster::{find_node, find_partition, may_lead};
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::PartitionRef;
use highwater_types::{ErrorCode, NodeId};
use tokio::time::{sleep, timeout};

use super::Admin;
use super::partition_problems::list;

/// Timeout for the new leader to take over.
const TRANSFER_DEADLINE: Duration = Duration::from_secs(10);
/// Poll interval while waiting for the new leader.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Admin {
    /// Makes a replica the preferred leader of its partition, and waits until it leads the partition. Returns
    /// the metadata version that reflects the change.
    ///
    /// # Errors
    /// Returns an error if the node cannot lead the partition, or `TIMEOUT` if the node does not become the
    /// leader in time. After a `TIMEOUT`, the node remains the preferred leader and takes over as soon as it
    /// can.
    pub async fn transfer_leader(&self, partition: &PartitionRef, to: NodeId) -> Result<u64, BrokerError> {
        self.cluster.refresh().await?;
        let image = self.cluster.image();
        let name = &partition.topic.name;
        let about = |error: BrokerError| error.with_topic(name).with_partition(partition.index);
        let (record, id) = find_partition(&image, partition)?;
        self.check_successor(&image, record, to).map_err(about)?;
        let mut replicas: Vec<NodeId> = record.replicas.to_vec();
        let replicas_before = replicas.clone();
        replicas.retain(|node| *node != to);
        replicas.insert(0, to);
        // A reassignment pins the partition, which an election of the preferred leader must not do.
        let version = match replicas == replicas_before {
            true => image.version().0,
            false => {
                let moves = vec![PartitionMove { partition: id, replicas, replicas_before }];
                let prefer = MetadataCommand::ReassignPartitions {
                    moves,
                    replication_factors: BTreeMap::new(),
                    at: self.clock.now(),
                };
                self.cluster.propose(&prefer).await.map_err(about)?.version.0
            }
        };
        let leads = async {
            while self.leaders.current(&self.replicas, id) != Some(to) {
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = self.stopping.cancelled() => Err(BrokerError::stopping()),
            led = timeout(TRANSFER_DEADLINE, leads) => match led {
                Ok(()) => Ok(version),
                Err(_) => {
                    let message = format!(
                        "node {to} is the preferred leader now, and does not lead within {} ms: it takes over \
                         when it has caught up",
                        TRANSFER_DEADLINE.as_millis()
                    );
                    Err(about(BrokerError::new(ErrorCode::Timeout, message)))
                }
            },
        }
    }

    /// Checks that `to` can lead the partition.
    fn check_successor(
        &self,
        image: &MetadataImage,
        record: &PartitionRecord,
        to: NodeId,
    ) -> Result<(), BrokerError> {
        let node = find_node(image, to)?;
        if !record.replicas.contains(&to) {
            let replicas = list(&record.replicas);
            let message = format!("node {to} has no replica of the partition; nodes {replicas} have one");
            return Err(BrokerError::invalid_request(message));
        }
        if !may_lead(node.mode) {
            let message = format!("node {to} is {} and leads nothing; set it active first", node.mode);
            return Err(BrokerError::invalid_request(message));
        }
        if self.leaders.has_full_disk(to) {
            return Err(BrokerError::invalid_request(format!("node {to} has a full disk and leads nothing")));
        }
        if !self.cluster.is_reachable(to) {
            return Err(BrokerError::invalid_request(format!("node {to} cannot be reached")));
        }
        if self.cluster.fitness(to) != Fitness::Fit {
            let message = format!(
                "node {to} has or lately had a fault of its disk or links: see `highwater cluster status`, \
                 and try again later"
            );
            return Err(BrokerError::invalid_request(message));
        }
        Ok(())
    }
}
