//! AddPartitionsToTxn: adds partitions to a transaction. Versions from 4 on are for brokers.

use crate::message::messages;

messages! {
    AddPartitionsToTxnRequest {
        transactional_id: String,
        producer_id: i64,
        producer_epoch: i16,
        topics: Vec<AddPartitionsToTxnTopic>,
    }
    AddPartitionsToTxnTopic {
        name: String,
        partitions: Vec<i32>,
    }
    AddPartitionsToTxnResponse {
        throttle_time_ms: i32,
        results_by_topic: Vec<AddPartitionsToTxnTopicResult>,
    }
    AddPartitionsToTxnTopicResult {
        name: String,
        results_by_partition: Vec<AddPartitionsToTxnPartitionResult>,
    }
    AddPartitionsToTxnPartitionResult {
        partition_index: i32,
        partition_error_code: i16,
    }
}
