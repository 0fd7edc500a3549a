//! `DeleteRecords`: deletes the oldest records from the partitions that this node leads.

use std::collections::BTreeMap;

use highwater_gateway::{BrokerError, DeleteRecords, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse,
    DeleteRecordsTopic, DeleteRecordsTopicResult,
};
use highwater_types::Offset;

use crate::errors;
use crate::handler::{Call, Handler};
use crate::list_offsets::partition_index;

/// Value with which a client requests the deletion of all records below the high watermark.
const HIGH_WATERMARK: i64 = -1;

impl Handler {
    pub(crate) async fn delete_records(
        &self,
        call: &Call,
        request: DeleteRecordsRequest,
    ) -> DeleteRecordsResponse {
        let mut topics = Vec::with_capacity(request.topics.len());
        for DeleteRecordsTopic { name, partitions } in request.topics {
            let partitions = self.delete_records_of(call, &name, partitions).await;
            topics.push(DeleteRecordsTopicResult { name, partitions });
        }
        DeleteRecordsResponse { topics, ..Default::default() }
    }

    async fn delete_records_of(
        &self,
        call: &Call,
        topic: &str,
        partitions: Vec<DeleteRecordsPartition>,
    ) -> Vec<DeleteRecordsPartitionResult> {
        // If the request contains a partition more than once, the last entry applies, as in Kafka.
        let offsets: BTreeMap<i32, i64> =
            partitions.into_iter().map(|partition| (partition.partition_index, partition.offset)).collect();
        let reject_all = |error: Kafka| offsets.keys().map(|index| failed(*index, error)).collect();
        if offsets.is_empty() {
            return Vec::new();
        }
        let grant = match call.session.grant(to::DeleteRecords, topic) {
            Ok(grant) => grant,
            Err(error) => return reject_all(errors::read_code(&error)),
        };
        if grant.is_only_compacted() {
            return reject_all(Kafka::PolicyViolation);
        }
        let deletes: Vec<DeleteRecords> = offsets
            .iter()
            .map(|(index, offset)| DeleteRecords {
                partition: partition_index(*index),
                before: Some(Offset(*offset)).filter(|offset| offset.0 != HIGH_WATERMARK),
            })
            .collect();
        match grant.delete_records(deletes).await {
            Ok(results) => offsets.keys().zip(results).map(|(index, result)| outcome(*index, result)).collect(),
            Err(error) => reject_all(errors::read_code(&error)),
        }
    }
}

fn outcome(partition_index: i32, result: Result<Offset, BrokerError>) -> DeleteRecordsPartitionResult {
    match result {
        Ok(log_start) => {
            DeleteRecordsPartitionResult { partition_index, low_watermark: log_start.0, ..Default::default() }
        }
        Err(error) => failed(partition_index, errors::read_code(&error)),
    }
}

fn failed(partition_index: i32, error: Kafka) -> DeleteRecordsPartitionResult {
    DeleteRecordsPartitionResult { partition_index, low_watermark: -1, error_code: error.code() }
}
