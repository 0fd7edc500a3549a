//! The topic of the schema registry.

use futures_util::future::BoxFuture;
use highwater_controller::RestoreTime;
use highwater_node_runtime::error::BrokerError;
use highwater_types::topic_name::SCHEMAS_TOPIC;

use super::{InternalTopic, Topics};

const SCHEMAS: InternalTopic = InternalTopic { name: SCHEMAS_TOPIC, partitions: 1 };

/// What the metadata says about the registry's topic. Nothing deletes or replaces it.
#[derive(Debug, Clone, Copy)]
pub struct SchemasTopic {
    /// When the cluster was last restored or recovered. The topic may have lost its newest records then.
    pub restored_at: Option<RestoreTime>,
}

impl Topics {
    /// Returns `None` until this node has seen the topic.
    pub fn schemas_topic(&self) -> Option<SchemasTopic> {
        let image = self.cluster.image();
        let topic = image.topic_by_name(SCHEMAS_TOPIC)?;
        let cluster = image.cluster()?;
        let restored_at = match topic.restored_from.and_then(|source| source.with_cluster) {
            Some(RestoreTime(at)) => Some(at),
            // The lost cluster may have created its registry after the restore point.
            None => image.backup().restored_from.map(|_| topic.created_at),
        };
        let recovered_at = cluster.recoveries.last().map(|recovery| recovery.at);
        Some(SchemasTopic { restored_at: restored_at.max(recovered_at).map(RestoreTime) })
    }

    /// Creates the topic if it does not exist yet.
    pub fn ensure_schemas_topic(&self) -> BoxFuture<'_, Result<(), BrokerError>> {
        Box::pin(self.ensure_internal(&SCHEMAS))
    }
}
