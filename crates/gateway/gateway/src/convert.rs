//! Converts API messages to broker requests, and the broker's results to API messages. Rejects malformed
//! messages (for example, those with a missing field or an invalid UUID). The broker performs all other
//! checks.

pub(crate) mod access;
pub mod broker_error;
pub mod encoded_records;
pub mod node_report;
pub(crate) mod offsets;
pub mod record_format;
pub mod topic_description;

use std::time::Duration;

use bytes::Bytes;
use highwater_broker::{
    BrokerError, FirstSequence, InTransaction, NewRecord, PartitionRef, ProduceData, Produced, TopicRef,
};
use highwater_proto::v1;
use highwater_records::{BatchHeader, Header};
use highwater_transactions::Producer;
use highwater_types::{
    ClusterId, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs, TopicId, limits,
};
use tokio::time::Instant;
use tonic::metadata::MetadataMap;
use uuid::Uuid;

/// Returns the topic specified in a request.
pub fn topic_ref(name: String, id: &str) -> Result<TopicRef, BrokerError> {
    if name.is_empty() {
        return Err(BrokerError::invalid_request("the topic's name is missing"));
    }
    let id = match id {
        "" => None,
        text => Some(topic_id(text).map_err(|error| error.with_topic(name.clone()))?),
    };
    Ok(TopicRef { name, id })
}

/// Returns the partition specified in a request.
pub fn partition_ref(topic: String, topic_id: &str, partition: u32) -> Result<PartitionRef, BrokerError> {
    Ok(PartitionRef { topic: topic_ref(topic, topic_id)?, index: PartitionIndex(partition) })
}

/// Parses a topic id.
pub fn topic_id(text: &str) -> Result<TopicId, BrokerError> {
    Uuid::try_parse(text).map(TopicId).map_err(|_| {
        let shown: String = text.chars().take(40).collect();
        BrokerError::invalid_request(format!("topic_id '{shown}' is not a UUID"))
    })
}

/// Converts a topic id for a message, in which it is empty if it is unknown.
pub fn id_text(id: Option<TopicId>) -> String {
    id.map(|id| id.to_string()).unwrap_or_default()
}

/// Parses a cluster id.
pub fn cluster_id(text: &str) -> Result<ClusterId, BrokerError> {
    text.parse().map_err(|_| BrokerError::invalid_request(format!("'{text}' is not a cluster id")))
}

/// Returns how long a call can wait for an optional condition before it responds, for example until the
/// partitions of a new topic have leaders. The limit is three quarters of the client's timeout, so the response
/// still arrives in time. Returns `None` if the client set no valid timeout.
pub fn wait_max(metadata: &MetadataMap) -> Option<Duration> {
    Some(grpc_timeout(metadata.as_ref())? / 4 * 3)
}

