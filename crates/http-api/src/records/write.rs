//! Writes records, with one batch for each partition. A request succeeds only if all of its records are acknowledged.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use highwater_proto::v1;
use highwater_proto::v1::produce_request::Data;
use highwater_records::partition_for_key;
use highwater_types::ErrorCode;
use serde_json::json;

use super::find_topic;
use crate::caller::Caller;
use crate::content::{from_json, headers_from_json};
use crate::failure::Failure;

pub(crate) async fn write_one(
    caller: &Caller,
    request: v1::WriteRecordRequest,
) -> Result<v1::WrittenRecord, Failure> {
    let v1::WriteRecordRequest { topic, key, partition, body } = request;
    let records = vec![v1::HttpRecord { partition, key, value_base64: Some(body), ..Default::default() }];
    Ok(write(caller, v1::WriteRecordsRequest { topic, records }).await?.records[0])
}

pub(crate) async fn write(
    caller: &Caller,
    request: v1::WriteRecordsRequest,
) -> Result<v1::WriteRecordsResponse, Failure> {
    let v1::WriteRecordsRequest { topic, records } = request;
    if records.is_empty() {
        return Err(Failure::invalid(r#"the body has no records: send {"records": [{"value": "text"}]}"#));
    }
    let (topic_id, partitions) = find_topic(caller, &topic).await?;
    // Records without a key stay together, and so keep their order.
    let any = partition_for_key(&caller.api.gateway.random().next_u64().to_le_bytes(), partitions);
    let (mut batches, mut written) = (BTreeMap::<u32, Vec<v1::Record>>::new(), Vec::new());
    for record in records {
        let key = from_json("key", record.key, record.key_base64)?;
        let value = from_json("value", record.value, record.value_base64)?;
        let partition = record
            .partition
            .unwrap_or_else(|| key.as_ref().map_or(any, |key| partition_for_key(key, partitions)).0);
        if partition >= partitions {
            let message = format!("topic {topic} has no partition {partition}, only 0 to {}", partitions - 1);
            return Err(Failure::new(ErrorCode::UnknownTopicOrPartition, message));
        }
        let (headers, timestamp_ms) = (headers_from_json(record.headers)?, record.timestamp_ms);
        batches.entry(partition).or_default().push(v1::Record {
            key,
            value,
            headers,
            timestamp_ms,
            offset: None,
        });
        written.push(v1::WrittenRecord { partition, offset: None });
    }
    let produce = |(partition, records)| {
        let (topic, topic_id, data) =
            (topic.clone(), topic_id.clone(), Some(Data::Records(v1::RecordList { records })));
        let request = v1::ProduceRequest { topic, topic_id, partition, data, ..Default::default() };
        async move { (partition, caller.log().produce(request).await) }
    };
    let (mut offsets, mut failures) = (BTreeMap::new(), Vec::new());
    for (partition, produced) in join_all(batches.into_iter().map(produce)).await {
        match produced {
            Ok(produced) => _ = offsets.insert(partition, produced.get_ref().base_offset..),
            Err(status) => failures.push(Failure::from(status)),
        }
    }
    for record in &mut written {
        record.offset = offsets.get_mut(&record.partition).and_then(Iterator::next);
    }
    // An unknown outcome matters most, because any other error would say that its records are not stored.
    match failures.into_iter().min_by_key(|failure| failure.detail.error_code() != Some(ErrorCode::Timeout)) {
        None => Ok(v1::WriteRecordsResponse { records: written }),
        Some(failure) if offsets.is_empty() => Err(failure),
        Some(failure) => Err(partly_written(failure, &written)),
    }
}

fn partly_written(mut failure: Failure, written: &[v1::WrittenRecord]) -> Failure {
    failure.detail.message += "; the records that have an offset were written";
    let outcome = |record: &v1::WrittenRecord| match record.offset {
        Some(offset) => json!({ "partition": record.partition, "offset": offset.to_string() }),
        None => json!({ "partition": record.partition }),
    };
    Failure { records: Some(written.iter().map(outcome).collect()), ..failure }
}
