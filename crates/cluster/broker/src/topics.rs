//! Creates, changes, lists and deletes topics.
//!
//! Each change is proposed as a metadata command. The metadata state machine has no clock and no randomness, so
//! the command must already contain all ids, timestamps and replica placements. The `controller` and `types`
//! crates validate names, counts and configs.

mod defaults;
mod describe;
mod internal;
mod requests;
mod schemas;
mod undelete;

use std::sync::Arc;
use std::time::Duration;

use highwater_controller::{
    ChangedDefaults, FeatureLevel, MetadataCommand, MetadataError, MetadataImage, NodeMode, TopicRecord, place,
};
use highwater_node_runtime::cluster::{Cluster, SettingChanges, find_topic};
use highwater_node_runtime::error::{BrokerError, refused};
use highwater_node_runtime::replicas::LocalReplicas;
use highwater_node_runtime::request::TopicRef;
use highwater_types::limits::{PARTITIONS_PER_TOPIC_MAX, PARTITIONS_READY_WAIT_MS};
use highwater_types::topic_config::{CleanupPolicy, TWO_REPLICAS_WARNING};
use highwater_types::{Clock, ErrorCode, NodeId, PartitionIndex, Random, TopicId, TopicName};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::partitions::Partitions;

pub(crate) use defaults::TopicDefaults;
pub(crate) use internal::InternalTopic;
pub use requests::{
    AddPartitions, AddedPartitions, AlterTopic, CreateTopic, CreatedTopic, ListTopics, ListedTopics,
    PartitionDescription, PartitionOffsets, TopicDescription, TopicSummary,
};

pub use schemas::SchemasTopic;
pub use undelete::RestorableTopic;

/// Manages the topics of the cluster.
pub struct Topics {
    cluster: Arc<Cluster>,
    replicas: Arc<LocalReplicas>,
    partitions: Arc<Partitions>,
    defaults: TopicDefaults,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Random>,
    stopping: CancellationToken,
}

