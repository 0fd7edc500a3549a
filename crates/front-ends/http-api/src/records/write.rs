//! Translates between JSON and the gateway's writes. A request succeeds only if all of its records are acknowledged.

use std::fmt::Write as _;

use bytes::Bytes;
use highwater_gateway::BytesPermit;
use highwater_gateway::calls::write::{Resend, TopicWrite};
use highwater_gateway::compute::Effort;
use highwater_gateway::forward::Origin;
use highwater_proto::v1;
use highwater_types::ErrorCode;

use crate::caller::{Caller, PRODUCE};
use crate::content::{from_json, headers_from_json};
use crate::failure::Failure;
use crate::record_list::RecordList;
use crate::response;
use crate::schema::PARSERS;

pub(crate) async fn write_one(
    caller: &Caller,
    request: v1::WriteRecordRequest,
) -> Result<v1::WrittenRecord, Failure> {
    let v1::WriteRecordRequest { topic, key, key_base64, partition, body, expected_offset, per_key } = request;
    let value_base64 = Some(body);
    let records = vec![v1::HttpRecord { partition, key, key_base64, value_base64, ..Default::default() }];
    let request = v1::WriteRecordsRequest { topic, records, expected_offset, per_key, ..Default::default() };
    Ok(write(caller, request).await?.records[0])
}

pub(crate) async fn write(
    caller: &Caller,
    request: v1::WriteRecordsRequest,
) -> Result<v1::WriteRecordsResponse, Failure> {
    if request.records.is_empty() {
        return Err(Failure::invalid(r#"the body has no records: send {"records": [{"value": "text"}]}"#));
    }
    caller.counted_as(PRODUCE, async move { finish(begin(caller, request).await?).await }).await
}

/// Like [`write()`], for many records. They go from JSON straight into batches. Returns the response's JSON.
pub(crate) async fn write_list(
    caller: &Caller,
    envelope: v1::WriteRecordsRequest,
    list: RecordList,
    memory: BytesPermit,
) -> Result<Bytes, Failure> {
    let written = async move {
        let write = begin(caller, envelope).await?;
        let (write, memory) = PARSERS.run(Effort::Long, move || (with_list(write, &list), memory)).await;
        Ok::<_, Failure>((finish(write?).await?, memory))
    };
    let (v1::WriteRecordsResponse { records, token }, _memory) = caller.counted_as(PRODUCE, written).await?;
    let token = token.map(|token| format!(r#","token":"{token}""#)).unwrap_or_default();
    let bytes = size_of_val(records.as_slice());
    Ok(response::print(caller, bytes, move || format!("{{\"records\":{}{token}}}\n", to_json(&records))).await)
}

async fn begin(caller: &Caller, request: v1::WriteRecordsRequest) -> Result<TopicWrite, Failure> {
    let v1::WriteRecordsRequest { topic, records, token, transaction, expected_offset, per_key, cursor } =
        request;
    let records = records.into_iter().map(new_record).collect::<Result<Vec<_>, _>>()?;
    let resend = if token.is_empty() { Resend::MissingRecords } else { Resend::WholeRequest };
    let session = caller.api.gateway.session(caller.rights.clone(), Origin::Client);
    let request = v1::WriteRequest {
        topic,
        records,
        token,
        transaction,
        expected_offset,
        per_key,
        cursor,
        ..Default::default()
    };
    caller.api.readers.session(session.clone()).check_cursor_of(&request).await?;
    Ok(session.begin_write(request, resend).await?)
}

fn with_list(mut write: TopicWrite, list: &RecordList) -> Result<TopicWrite, Failure> {
    for record in list.records() {
        write.push(new_record(record?)?).map_err(|error| match error.code {
            // Scripts know this code for a record of a long list that cannot be encoded.
            ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp => Failure::invalid(error.message),
            _ => Failure::from(error),
        })?;
    }
    Ok(write)
}

fn new_record(record: v1::HttpRecord) -> Result<v1::NewRecord, Failure> {
    let lacks_key = record.key_decoded.is_some() && record.key.is_none() && record.key_base64.is_none();
    let lacks_value = record.value_decoded.is_some() && record.value.is_none() && record.value_base64.is_none();
    // The record would silently lose its key, or become a tombstone.
    if lacks_key || lacks_value {
        return Err(Failure::invalid(
            "'key_decoded' and 'value_decoded' are not written: send the bytes, or use `highwater produce --schema`",
        ));
    }
    Ok(v1::NewRecord {
        key: from_json("key", record.key, record.key_base64)?,
        value: from_json("value", record.value, record.value_base64)?,
        headers: headers_from_json(record.headers)?,
        timestamp_ms: record.timestamp_ms,
        partition: record.partition,
    })
}

async fn finish(write: TopicWrite) -> Result<v1::WriteRecordsResponse, Failure> {
    let outcome = write.finish().await?;
    let records: Vec<_> = outcome.records().collect();
    match outcome.result {
        Ok(token) => Ok(v1::WriteRecordsResponse { records, token: (!token.is_empty()).then_some(token) }),
        Err(error) if records.iter().all(|record| record.offset.is_none()) => Err(error.into()),
        Err(mut error) => {
            error.message += "; the records that have an offset were written";
            Err(Failure { records: Some(to_json(&records)), ..Failure::from(error) })
        }
    }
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
