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
    /// Holds an error back during the election of a planned leader change, so that the response can name the new leader.
    /// Kafka has no moment without a leader then. A client that sees one asks for metadata, which franz-go does only
    /// every five seconds.
    pub(crate) async fn wait_for_successor(&self, error: &mut BrokerError) {
        let (ErrorCode::LeaderNotAvailable | ErrorCode::FencedLeaderEpoch, Some(topic), Some(partition)) =
            (error.code, &error.topic, error.partition)
        else {
            return;
        };
        let cluster = self.gateway.cluster();
        let next = cluster.next_leader(topic, partition).await;
        let is_elsewhere = next.is_some_and(|(leader, _)| leader != cluster.identity().1);
        if is_elsewhere && error.code == ErrorCode::LeaderNotAvailable {
            error.code = ErrorCode::NotLeader;
        }
    }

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
