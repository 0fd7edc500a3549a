//! Converts keys, values and headers between bytes and their two forms in JSON: text, or else base64.

use bytes::Bytes;
use highwater_proto::v1;

use crate::failure::Failure;

pub(crate) fn to_json(bytes: Option<Bytes>) -> (Option<String>, Option<Bytes>) {
    match bytes.as_deref().map(str::from_utf8) {
        Some(Ok(text)) => (Some(text.to_owned()), None),
        // A copy, because a slice would keep all records of its fetch in memory.
        _ => (None, bytes.as_deref().map(Bytes::copy_from_slice)),
    }
}

pub(crate) fn from_json(
    field: &str,
    text: Option<String>,
    bytes: Option<Bytes>,
) -> Result<Option<Bytes>, Failure> {
    if text.is_some() && bytes.is_some() {
        return Err(Failure::invalid(format!("give either '{field}' or '{field}_base64', not both")));
    }
    Ok(text.map(Bytes::from).or(bytes))
}

pub(crate) fn record_to_json(record: v1::StoredRecord) -> v1::HttpRecord {
    let v1::StoredRecord { key, value, headers, timestamp_ms, offset, partition, topic } = record;
    let ((key, key_base64), (value, value_base64)) = (to_json(key), to_json(value));
    let (topic, partition, offset, headers) =
        (Some(topic), Some(partition), Some(offset), headers_to_json(headers));
    v1::HttpRecord {
        partition,
        offset,
        timestamp_ms,
        key,
        key_base64,
        value,
        value_base64,
        headers,
        topic,
        key_decoded: None,
        value_decoded: None,
    }
}

pub(crate) fn headers_to_json(headers: Vec<v1::Header>) -> Vec<v1::HttpHeader> {
    let convert = |v1::Header { key, value }| {
        let (value, value_base64) = to_json(value);
        v1::HttpHeader { key, value, value_base64 }
    };
    headers.into_iter().map(convert).collect()
}

pub(crate) fn headers_from_json(headers: Vec<v1::HttpHeader>) -> Result<Vec<v1::Header>, Failure> {
    let convert = |v1::HttpHeader { key, value, value_base64 }| {
        Ok(v1::Header { key, value: from_json("value", value, value_base64)? })
    };
    headers.into_iter().map(convert).collect()
}
