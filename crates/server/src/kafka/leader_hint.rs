//! Finds the new leader of a partition for clients that sent their request to the old leader (KIP-951).

use highwater_broker::{BrokerError, KafkaBroker};
use highwater_types::{ErrorCode, LeaderEpoch};

use super::handler::Handler;

/// A partition's leader.
pub(super) struct CurrentLeader {
    pub(super) broker: KafkaBroker,
    pub(super) epoch: LeaderEpoch,
}

impl Handler {
    /// Returns the leader that a client should use after this error. Returns `None` if the error was not caused
    /// by a leader change, or if the leader is unknown.
    pub(super) fn leader_after(&self, error: &BrokerError) -> Option<CurrentLeader> {
        if !matches!(error.code, ErrorCode::NotLeader | ErrorCode::FencedLeaderEpoch) {
            return None;
        }
        let (topic, partition) = (error.topic.as_ref()?, error.partition?);
        let (node, epoch) = self.broker.partitions().known_leader(topic, partition)?;
        Some(CurrentLeader { broker: self.kafka_broker(node)?, epoch })
    }
}
