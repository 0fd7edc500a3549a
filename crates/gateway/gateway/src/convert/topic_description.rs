//! Converts the description of a topic to a message of the API.

use highwater_broker::{PartitionDescription, TopicDescription};
use highwater_proto::v1;
use highwater_types::TopicConfig;
use highwater_types::topic_config::{ConfigEntry, ConfigSource};

use super::broker_error::detail;
use super::node_report::replica;

pub(crate) fn description(topic: TopicDescription) -> v1::TopicDescription {
    let configs = TopicConfig::describe(&topic.configs, &topic.changed_defaults.effective());
    let host = topic.queue.as_ref().map(|queue| &queue.host).filter(|host| !host.is_default());
    v1::TopicDescription {
        queue: topic.queue.as_ref().map(|queue| queue.name.to_string()).unwrap_or_default(),
        queue_virtual_host: host.map(ToString::to_string).unwrap_or_default(),
        name: topic.summary.name,
        topic_id: topic.summary.id.to_string(),
        replication_factor: topic.summary.replication_factor,
        internal: topic.summary.internal,
        partitions: topic.partitions.into_iter().map(partition).collect(),
        configs: configs.into_iter().map(config).collect(),
    }
}

fn partition(partition: PartitionDescription) -> v1::PartitionDescription {
    let (offsets, error) = match partition.offsets {
        None => (None, None),
        Some(Err(error)) => (None, Some(detail(error))),
        Some(Ok(offsets)) => {
            let offsets = v1::PartitionOffsets {
                log_start_offset: offsets.log_start.0,
                high_watermark: offsets.high_watermark.0,
                held_back: offsets.held_back,
                size_bytes: offsets.size_bytes,
            };
            (Some(offsets), None)
        }
    };
    v1::PartitionDescription {
        partition: partition.partition.0,
        leader_node_id: partition.leader.map(|node| node.0),
        leader_epoch: partition.leader_epoch,
        replica_node_ids: partition.replicas.into_iter().map(|node| node.0).collect(),
        replicas: partition.states.iter().map(replica).collect(),
        leaving_node_ids: partition.leaving.into_iter().map(|node| node.0).collect(),
        offsets,
        error,
    }
}

/// Converts a setting of a topic or of the cluster.
pub fn config(entry: ConfigEntry) -> v1::ConfigEntry {
    let source = match entry.source {
        ConfigSource::Default => v1::ConfigSource::Default,
        ConfigSource::Cluster => v1::ConfigSource::Cluster,
        ConfigSource::Topic => v1::ConfigSource::Topic,
    };
    v1::ConfigEntry { name: entry.setting.name.to_owned(), value: entry.value, source: source.into() }
}
