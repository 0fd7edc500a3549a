//! Checks commands before they enter the metadata log. Every replica must be able to apply the log, now and
//! after each restart.
//!
//! Replicas also check each command when they apply it. By then, however, the command is committed and cannot
//! be removed from the log. The leader therefore checks every command before it proposes it, because commands
//! can arrive on a port that clients can reach.

use highwater_types::limits::{HOST_CHANGES_PER_COMMAND_MAX, NODE_ADDRESSES_MAX, NODE_TEXT_BYTES_MAX};
use highwater_types::topic_name::{DELAYED_TOPIC, GROUPS_TOPIC, SCHEMAS_TOPIC, STRAGGLERS_TOPIC};
use highwater_types::{TopicId, TopicName};

use crate::cluster::FeatureLevel;
use crate::command::MetadataCommand;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::node::NodeRegistration;

impl MetadataImage {
    /// Rejects commands that some replica would be unable to apply, and commands that no node ever proposes. A
    /// command that passes this check can still be rejected when it is applied.
    ///
    /// # Errors
    /// Returns the reason if the command must not be proposed.
    pub fn check_proposal(&self, command: &MetadataCommand) -> Result<(), MetadataError> {
        match command {
            MetadataCommand::ClusterRecovered { .. } => {
                return Err(MetadataError::NotProposed { reason: "metadata can only be recovered offline" });
            }
            MetadataCommand::RaiseFeatureLevel { level } if !level.is_supported() => {
                return Err(MetadataError::UnknownFeatureLevel { level: *level });
            }
            // Nodes running older builds cannot decode commands of a newer feature level, so they could not
            // even reject this command.
            MetadataCommand::ClusterBorn { feature_level, .. } if self.cluster().is_some() => {
                self.require(*feature_level)?;
            }
            MetadataCommand::CreateTopic { name, internal: true, .. } => match name.as_str() {
                GROUPS_TOPIC => self.require(FeatureLevel::CONSUMER_GROUPS)?,
                DELAYED_TOPIC => self.require(FeatureLevel::DELAYED_MESSAGES)?,
                STRAGGLERS_TOPIC => self.require(FeatureLevel::STRAGGLERS)?,
                SCHEMAS_TOPIC => self.require(FeatureLevel::SCHEMAS)?,
                name => return Err(MetadataError::ReservedTopicName { name: TopicName::new(name)? }),
            },
            MetadataCommand::AlterTopicConfigs { topic, .. }
            | MetadataCommand::AddPartitions { topic, .. }
            | MetadataCommand::DeleteTopic { topic, .. } => self.require_clients_topic(*topic)?,
            MetadataCommand::ChangeHosts { steps, .. } if steps.len() > HOST_CHANGES_PER_COMMAND_MAX => {
                return Err(MetadataError::NotProposed { reason: "the command has too many changes" });
            }
            MetadataCommand::RegisterNode { node, .. } => check_texts(node)?,
            _ => {}
        }
        self.require(command.feature_level())
    }

    /// Rejects a command that requires a higher feature level than the cluster has.
    pub(crate) fn require(&self, required: FeatureLevel) -> Result<(), MetadataError> {
        self.cluster().map_or(Ok(()), |cluster| cluster.require(required))
    }

    /// Rejects changes to internal topics. Each consumer group must always map to the same partition, and the
    /// settings of these partitions must not change.
    fn require_clients_topic(&self, topic: TopicId) -> Result<(), MetadataError> {
        if self.topic(topic).is_some_and(|topic| topic.name.is_internal()) {
            return Err(MetadataError::NotProposed { reason: "the cluster's own topics cannot be changed" });
        }
        Ok(())
    }
}

/// Checks the number of addresses and the length of all strings. Both are limited, because every snapshot
/// contains this data.
fn check_texts(node: &NodeRegistration) -> Result<(), MetadataError> {
    let is_short = |text: &String| text.len() <= NODE_TEXT_BYTES_MAX;
    let are_short = node.addresses.iter().all(|(listener, address)| is_short(listener) && is_short(address));
    if node.addresses.len() > NODE_ADDRESSES_MAX || !are_short || !node.rack.iter().all(is_short) {
        return Err(MetadataError::NotProposed { reason: "the node's addresses or its rack are too long" });
    }
    Ok(())
}
