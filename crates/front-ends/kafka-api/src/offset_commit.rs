//! `OffsetCommit`: commits offsets for a member, or for a client that uses the group only to store offsets.

use highwater_consumer_groups::{Committer, Epoch, InstanceId, MemberId};
use highwater_gateway::{CommitOffsets, InTransaction, NewOffset, PartitionRef, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use highwater_transactions::Producer;
use highwater_types::Offset;
use highwater_types::limits::OFFSET_METADATA_BYTES_MAX;

use crate::errors;
use crate::fetch::known_epoch;
use crate::handler::{Call, Handler};
use crate::list_offsets::partition_index;

impl Handler {
    pub(crate) async fn offset_commit(
        &self,
        call: &Call,
        request: OffsetCommitRequest,
        transaction: Option<(InTransaction, Producer)>,
    ) -> OffsetCommitResponse {
        let mut topics: Vec<_> = request.topics.iter().map(accepted).collect();
        if let Err(error) = self.commit(call, request, transaction, &mut topics).await {
            let all = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            all.for_each(|partition| partition.error_code = error.code());
        }
        OffsetCommitResponse { topics, ..Default::default() }
    }

    /// Commits the offsets and stores the error code of each rejected partition in `responses`. Returns an
    /// error if the commit failed as a whole.
    async fn commit(
        &self,
        call: &Call,
        request: OffsetCommitRequest,
        transaction: Option<(InTransaction, Producer)>,
        responses: &mut [OffsetCommitResponseTopic],
    ) -> Result<(), Kafka> {
        let (grant, group) = call.group(to::SetOffsets, &request.group_id)?;
        let committer = committer(&request)?;
        call.former_member.check(&request)?;
        let is_member = committer != Committer::Outsider;
        let (mut offsets, mut places) = (Vec::new(), Vec::new());
        for (response, OffsetCommitRequestTopic { name, topic_id, partitions }) in
            responses.iter_mut().zip(request.topics)
        {
            let topic = self.topic_ref(&name, topic_id);
            for (response, partition) in response.partitions.iter_mut().zip(partitions) {
                match (&topic, has_valid_metadata(&partition)) {
                    (Ok(topic), true) => {
                        let index = partition_index(partition.partition_index);
                        let named = PartitionRef { topic: topic.clone(), index };
                        offsets.push(new_offset(named, partition));
                        places.push((response, topic_id.is_nil()));
                    }
                    (Ok(_), false) => response.error_code = Kafka::OffsetMetadataTooLarge.code(),
                    (Err(error), _) => response.error_code = error.code(),
                }
            }
        }
        let committed = grant.commit(CommitOffsets { group, committer, offsets, transaction });
        let results = committed.await.map_err(|error| errors::commit_code(&error));
        if is_member && let Err(error) = &results {
            call.note_answer_to_member(&request.group_id, *error);
        }
        for ((response, is_named), result) in places.into_iter().zip(results?) {
            let Err(error) = result else { continue };
            response.error_code = match errors::commit_code(&error) {
                // Clients that identify topics by name do not know this code.
                Kafka::UnknownTopicId if is_named => Kafka::UnknownTopicOrPartition,
                error => error,
            }
            .code();
        }
        Ok(())
    }
}

/// Returns the sender of a commit.
fn committer(request: &OffsetCommitRequest) -> Result<Committer, Kafka> {
    // Clients without a membership send -1.
    let Ok(epoch) = u32::try_from(request.generation_id_or_member_epoch) else {
        return Ok(Committer::Outsider);
    };
    let (epoch, member) =
        (Epoch(epoch), MemberId::new(&request.member_id).map_err(|_| Kafka::UnknownMemberId)?);
    let instance = request.group_instance_id.as_deref().map(InstanceId::new).transpose();
    Ok(Committer::KafkaMember { instance: instance.map_err(|_| Kafka::InvalidRequest)?, member, epoch })
}

fn has_valid_metadata(partition: &OffsetCommitRequestPartition) -> bool {
    partition.committed_metadata.as_ref().is_none_or(|metadata| metadata.len() <= OFFSET_METADATA_BYTES_MAX)
}

fn new_offset(partition: PartitionRef, commit: OffsetCommitRequestPartition) -> NewOffset {
    NewOffset {
        partition,
        offset: Offset(commit.committed_offset),
        leader_epoch: known_epoch(commit.committed_leader_epoch),
        metadata: commit.committed_metadata.unwrap_or_default(),
        // As in Kafka, the last commit wins, even if its offset is lower. Clients send commits in order, and
        // rewind by committing a lower offset.
        may_rewind: true,
    }
}

/// Returns the response for a topic whose offsets have all been committed.
fn accepted(topic: &OffsetCommitRequestTopic) -> OffsetCommitResponseTopic {
    let partitions = topic.partitions.iter().map(|partition| OffsetCommitResponsePartition {
        partition_index: partition.partition_index,
        ..Default::default()
    });
    OffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: partitions.collect(),
    }
}
