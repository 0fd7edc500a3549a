//! `OffsetForLeaderEpoch`: returns the end offset of a leader epoch (KIP-320). Consumers use it to check that
//! the records that they have read are still in the log.

use highwater_gateway::{BrokerError, Grant, to};
use highwater_kafka_wire::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopic, OffsetForLeaderTopicResult,
};
use highwater_types::LeaderEpoch;

use crate::errors;
use crate::fetch::known_epoch;
use crate::handler::{Call, Handler};
use crate::list_offsets::partition_index;

impl Handler {
    pub(crate) fn offset_for_leader_epoch(
        &self,
        call: &Call,
        request: OffsetForLeaderEpochRequest,
    ) -> OffsetForLeaderEpochResponse {
        let topics = request.topics.into_iter().map(|OffsetForLeaderTopic { topic, partitions }| {
            let grant = call.session.grant(to::DescribeTopic, &topic);
            let partitions = partitions.iter().map(|partition| self.epoch_end(&grant, partition)).collect();
            OffsetForLeaderTopicResult { topic, partitions }
        });
        OffsetForLeaderEpochResponse { topics: topics.collect(), ..Default::default() }
    }

    fn epoch_end(
        &self,
        grant: &Result<Grant<'_, to::DescribeTopic>, BrokerError>,
        wanted: &OffsetForLeaderPartition,
    ) -> EpochEndOffset {
        let (index, known) = (partition_index(wanted.partition), known_epoch(wanted.current_leader_epoch));
        let grant = grant.as_ref().map_err(Clone::clone);
        let found =
            grant.and_then(|grant| grant.end_offset_for_epoch(index, known, LeaderEpoch(wanted.leader_epoch)));
        let mut response = EpochEndOffset { partition: wanted.partition, ..Default::default() };
        match found {
            Ok(Some((epoch, end))) => (response.leader_epoch, response.end_offset) = (epoch.0, end.0),
            // As in Kafka, both fields remain -1 if the epoch is in the future.
            Ok(None) => {}
            Err(error) => response.error_code = errors::read_code(&error).code(),
        }
        response
    }
}