impl Topics {
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        replicas: Arc<LocalReplicas>,
        partitions: Arc<Partitions>,
        defaults: TopicDefaults,
        clock: Arc<dyn Clock>,
        random: Arc<dyn Random>,
        stopping: CancellationToken,
    ) -> Self {
        Self { cluster, replicas, partitions, defaults, clock, random, stopping }
    }

    /// Creates a topic and waits until its partitions have leaders. [`CreatedTopic::pending`] counts the
    /// partitions that did not get a leader in time.
    ///
    /// # Errors
    /// Returns an error if the topic was not created. After a `TIMEOUT`, the topic might still be created.
    pub async fn create(&self, request: CreateTopic) -> Result<CreatedTopic, BrokerError> {
        let name = request.name.clone();
        let created = self.create_any(request, false).await;
        created.map_err(|error| error.with_topic(name))
    }

    /// Creates an internal topic, which clients cannot write to, change or delete.
    pub(crate) async fn create_internal(&self, request: CreateTopic) -> Result<CreatedTopic, BrokerError> {
        self.create_any(request, true).await
    }

    async fn create_any(&self, request: CreateTopic, internal: bool) -> Result<CreatedTopic, BrokerError> {
        let answer_by = answer_by(request.wait_max);
        TopicName::new(&request.name)?;
        // The balancer adds replicas to internal topics later.
        if !internal
            && request.placement.is_none()
            && self.cluster.image().topic_by_name(&request.name).is_none()
        {
            self.wait_for_first_voters(request.replication_factor, request.wait_max).await;
            self.check_first_voters(request.replication_factor)?;
        }
        let topic = TopicId::draw(&*self.random);
        let image = self.cluster.image();
        let is_placed = request.placement.is_some();
        let placement = match request.placement {
            Some(placement) => placement,
            None => {
                let partitions = request.partitions.unwrap_or(self.defaults.partitions);
                let replicas = request.replication_factor.unwrap_or_else(|| self.default_replication_factor());
                self.place(&image, partitions, replicas)?
            }
        };
        let partitions = u32::try_from(placement.len()).unwrap_or(u32::MAX);
        let replication_factor = placement.first().map_or(0, Vec::len);
        let replication_factor = u32::try_from(replication_factor).unwrap_or(u32::MAX);
        let create = MetadataCommand::CreateTopic {
            topic,
            name: request.name,
            placement,
            overrides: request.configs,
            internal,
            is_default_factor: !is_placed
                && request.replication_factor.or(self.defaults.replication_factor).is_none()
                && image.has_level(FeatureLevel::GROWING_FACTORS),
            at: self.clock.latest(),
        };
        if request.validate_only {
            self.cluster.check(&create)?;
            let metadata_version = image.version().0;
            let id = None;
            return Ok(CreatedTopic { id, partitions, replication_factor, metadata_version, pending: 0 });
        }
        self.cluster.propose(&create).await?;
        if is_placed {
            self.pin(topic, 0).await;
        }
        let AddedPartitions { metadata_version, pending } = self.wait_until_ready(topic, answer_by).await?;
        self.warn_of_expiring_keys(topic);
        if let Some(topic) = self.cluster.image().topic(topic).filter(|_| replication_factor == 2 && !internal)
        {
            tracing::warn!(topic = %topic.name, "{TWO_REPLICAS_WARNING}");
        }
        Ok(CreatedTopic { id: Some(topic), partitions, replication_factor, metadata_version, pending })
    }

    /// Keeps the balancer away from new partitions whose nodes a client has chosen.
    async fn pin(&self, topic: TopicId, first: u32) {
        let pin = MetadataCommand::PinPartitions { topic, first: PartitionIndex(first), is_pinned: true };
        if let Err(error) = self.cluster.propose(&pin).await {
            tracing::warn!(%topic, %error, "new partitions were not pinned to their nodes, so the balancer may move them");
        }
    }

    /// Assigns the replicas of new partitions to nodes.
    fn place(
        &self,
        image: &MetadataImage,
        partitions: u32,
        replication_factor: u32,
    ) -> Result<Vec<Vec<NodeId>>, BrokerError> {
        if !(1..=PARTITIONS_PER_TOPIC_MAX).contains(&partitions) {
            return Err(refused(&MetadataError::PartitionCount { requested: u64::from(partitions) }));
        }
        let mut nodes = image.placement_nodes();
        for node in nodes.iter_mut().filter(|node| node.mode == NodeMode::Serving) {
            // Like a node in maintenance, one with a trouble is used only if the others do not suffice.
            if image.node(node.id).is_some_and(|record| record.trouble.is_some()) {
                node.mode = NodeMode::Maintenance;
            }
        }
        place(&nodes, partitions, replication_factor, self.random.next_u64()).map_err(|error| refused(&error))
    }

    /// Waits until all partitions of a topic are initialized. This requires a leader and an available majority
    /// of the replicas. At `answer_by`, stops waiting and returns the number of uninitialized partitions.
    async fn wait_until_ready(
        &self,
        topic: TopicId,
        answer_by: Instant,
    ) -> Result<AddedPartitions, BrokerError> {
        let mut images = self.cluster.watch();
        let settled =
            images.wait_for(|image| image.topic(topic).is_none_or(|topic| topic.creating_count() == 0));
        tokio::select! {
            biased;
            // Ignore a timeout, because the remaining partitions are counted below.
            _ = timeout_at(answer_by, settled) => {}
            () = self.stopping.cancelled() => return Err(BrokerError::stopping()),
        }
        let image = self.cluster.image();
        match image.topic(topic) {
            Some(topic) => {
                Ok(AddedPartitions { metadata_version: image.version().0, pending: topic.creating_count() })
            }
            None => {
                let message = "the topic was deleted while its partitions came up";
                Err(BrokerError::new(ErrorCode::UnknownTopicOrPartition, message))
            }
        }
    }

    /// Assigns the replicas of the topics of new queues to nodes.
    pub(crate) fn place_queues(&self, count: u32) -> Result<Vec<Vec<NodeId>>, BrokerError> {
        self.check_first_voters(None)?;
        self.place(&self.cluster.image(), count, self.default_replication_factor())
    }

    /// Waits until the partitions of topics have leaders, up to the time limit for creating a topic.
    pub(crate) async fn wait_for_leaders(&self, topics: &[TopicId]) -> Result<(), BrokerError> {
        let answer_by = answer_by(None);
        for topic in topics {
            self.wait_until_ready(*topic, answer_by).await?;
        }
        Ok(())
    }

    /// Returns the sorted names of all topics except internal ones.
    pub fn names(&self) -> Vec<TopicName> {
        let image = self.cluster.image();
        let mut names: Vec<TopicName> =
            image.topics().filter(|topic| !topic.name.is_internal()).map(|topic| topic.name.clone()).collect();
        names.sort_unstable();
        names
    }

    /// Returns the changed defaults that apply on this node to a topic that a client creates.
    pub fn changed_defaults(&self) -> ChangedDefaults {
        self.cluster.settings().defaults_on(Some(self.cluster.node()))
    }

    /// Returns a page of the topics for which `is_visible` returns true.
    pub fn list(&self, request: &ListTopics, is_visible: impl Fn(&str) -> bool) -> ListedTopics {
        let image = self.cluster.image();
        let mut topics: Vec<&Arc<TopicRecord>> = image
            .topics()
            .filter(|topic| topic.name.as_str().starts_with(&request.name_prefix))
            .filter(|topic| request.name_part.is_in(topic.name.as_str()))
            .filter(|topic| request.include_internal || !topic.name.is_internal())
            .filter(|topic| is_visible(topic.name.as_str()))
            .filter(|topic| request.after.as_deref().is_none_or(|after| topic.name.as_str() > after))
            .collect();
        topics.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        let more = topics.len() > request.limit;
        topics.truncate(request.limit);
        let topics = topics.into_iter().map(|topic| summary(topic)).collect();
        ListedTopics { topics, more, metadata_version: image.version().0 }
    }

    /// Changes a topic's configs. Returns the metadata version that reflects the change.
    ///
    /// # Errors
    /// Returns an error if nothing was changed. After a `TIMEOUT`, the change might still take effect.
    pub async fn alter(&self, request: AlterTopic) -> Result<u64, BrokerError> {
        let name = request.topic.name.clone();
        let about = |error: BrokerError| error.with_topic(&name);
        let image = self.cluster.image();
        let topic = not_internal(find_topic(&image, &request.topic)?)?.id;
        if let Some(both) = request.reset.iter().find(|name| request.set.contains_key(*name)) {
            let message = format!("'{both}' is both set and reset");
            return Err(about(BrokerError::invalid_request(message)));
        }
        let changes = SettingChanges { set: request.set, reset: request.reset }.into_commands();
        let alter = MetadataCommand::AlterTopicConfigs { topic, changes };
        let version = self.cluster.check_or_propose(&alter, request.validate_only).await.map_err(about)?;
        if image.topic(topic).is_some_and(|before| !expires_keys(before)) {
            self.warn_of_expiring_keys(topic);
        }
        Ok(version)
    }

    /// The policy cannot be refused, because Kafka Streams needs it for its windows.
    fn warn_of_expiring_keys(&self, id: TopicId) {
        let image = self.cluster.image();
        if let Some(topic) = image.topic(id).filter(|topic| expires_keys(topic)) {
            tracing::warn!(topic = %topic.name, "with cleanup.policy=compact,delete, retention also deletes the newest record of a key; to keep every key, set cleanup.policy=compact");
        }
    }

    /// Adds partitions to a topic and waits until they have leaders. The result contains the number of
    /// partitions that did not get a leader in time.
    ///
    /// # Errors
    /// Returns an error if the partitions were not added. After a `TIMEOUT`, they might still be added.
    pub async fn add_partitions(&self, request: AddPartitions) -> Result<AddedPartitions, BrokerError> {
        let answer_by = answer_by(request.wait_max);
        let name = request.topic.name.clone();
        let about = |error: BrokerError| error.with_topic(&name);
        let image = self.cluster.image();
        let topic = not_internal(find_topic(&image, &request.topic)?)?;
        let (before, total) = (topic.partition_count(), request.total);
        if total <= before || total > PARTITIONS_PER_TOPIC_MAX {
            let message = format!(
                "topic '{name}' has {before} partitions; it can get more, up to {PARTITIONS_PER_TOPIC_MAX}, not {total}"
            );
            return Err(about(BrokerError::new(ErrorCode::InvalidPartitions, message)));
        }
        let is_placed = request.placement.is_some();
        let placement = match request.placement {
            Some(placement) => placement,
            None => self.place(&image, total - before, topic.replication_factor()).map_err(about)?,
        };
        let id = topic.id;
        let add = MetadataCommand::AddPartitions { topic: id, partitions_before: before, placement };
        let version = self.cluster.check_or_propose(&add, request.validate_only).await.map_err(about)?;
        if request.validate_only {
            return Ok(AddedPartitions { metadata_version: version, pending: 0 });
        }
        if is_placed {
            self.pin(id, before).await;
        }
        self.wait_until_ready(id, answer_by).await.map_err(about)
    }

    /// Deletes a topic, and returns the metadata version that reflects the deletion. The name can be reused
    /// immediately. The data is removed after the grace period.
    ///
    /// # Errors
    /// Returns an error if the topic was not deleted. After a `TIMEOUT`, the topic might still be deleted.
    pub async fn delete(&self, topic: &TopicRef) -> Result<u64, BrokerError> {
        let deleted = self.cluster.check_or_propose(&self.deletion(topic)?, false).await;
        deleted.map_err(|error| error.with_topic(&topic.name))
    }

    /// Checks a deletion against this node's metadata.
    ///
    /// # Errors
    /// Returns the error with which [`Topics::delete`] would probably fail.
    pub fn check_deletion(&self, topic: &TopicRef) -> Result<(), BrokerError> {
        self.cluster.check(&self.deletion(topic)?).map(drop)
    }

    fn deletion(&self, topic: &TopicRef) -> Result<MetadataCommand, BrokerError> {
        let image = self.cluster.image();
        let record = not_internal(find_topic(&image, topic)?)?;
        Ok(MetadataCommand::DeleteTopic { topic: record.id, at: self.clock.latest() })
    }
}

