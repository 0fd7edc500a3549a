//! `TxnOffsetCommit`: an `OffsetCommit` that takes effect with its transaction.

use highwater_gateway::{InTransaction, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use highwater_kafka_wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetCommitResponseTopic,
};

use crate::handler::{Call, Handler};
use crate::transactions::producer;

/// First version that needs no `AddOffsetsToTxn` (KIP-890).
const ENLISTS_SINCE: i16 = 5;
/// First version whose clients know `STALE_MEMBER_EPOCH` (KIP-1319).
const STALE_MEMBER_SINCE: i16 = 6;

impl Handler {
    pub(crate) async fn txn_offset_commit(
        &self,
        call: &Call,
        request: TxnOffsetCommitRequest,
    ) -> TxnOffsetCommitResponse {
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.into_iter().map(|partition| OffsetCommitRequestPartition {
                partition_index: partition.partition_index,
                committed_offset: partition.committed_offset,
                committed_leader_epoch: partition.committed_leader_epoch,
                committed_metadata: partition.committed_metadata,
            });
            OffsetCommitRequestTopic {
                name: topic.name,
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            }
        });
        let commit = OffsetCommitRequest {
            group_id: request.group_id,
            generation_id_or_member_epoch: request.generation_id,
            member_id: request.member_id,
            group_instance_id: request.group_instance_id,
            topics: topics.collect(),
            ..Default::default()
        };
        let is_denied = !call.session.rights().may(to::Transact, &request.transactional_id);
        let within =
            InTransaction { id: request.transactional_id, is_announced: call.version.number < ENLISTS_SINCE };
        let transaction = Some((within, producer(request.producer_id, request.producer_epoch)));
        let mut topics = self.offset_commit(call, commit, transaction).await.topics;
        for partition in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            // As in Kafka, this denial comes before that of the group.
            if is_denied {
                partition.error_code = Kafka::TransactionalIdAuthorizationFailed.code();
            } else if partition.error_code == Kafka::StaleMemberEpoch.code()
                && call.version.number < STALE_MEMBER_SINCE
            {
                partition.error_code = Kafka::IllegalGeneration.code();
            }
        }
        let topics = topics.into_iter().map(|topic| TxnOffsetCommitResponseTopic {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions: topic.partitions,
        });
        TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() }
    }
}
