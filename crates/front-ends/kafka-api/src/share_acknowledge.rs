//! `ShareAcknowledge`: takes the acknowledgements of a member of a share group (KIP-932).

use std::ops::Range;
use std::sync::Arc;

use highwater_gateway::to;
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::share_acknowledge::{
    PartitionData, ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};
use highwater_kafka_wire::messages::share_fetch::AcknowledgementBatch;
use highwater_queues::share_consumer::Acknowledgement;
use highwater_types::Offset;
use highwater_types::dynamic_settings::SHARE_RECORD_LOCK_DURATION;

use crate::handler::{Call, Handler};
use crate::metadata::wire_index;
use crate::rejection::{Rejection, outcome};
use crate::share_fetch::{partition_id, share_member};
use crate::share_session::{FINAL_EPOCH, INITIAL_EPOCH, ShareSession};

impl Handler {
    pub(crate) async fn share_acknowledge(
        &self,
        call: &Call,
        request: ShareAcknowledgeRequest,
    ) -> ShareAcknowledgeResponse {
        self.serve_share_acknowledge(call, request).await.unwrap_or_else(|Rejection { code, message }| {
            let error_message = Some(message);
            ShareAcknowledgeResponse { error_code: code.code(), error_message, ..Default::default() }
        })
    }

    async fn serve_share_acknowledge(
        &self,
        call: &Call,
        request: ShareAcknowledgeRequest,
    ) -> Result<ShareAcknowledgeResponse, Rejection> {
        let grant = call.session.grant(to::JoinGroup, request.group_id.as_deref().unwrap_or_default())?;
        let (group, member) = share_member(request.group_id.as_deref(), request.member_id.as_deref())?;
        if request.share_session_epoch == INITIAL_EPOCH {
            let message = "a share session starts with a fetch";
            return Err(Rejection::new(Kafka::InvalidShareSessionEpoch, message));
        }
        let mut session = call.share_session.lock().await;
        let current = ShareSession::resume(session.as_mut(), &group, &member, request.share_session_epoch)?;
        let partitions = Arc::clone(&current.partitions);
        let mut partitions = partitions.lock().await;
        let mut responses = Vec::with_capacity(request.topics.len());
        for topic in request.topics {
            let mut response =
                ShareAcknowledgeTopicResponse { topic_id: topic.topic_id, partitions: Vec::new() };
            for asked in topic.partitions {
                let id = partition_id(topic.topic_id, asked.partition_index);
                let result = match read_acknowledgements(&asked.acknowledgement_batches, request.is_renew_ack) {
                    Ok(acknowledged) => {
                        partitions.acknowledge(id, &acknowledged).await.map_err(Rejection::from)
                    }
                    Err(rejection) => Err(rejection),
                };
                let (error_code, error_message) = outcome(result);
                response.partitions.push(PartitionData {
                    partition_index: asked.partition_index,
                    error_code,
                    error_message,
                    ..Default::default()
                });
            }
            responses.push(response);
        }
        if request.share_session_epoch == FINAL_EPOCH {
            *session = None;
        }
        Ok(ShareAcknowledgeResponse {
            acquisition_lock_timeout_ms: wire_index(
                grant.duration(&group, SHARE_RECORD_LOCK_DURATION).as_millis(),
            ),
            responses,
            ..Default::default()
        })
    }
}

/// Reads the acknowledgements for one partition. Their offsets must be in ascending order.
pub(crate) fn read_acknowledgements(
    batches: &[AcknowledgementBatch],
    may_renew: bool,
) -> Result<Vec<(Range<Offset>, Acknowledgement)>, Rejection> {
    let invalid = || Rejection::new(Kafka::InvalidRequest, "an acknowledgement is not valid");
    let mut acknowledged = Vec::new();
    let mut next = 0;
    for batch in batches {
        let AcknowledgementBatch { first_offset: first, last_offset: last, acknowledge_types: types } = batch;
        let end = last.checked_add(1).filter(|end| *first >= next && end > first).ok_or_else(invalid)?;
        next = end;
        if let [kind] = types.as_slice() {
            acknowledged.push((Offset(*first)..Offset(end), read_type(*kind, may_renew).ok_or_else(invalid)?));
            continue;
        }
        if types.len() as u64 != end.abs_diff(*first) {
            return Err(invalid());
        }
        for (offset, kind) in (*first..end).zip(types) {
            let kind = read_type(*kind, may_renew).ok_or_else(invalid)?;
            acknowledged.push((Offset(offset)..Offset(offset + 1), kind));
        }
    }
    Ok(acknowledged)
}

fn read_type(kind: i8, may_renew: bool) -> Option<Acknowledgement> {
    match kind {
        // 0: there is no record at this offset, 1: accept.
        0 | 1 => Some(Acknowledgement::Finish),
        2 => Some(Acknowledgement::Release),
        3 => Some(Acknowledgement::Reject),
        4 if may_renew => Some(Acknowledgement::Renew),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(first_offset: i64, last_offset: i64, types: &[i8]) -> AcknowledgementBatch {
        AcknowledgementBatch { first_offset, last_offset, acknowledge_types: types.to_vec() }
    }

    #[test]
    fn one_type_applies_to_a_whole_batch_and_several_to_one_record_each() {
        let read = read_acknowledgements(&[batch(3, 9, &[1]), batch(10, 11, &[2, 3])], false);
        let range = |first, end| Offset(first)..Offset(end);
        let expected = [
            (range(3, 10), Acknowledgement::Finish),
            (range(10, 11), Acknowledgement::Release),
            (range(11, 12), Acknowledgement::Reject),
        ];
        assert_eq!(read.as_deref(), Ok(expected.as_slice()));
    }

    #[test]
    fn impossible_acknowledgements_are_rejected() {
        let cases: [&[AcknowledgementBatch]; 8] = [
            &[batch(-1, 0, &[1])],
            &[batch(5, 4, &[1])],
            &[batch(0, i64::MAX, &[1])],
            &[batch(0, 3, &[])],
            &[batch(0, 3, &[1, 1])],
            &[batch(0, 0, &[5])],
            &[batch(0, 0, &[4])],
            &[batch(3, 5, &[1]), batch(5, 6, &[1])],
        ];
        for batches in cases {
            let rejected = read_acknowledgements(batches, false).map_err(|rejection| rejection.code);
            assert_eq!(rejected, Err(Kafka::InvalidRequest), "{batches:?}");
        }
    }
}
