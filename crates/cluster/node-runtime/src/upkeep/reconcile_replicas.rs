//! Runs the replicas that the metadata assigns to this node. After each metadata change, starts, reconfigures
//! or stops replicas as needed. Also retries failed starts. Only [`super::periodic_maintenance`] removes data.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_controller::{MetadataChange, MetadataDelta, MetadataImage};
use highwater_types::{TopicId, limits};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::replicas::LocalReplicas;

/// Delay before the failed start of a replica is retried.
const RETRY_AFTER: Duration = Duration::from_secs(3);

/// Applies metadata changes to this node's replicas.
pub(super) struct ReplicaReconciler {
    replicas: Arc<LocalReplicas>,
    images: watch::Receiver<Arc<MetadataImage>>,
    /// Last applied image.
    applied: Arc<MetadataImage>,
}

impl ReplicaReconciler {
    pub(super) fn new(replicas: Arc<LocalReplicas>, images: watch::Receiver<Arc<MetadataImage>>) -> Self {
        Self { replicas, images, applied: Arc::default() }
    }

    /// Applies each new metadata image, and retries failed starts.
    pub(super) async fn run(mut self) {
        // One deadline for all turns, because the metadata may change more often than that.
        let mut retry_at = None;
        loop {
            let due = retry_at.unwrap_or_else(|| Instant::now() + RETRY_AFTER);
            retry_at = (!self.replicas.topics_to_retry().is_empty()).then_some(due);
            tokio::select! {
                changed = self.images.changed() => match changed {
                    Ok(()) => self.catch_up().await,
                    Err(_) => break,
                },
                () = sleep_until(due), if retry_at.is_some() => {
                    self.retry_starts().await;
                    retry_at = None;
                }
            }
        }
    }

    /// Applies the newest image. Returns once every replica that the image assigns to this node has either
    /// started or failed to start.
    pub(super) async fn catch_up(&mut self) {
        let image = self.images.borrow_and_update().clone();
        let delta = MetadataDelta::between(&self.applied, &image);
        let mut to_start = Vec::new();
        for change in delta.changes {
            match change {
                MetadataChange::TopicCreated(topic) | MetadataChange::PartitionsAdded { topic, .. } => {
                    to_start.push(topic)
                }
                // This node may have gained a replica of the partition. The maintenance task removes replicas
                // that have moved away.
                MetadataChange::PartitionReassigned(partition) => to_start.push(partition.topic),
                MetadataChange::TopicConfigChanged(topic) => self.reconfigure(&image, topic),
                MetadataChange::SettingsChanged if self.have_defaults_changed(&image) => {
                    image.topics().for_each(|topic| self.reconfigure(&image, topic.id));
                }
                MetadataChange::TopicDeleted(topic) => {
                    self.replicas.stop_topic(topic).await;
                }
                MetadataChange::ClusterBorn
                | MetadataChange::ClusterRecovered
                | MetadataChange::FeatureLevelRaised
                | MetadataChange::NodeChanged(_)
                | MetadataChange::NodeReborn(_)
                | MetadataChange::NodeModeChanged(_)
                | MetadataChange::NodeRemoved(_)
                | MetadataChange::PartitionReady(_)
                | MetadataChange::PartitionSettled(_)
                | MetadataChange::PartitionLeft { .. }
                | MetadataChange::TopicDataRemoved { .. }
                | MetadataChange::TopicForgotten(_)
                | MetadataChange::TopicPurged(_)
                | MetadataChange::ProducerIdsAllocated
                | MetadataChange::AccessChanged
                | MetadataChange::BackupChanged
                | MetadataChange::RoutingChanged
                | MetadataChange::SettingsChanged => {}
            }
        }
        to_start.dedup();
        self.start_topics(&image, &to_start).await;
        self.applied = image;
    }

    /// Returns whether `image` has other defaults for topics on this node than the last applied image.
    fn have_defaults_changed(&self, image: &MetadataImage) -> bool {
        let defaults =
            |image: &MetadataImage| image.settings().defaults_on(Some(self.replicas.node())).effective();
        defaults(&self.applied) != defaults(image)
    }

    /// Applies the current settings of a topic to its replicas on this node.
    fn reconfigure(&self, image: &MetadataImage, topic: TopicId) {
        if let Some(topic) = image.topic_on(self.replicas.node(), topic) {
            self.replicas.reconfigure(&topic);
        }
    }

    /// Retries replica starts that failed with a temporary error. Runs in the same task that stops topics, so a
    /// topic is never started and stopped concurrently.
    async fn retry_starts(&self) {
        self.start_topics(&self.applied, &self.replicas.topics_to_retry()).await;
    }

    async fn start_topics(&self, image: &MetadataImage, topics: &[TopicId]) {
        let topics = topics.iter().filter_map(|topic| image.topic_on(self.replicas.node(), *topic));
        stream::iter(topics.collect::<Vec<_>>())
            .for_each_concurrent(limits::PARTITION_STARTS_MAX, |topic| async move {
                // While other topics started, a replica may have moved away. By the older record, it would begin anew (R16).
                let newest = self.images.borrow().topic_on(self.replicas.node(), topic.id);
                self.replicas.start_topic(&newest.unwrap_or(topic)).await;
            })
            .await;
    }
}