/// Returns the client's timeout for a call, or `None` if it set no valid one.
pub fn grpc_timeout(headers: &http::HeaderMap) -> Option<Duration> {
    let timeout = headers.get("grpc-timeout")?.to_str().ok()?;
    let (value, unit) = timeout.split_at_checked(timeout.len().checked_sub(1)?)?;
    let value: u32 = value.parse().ok()?;
    let unit = match unit {
        "H" => Duration::from_secs(60 * 60),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(value)
}

/// Returns the deadline of a produce request that has just been received.
pub(crate) fn produce_deadline(timeout_ms: u32) -> Instant {
    let timeout_ms = match u64::from(timeout_ms) {
        0 => limits::PRODUCE_TIMEOUT_MS_DEFAULT,
        given => given.min(limits::PRODUCE_TIMEOUT_MS_MAX),
    };
    Instant::now() + Duration::from_millis(timeout_ms)
}

/// Returns the size of the data in a produce request, in bytes.
pub(crate) fn produce_size(request: &v1::ProduceRequest) -> usize {
    match &request.data {
        Some(v1::produce_request::Data::Batch(batch)) => batch.len(),
        Some(v1::produce_request::Data::Records(records)) => prost::Message::encoded_len(records),
        None => 0,
    }
}

/// Rejects a request with no partitions or with more than [`limits::PARTITIONS_PER_REQUEST_MAX`].
pub fn check_partition_count(count: usize) -> Result<(), BrokerError> {
    let max = limits::PARTITIONS_PER_REQUEST_MAX;
    if count == 0 || count > max {
        let message = format!("the request has {count} partitions; it must have 1 to {max}");
        return Err(BrokerError::invalid_request(message));
    }
    Ok(())
}

/// Converts the batch or records in a produce request.
pub(crate) fn produce_data(
    data: Option<v1::produce_request::Data>,
    transactional_id: String,
) -> Result<ProduceData, BrokerError> {
    let within = in_transaction(transactional_id);
    let is_transactional =
        |batch| BatchHeader::parse(batch).is_ok_and(|header| header.attributes.is_transactional());
    if within.is_some()
        && !matches!(&data, Some(v1::produce_request::Data::Batch(batch)) if is_transactional(batch))
    {
        return Err(BrokerError::invalid_request(
            "a request with a transactional id needs a batch with the transactional attribute",
        ));
    }
    match data {
        Some(v1::produce_request::Data::Batch(batch)) => {
            Ok(ProduceData::Batch(batch, FirstSequence::Zero, within))
        }
        Some(v1::produce_request::Data::Records(list)) => new_records(list.records).map(ProduceData::Records),
        None => Err(BrokerError::invalid_request("neither batch nor records is set")),
    }
}

/// Returns the transaction of a request, if it has a transactional id.
pub(crate) fn in_transaction(id: String) -> Option<InTransaction> {
    (!id.is_empty()).then_some(InTransaction { id, is_announced: false })
}

/// Returns the producer of a transaction. An epoch that is out of range matches none.
pub fn producer(handle: &v1::TransactionHandle) -> Producer {
    Producer::new(ProducerId(handle.producer_id), ProducerEpoch(handle.producer_epoch.try_into().unwrap_or(-1)))
}

/// Converts records that are to be appended.
pub fn new_records(records: Vec<v1::Record>) -> Result<Vec<NewRecord>, BrokerError> {
    if records.is_empty() {
        return Err(BrokerError::invalid_request("the request holds no records"));
    }
    records.into_iter().enumerate().map(|(index, record)| new_record(index, record)).collect()
}

fn new_record(index: usize, record: v1::Record) -> Result<NewRecord, BrokerError> {
    if record.offset.is_some() {
        let message = format!("record {index} of the request sets an offset; only the log assigns offsets");
        return Err(BrokerError::invalid_request(message));
    }
    let headers = record.headers.into_iter();
    Ok(NewRecord {
        key: record.key,
        value: record.value,
        headers: headers.map(|header| Header { key: Bytes::from(header.key), value: header.value }).collect(),
        timestamp: record.timestamp_ms.map(TimestampMs),
    })
}

/// Builds the response to a produce request.
pub(crate) fn produced(produced: &Produced) -> v1::ProduceResponse {
    v1::ProduceResponse {
        base_offset: produced.base_offset.0,
        last_offset: produced.last_offset.0,
        log_append_time_ms: produced.log_append_time.map(|time| time.0),
        log_start_offset: produced.log_start.0,
        leader: None,
    }
}

/// Converts a leader epoch for a response. Returns `None` if it is negative, which stands for no epoch.
pub fn write_epoch(epoch: LeaderEpoch) -> Option<u64> {
    u64::try_from(epoch.0).ok()
}

/// Converts a leader epoch from a request.
pub fn read_epoch(epoch: u64) -> Result<LeaderEpoch, BrokerError> {
    let wrong = |_| BrokerError::invalid_request(format!("{epoch} is not a leader epoch"));
    i32::try_from(epoch).map(LeaderEpoch).map_err(wrong)
}

/// Converts a leader epoch from another node's response.
pub fn known_epoch(epoch: Option<u64>) -> Option<LeaderEpoch> {
    read_epoch(epoch?).ok()
}

/// Converts an offset from a request. Rejects negative offsets.
pub fn offset(value: i64) -> Result<Offset, BrokerError> {
    if value < 0 {
        return Err(BrokerError::invalid_request(format!("{value} is not an offset")));
    }
    Ok(Offset(value))
}

/// Converts a size from a request. Zero means `default`.
pub fn bytes_or(value: u32, default: usize) -> usize {
    match usize::try_from(value) {
        Ok(0) => default,
        Ok(given) => given,
        Err(_) => usize::MAX,
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::ErrorCode;

    use super::*;

    #[test]
    fn a_request_without_a_topic_or_with_a_malformed_id_is_refused() {
        let missing = topic_ref(String::new(), "").expect_err("no name");
        assert_eq!(missing.code, ErrorCode::InvalidRequest);
        let malformed = topic_ref("orders".to_owned(), "not-a-uuid").expect_err("no UUID");
        assert_eq!(malformed.code, ErrorCode::InvalidRequest);
        assert_eq!(malformed.topic.as_deref(), Some("orders"));
    }

    #[test]
    fn a_produce_request_without_data_without_records_or_with_offsets_is_refused() {
        let record = v1::Record { offset: Some(0), ..v1::Record::default() };
        let with_offset = v1::RecordList { records: vec![record] };
        for data in [
            None,
            Some(v1::produce_request::Data::Records(v1::RecordList::default())),
            Some(v1::produce_request::Data::Records(with_offset)),
        ] {
            let error = produce_data(data, String::new()).expect_err("not possible");
            assert_eq!(error.code, ErrorCode::InvalidRequest);
        }
    }
}
