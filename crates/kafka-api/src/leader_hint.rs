//! Finds the new leader of a partition for clients that sent their request to the old leader (KIP-951).

use highwater_gateway::{BrokerError, KafkaBroker};
use highwater_types::{ErrorCode, LeaderEpoch};

use crate::handler::Handler;

/// A partition's leader.
pub(crate) struct CurrentLeader {
    pub(crate) broker: KafkaBroker,
    pub(crate) epoch: LeaderEpoch,
}

impl Handler {
    /// Returns the leader that a client should use after this error. Returns `None` if the error was not caused
    /// by a leader change, or if the leader is unknown.
    pub(crate) fn leader_after(&self, error: &BrokerError) -> Option<CurrentLeader> {
        if !matches!(error.code, ErrorCode::NotLeader | ErrorCode::FencedLeaderEpoch) {
            return None;
        }
        let (topic, partition) = (error.topic.as_ref()?, error.partition?);
        let (node, epoch) = self.gateway.cluster().known_leader(topic, partition)?;
        Some(CurrentLeader { broker: self.kafka_broker(node)?, epoch })
    }
}
