//! Deletes the exclusive queues of clients whose node died or restarted while they were connected. Runs on the
//! metadata leader. If only a single connection closes, the node that served it deletes its queues.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_controller::{HostStep, MetadataImage};
use highwater_routing::NodeProcess;
use highwater_types::limits::EXCLUSIVE_QUEUES_KEPT_MS;
use highwater_types::{Clock, Gather as _, NodeId, ProcessEpoch};
use tokio::time::Instant;

use crate::cluster::Cluster;

/// How long a node may be unreachable before its client connections are considered closed.
const UNREACHABLE_MAX: Duration = Duration::from_millis(EXCLUSIVE_QUEUES_KEPT_MS);

/// Finds and deletes the exclusive queues of node processes that have ended.
pub(super) struct ExclusiveQueues {
    cluster: Arc<Cluster>,
    clock: Arc<dyn Clock>,
    owners: QueueOwners,
}

/// Finds node processes that have ended while their clients still owned exclusive queues.
#[derive(Default)]
struct QueueOwners {
    /// Maps each unreachable node to the time at which it was first found unreachable.
    unreachable: BTreeMap<NodeId, Instant>,
}

impl ExclusiveQueues {
    pub(super) fn new(cluster: Arc<Cluster>, clock: Arc<dyn Clock>) -> Self {
        Self { cluster, clock, owners: QueueOwners::default() }
    }

    /// Call this while another node leads, because this one then does not see an outage end.
    pub(super) fn forget_outages(&mut self) {
        self.owners = QueueOwners::default();
    }

    /// Deletes the exclusive queues of node processes that have ended.
    pub(super) async fn delete_abandoned(&mut self, image: &MetadataImage) {
        let cluster = Arc::clone(&self.cluster);
        let gone = self.owners.gone(image, |node| cluster.process_epoch(node));
        for process in gone {
            for change in image.hosts().exclusive_deletions(process, None) {
                let delete =
                    image.command_for(vec![HostStep { change, replicas: Vec::new() }], self.clock.now());
                let node = process.node;
                match self.cluster.propose(&delete).await {
                    Ok(_) => {
                        tracing::info!(%node, "deleted the exclusive queues of clients that were connected to a node")
                    }
                    Err(error) => {
                        tracing::warn!(%node, %error, "exclusive queues of a node's clients are not deleted yet")
                    }
                }
            }
        }
    }
}

impl QueueOwners {
    /// Returns the node processes that have ended although their clients still own exclusive queues. `running`
    /// returns the epoch of a node's current process, or `None` if the node is unreachable.
    fn gone(
        &mut self,
        image: &MetadataImage,
        running: impl Fn(NodeId) -> Option<ProcessEpoch>,
    ) -> BTreeSet<NodeProcess> {
        let owners = image.hosts().queues().filter_map(|queue| queue.properties.exclusive_to);
        let mut processes: BTreeSet<NodeProcess> = owners.map(|owner| owner.process).gather();
        self.unreachable.retain(|node, _| processes.iter().any(|process| process.node == *node));
        processes.retain(|process| {
            let node = process.node;
            if image.node(node).is_none_or(|node| node.incarnation != process.incarnation) {
                return true;
            }
            if let Some(epoch) = running(node) {
                self.unreachable.remove(&node);
                return epoch > process.epoch;
            }
            self.unreachable.entry(node).or_insert_with(Instant::now).elapsed() > UNREACHABLE_MAX
        });
        processes
    }
}

#[cfg(test)]
mod tests {
    use highwater_controller::MetadataCommand;
    use highwater_routing::{ConnectionId, HostName, Queue, QueueProperties, RoutingChange};
    use highwater_types::{Incarnation, TimestampMs, TopicId};
    use uuid::Uuid;

    use super::*;
    use crate::fixtures;

    /// Returns metadata with one exclusive queue for a client of each of these node processes.
    fn image_with_owners(processes: &[NodeProcess]) -> MetadataImage {
        let mut state = fixtures::metadata();
        for (number, process) in (0..).zip(processes) {
            let exclusive_to = Some(ConnectionId { process: *process, number });
            let queue = Queue {
                host: HostName::default(),
                name: format!("q{number}").into(),
                topic: TopicId(Uuid::from_u128(100 + u128::from(number))),
                owns_topic: true,
                properties: QueueProperties { exclusive_to, ..QueueProperties::default() },
            };
            let change = RoutingChange::DeclareQueue(queue);
            let at = TimestampMs(1);
            let declare = MetadataCommand::ChangeRouting { change, replicas: vec![NodeId(1)], at };
            state.apply(&declare).result.expect("declared");
        }
        state.image().clone()
    }

    #[tokio::test(start_paused = true)]
    async fn connections_are_gone_with_their_process_and_after_a_while_with_their_node() {
        let process = |node, incarnation, epoch| NodeProcess {
            node: NodeId(node),
            incarnation: Incarnation(incarnation),
            epoch: ProcessEpoch(epoch),
        };
        let (restarted, running, silent) = (process(1, 1, 4), process(1, 1, 5), process(2, 2, 9));
        let (emptied, removed) = (process(3, 7, 9), process(4, 4, 1));
        let image = image_with_owners(&[restarted, running, silent, emptied, removed]);
        let mut owners = QueueOwners::default();
        let reached = |node: NodeId| (node != NodeId(2)).then_some(ProcessEpoch(5));
        assert_eq!(owners.gone(&image, reached), BTreeSet::from([restarted, emptied, removed]));

        tokio::time::advance(UNREACHABLE_MAX / 2).await;
        assert!(!owners.gone(&image, |_| Some(ProcessEpoch(5))).contains(&silent));
        assert!(!owners.gone(&image, reached).contains(&silent));
        tokio::time::advance(UNREACHABLE_MAX).await;
        assert!(!owners.gone(&image, |_| Some(ProcessEpoch(5))).contains(&silent), "it was heard again");
        assert!(!owners.gone(&image, reached).contains(&silent));
        tokio::time::advance(UNREACHABLE_MAX * 2).await;
        assert!(owners.gone(&image, reached).contains(&silent));
    }
}
