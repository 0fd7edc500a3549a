//! Writes records, with one batch for each partition. A request succeeds only if all of its records are acknowledged.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use bytes::Bytes;
use futures_util::future::join_all;
use highwater_gateway::BytesPermit;
use highwater_proto::v1;
use highwater_proto::v1::produce_request::Data;
use highwater_records::{BatchBuilder, Header, RecordsError, partition_for_key};
use highwater_types::{ErrorCode, TimestampMs};

use super::find_topic;
use crate::caller::Caller;
use crate::content::{from_json, headers_from_json};
use crate::failure::Failure;
use crate::record_list::RecordList;
use crate::response;
use crate::schema::PARSERS;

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
    let mut write = TopicWrite::begin(caller, topic).await?;
    let mut lists = BTreeMap::<u32, v1::RecordList>::new();
    for record in records {
        let (partition, record) = write.place(record)?;
        lists.entry(partition).or_default().records.push(record);
    }
    let batches = lists.into_iter().map(|(partition, list)| (partition, Data::Records(list))).collect();
    Ok(v1::WriteRecordsResponse { records: write.finish(caller, batches).await? })
}

/// Like [`write()`], for many records. They go from JSON straight into batches. Returns the response's JSON.
pub(crate) async fn write_list(
    caller: &Caller,
    topic: String,
    list: RecordList,
    memory: BytesPermit,
) -> Result<Bytes, Failure> {
    let mut write = TopicWrite::begin(caller, topic).await?;
    let now = caller.api.gateway.clock().now();
    let (batches, write, _memory) =
        PARSERS.run(true, move || (write.build_batches(&list, now), write, memory)).await;
    let written = write.finish(caller, batches?).await?;
    let bytes = size_of_val(written.as_slice());
    Ok(response::print(caller, bytes, move || format!("{{\"records\":{}}}\n", to_json(&written))).await)
}

/// The records of one request on their way to a topic.
struct TopicWrite {
    topic: String,
    topic_id: String,
    partitions: u32,
    /// Records without a key stay together, and so keep their order.
    keyless_partition: u32,
    written: Vec<v1::WrittenRecord>,
}

impl TopicWrite {
    async fn begin(caller: &Caller, topic: String) -> Result<Self, Failure> {
        let (topic_id, partitions) = find_topic(caller, &topic).await?;
        let keyless_partition =
            partition_for_key(&caller.api.gateway.random().next_u64().to_le_bytes(), partitions).0;
        Ok(Self { topic, topic_id, partitions, keyless_partition, written: Vec::new() })
    }

    /// Chooses the partition of the next record.
    fn place(&mut self, record: v1::HttpRecord) -> Result<(u32, v1::Record), Failure> {
        let (topic, partitions) = (&self.topic, self.partitions);
        let key = from_json("key", record.key, record.key_base64)?;
        let value = from_json("value", record.value, record.value_base64)?;
        let partition = record.partition.unwrap_or_else(|| {
            key.as_ref().map_or(self.keyless_partition, |key| partition_for_key(key, partitions).0)
        });
        if partition >= partitions {
            let message = format!("topic {topic} has no partition {partition}, only 0 to {}", partitions - 1);
            return Err(Failure::new(ErrorCode::UnknownTopicOrPartition, message));
        }
        let (headers, timestamp_ms) = (headers_from_json(record.headers)?, record.timestamp_ms);
        self.written.push(v1::WrittenRecord { partition, offset: None });
        Ok((partition, v1::Record { key, value, headers, timestamp_ms, offset: None }))
    }

    fn build_batches(&mut self, list: &RecordList, now: TimestampMs) -> Result<Vec<(u32, Data)>, Failure> {
        let mut builders = BTreeMap::<u32, BatchBuilder>::new();
        for record in list.records() {
            let (partition, v1::Record { key, value, headers, timestamp_ms, .. }) = self.place(record?)?;
            let headers: Vec<_> =
                headers.into_iter().map(|header| Header::new(header.key, header.value)).collect();
            let (builder, timestamp) =
                (builders.entry(partition).or_default(), timestamp_ms.map_or(now, TimestampMs));
            builder.append(key.as_deref(), value.as_deref(), &headers, timestamp).map_err(no_batch)?;
        }
        builders
            .into_iter()
            .map(|(partition, builder)| {
                Ok((partition, Data::Batch(builder.build().map_err(no_batch)?.into_bytes())))
            })
            .collect()
    }

    async fn finish(
        self,
        caller: &Caller,
        batches: Vec<(u32, Data)>,
    ) -> Result<Vec<v1::WrittenRecord>, Failure> {
        let Self { topic, topic_id, mut written, .. } = self;
        let produce = |(partition, data)| {
            let (topic, topic_id, data) = (topic.clone(), topic_id.clone(), Some(data));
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
        match failures.into_iter().min_by_key(|failure| failure.detail.error_code() != Some(ErrorCode::Timeout))
        {
            None => Ok(written),
            Some(failure) if offsets.is_empty() => Err(failure),
            Some(mut failure) => {
                failure.detail.message += "; the records that have an offset were written";
                Err(Failure { records: Some(to_json(&written)), ..failure })
            }
        }
    }
}

fn no_batch(error: RecordsError) -> Failure {
    let is_too_large = matches!(error, RecordsError::BatchTooLarge { .. });
    let code = if is_too_large { ErrorCode::MessageTooLarge } else { ErrorCode::InvalidRequest };
    Failure::new(code, format!("nothing was written: {error}"))
}

/// Prints the list directly, because a tree of values would take hundreds of bytes for each record.
fn to_json(written: &[v1::WrittenRecord]) -> String {
    let mut json = "[".to_owned();
    for (index, v1::WrittenRecord { partition, offset }) in written.iter().enumerate() {
        let comma = if index == 0 { "" } else { "," };
        let printed = match offset {
            Some(offset) => write!(json, r#"{comma}{{"partition":{partition},"offset":"{offset}"}}"#),
            None => write!(json, r#"{comma}{{"partition":{partition}}}"#),
        };
        printed.expect("a string takes any text");
    }
    json + "]"
}