fn expires_keys(topic: &TopicRecord) -> bool {
    let has_retention = topic.config.retention_ms.is_some() || topic.config.retention_bytes.is_some();
    topic.config.cleanup_policy == CleanupPolicy::CompactAndDelete && has_retention
}

/// Rejects a change to an internal topic. For example, adding partitions to the topic for consumer groups would
/// assign existing groups to different shards.
fn not_internal(topic: &Arc<TopicRecord>) -> Result<&Arc<TopicRecord>, BrokerError> {
    if topic.name.is_internal() {
        let message = format!("'{}' is the cluster's own topic and stays as it is", topic.name);
        return Err(BrokerError::invalid_request(message).with_topic(topic.name.as_str()));
    }
    Ok(topic)
}

/// Returns the latest time to respond to a request that creates partitions. The response is sent then even if
/// some partitions have no leader yet.
fn answer_by(wait_max: Option<Duration>) -> Instant {
    let wait = Duration::from_millis(PARTITIONS_READY_WAIT_MS);
    Instant::now() + wait_max.map_or(wait, |max| wait.min(max))
}

fn summary(topic: &TopicRecord) -> TopicSummary {
    TopicSummary {
        name: topic.name.as_str().to_owned(),
        id: topic.id,
        partitions: topic.partition_count(),
        replication_factor: topic.replication_factor(),
        internal: topic.name.is_internal(),
    }
}
