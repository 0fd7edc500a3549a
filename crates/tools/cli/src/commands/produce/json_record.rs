//! Parses JSON records. `produce --format json` accepts the output of `consume --format json`.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_client::{Header, ProducerRecord};
use highwater_schemas::Part;
use highwater_types::time_text::parse_zoned_timestamp;
use highwater_types::{PartitionIndex, TimestampMs};
use serde::de::{Error as _, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;

use super::record_encoder::{EncodeError, PartEncoder, RecordEncoder};

#[derive(Debug, thiserror::Error)]
pub(crate) enum JsonRecordError {
    #[error("not a record: {}; to send each line as a value, leave out --format json", without_line(.0))]
    Json(serde_json::Error),
    #[error("not a record: an object was expected")]
    NotAnObject,
    #[error("not a record but a list; `jq -c '.[]'` puts each of its objects on a line of its own")]
    List,
    #[error("the object does not end on its line; `jq -c .` puts each object on a line of its own")]
    Unfinished,
    #[error(
        "not UTF-8 text from byte {at} on; convert the file, such as with `iconv -f WINDOWS-1252 -t UTF-8`"
    )]
    NotText { at: usize },
    #[error("no \"value\"; a record without one has \"value\": null")]
    NoValue,
    #[error("both {0:?} and \"{0}_base64\"")]
    Twice(&'static str),
    #[error("\"{field}_base64\" is not base64: {cause}")]
    Base64 { field: &'static str, cause: base64::DecodeError },
    #[error(
        "\"timestamp\" is {found}, which is neither a whole number of milliseconds since 1970 nor a time with its zone (2026-01-31T12:00:00Z)"
    )]
    Timestamp { found: Value },
    #[error("\"{field}\" is not a valid string; to encode JSON, name its subject with {option}")]
    NotAString { field: &'static str, option: &'static str },
    #[error("\"{field}\" was decoded; to encode it again, name its subject with {option}")]
    Decoded { field: &'static str, option: &'static str },
    #[error(transparent)]
    Encode(#[from] EncodeError),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line<'a> {
    #[serde(default, borrow)]
    key: Option<&'a RawValue>,
    #[serde(default)]
    key_base64: Option<String>,
    /// The outer `Option` distinguishes a missing field from null.
    #[serde(default, borrow, deserialize_with = "present")]
    value: Option<Option<&'a RawValue>>,
    #[serde(default)]
    value_base64: Option<String>,
    key_schema_id: Option<IgnoredAny>,
    value_schema_id: Option<IgnoredAny>,
    key_decode_error: Option<IgnoredAny>,
    value_decode_error: Option<IgnoredAny>,
    #[serde(default)]
    headers: Headers,
    #[serde(default)]
    timestamp: Option<Value>,
    #[serde(default)]
    partition: Option<u32>,
    /// Offset of the original record. Ignored, because the new record gets its own offset.
    #[serde(default, rename = "offset")]
    _offset: IgnoredAny,
    #[serde(default, rename = "topic")]
    _topic: IgnoredAny,
}

/// The fields of a line that describe its key or its value. `consume --decode` adds the last two.
struct PartFields<'a> {
    /// Stays text, so that numbers keep all their digits.
    json: Option<&'a RawValue>,
    base64: Option<String>,
    schema_id: Option<IgnoredAny>,
    decode_error: Option<IgnoredAny>,
}

#[derive(Default)]
struct Headers(Vec<HeaderLine>);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct HeaderLine {
    #[serde(default)]
    key: Option<String>,
    #[serde(default)]
    key_base64: Option<String>,
    #[serde(default)]
    value: Option<String>,
    #[serde(default)]
    value_base64: Option<String>,
}

pub(crate) fn parse(line: &[u8], encoder: &RecordEncoder) -> Result<ProducerRecord, JsonRecordError> {
    let text =
        str::from_utf8(line).map_err(|error| JsonRecordError::NotText { at: error.valid_up_to() + 1 })?;
    match text.trim_start().bytes().next() {
        Some(b'{') => {}
        // Reject lists here, because serde would accept a list of the field values in declaration order.
        Some(b'[') => return Err(JsonRecordError::List),
        _ => return Err(JsonRecordError::NotAnObject),
    }
    let line: Line<'_> = serde_json::from_str(text).map_err(|error| match error.is_eof() {
        true => JsonRecordError::Unfinished,
        false => JsonRecordError::Json(error),
    })?;
    if line.value.is_none() && line.value_base64.is_none() {
        return Err(JsonRecordError::NoValue);
    }
    if line.value.is_some() && line.value_base64.is_some() {
        return Err(JsonRecordError::Twice("value"));
    }
    let key = PartFields {
        json: line.key,
        base64: line.key_base64,
        schema_id: line.key_schema_id,
        decode_error: line.key_decode_error,
    };
    let value = PartFields {
        json: line.value.flatten(),
        base64: line.value_base64,
        schema_id: line.value_schema_id,
        decode_error: line.value_decode_error,
    };
    let mut headers = line.headers.0.into_iter().map(header).collect::<Result<Vec<_>, _>>()?;
    Ok(ProducerRecord {
        key: key.into_bytes(Part::Key, encoder.key.as_ref(), &mut headers)?,
        value: value.into_bytes(Part::Value, encoder.value.as_ref(), &mut headers)?,
        headers,
        timestamp: line.timestamp.map(timestamp).transpose()?,
        partition: line.partition.map(PartitionIndex),
    })
}

impl PartFields<'_> {
    /// Base64, and text that `consume` could not decode, are never encoded.
    fn into_bytes(
        self,
        part: Part,
        encoder: Option<&PartEncoder>,
        headers: &mut Vec<Header>,
    ) -> Result<Option<Bytes>, JsonRecordError> {
        let (field, option) = match part {
            Part::Key => ("key", "--key-schema"),
            Part::Value => ("value", "--schema"),
        };
        // A schema can allow null, which is not a tombstone then.
        let json = self.json.map(RawValue::get).or(self.schema_id.map(|_| "null"));
        match (json, encoder) {
            (None, _) => text_or_base64(None, self.base64, field),
            (Some(_), _) if self.base64.is_some() => Err(JsonRecordError::Twice(field)),
            (Some(json), Some(encoder)) if self.decode_error.is_none() => {
                // Readers would prefer the old schema in this header to the new one in the prefix.
                headers.retain(|header| header.key != part.header());
                Ok(Some(encoder.encode(json.as_bytes())?))
            }
            (Some(_), None) if self.schema_id.is_some() => Err(JsonRecordError::Decoded { field, option }),
            (Some(json), _) => match serde_json::from_str::<String>(json) {
                Ok(text) => Ok(Some(text.into())),
                Err(_) => Err(JsonRecordError::NotAString { field, option }),
            },
        }
    }
}

/// Parses a timestamp. Some JSON libraries write integers as floats (1.7e12), and spreadsheets write them as
/// strings. Both are accepted.
fn timestamp(found: Value) -> Result<TimestampMs, JsonRecordError> {
    /// f64 can represent every integer up to this one (2^53) exactly.
    const WHOLE_MAX: f64 = 9_007_199_254_740_992.0;
    let whole = |number: f64| {
        let is_whole = number.fract() == 0.0 && (0.0..=WHOLE_MAX).contains(&number);
        #[expect(clippy::cast_possible_truncation, reason = "it is whole and has 53 bits")]
        is_whole.then_some(number as i64)
    };
    let timestamp = match &found {
        Value::Number(number) => number.as_i64().or_else(|| whole(number.as_f64()?)).map(TimestampMs),
        Value::String(text) => text.parse().ok().map(TimestampMs).or_else(|| parse_zoned_timestamp(text)),
        _ => None,
    };
    timestamp.filter(|timestamp| timestamp.0 >= 0).ok_or(JsonRecordError::Timestamp { found })
}

fn header(line: HeaderLine) -> Result<Header, JsonRecordError> {
    let key = text_or_base64(line.key, line.key_base64, "key")?;
    Ok(Header::new(key.unwrap_or_default(), text_or_base64(line.value, line.value_base64, "value")?))
}

fn text_or_base64(
    text: Option<String>,
    base64: Option<String>,
    field: &'static str,
) -> Result<Option<Bytes>, JsonRecordError> {
    match (text, base64) {
        (Some(_), Some(_)) => Err(JsonRecordError::Twice(field)),
        (Some(text), None) => Ok(Some(Bytes::from(text))),
        (None, Some(base64)) => match STANDARD.decode(base64) {
            Ok(bytes) => Ok(Some(Bytes::from(bytes))),
            Err(cause) => Err(JsonRecordError::Base64 { field, cause }),
        },
        (None, None) => Ok(None),
    }
}

fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Option<&'de RawValue>>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}

/// Removes the line number from serde's error message. The number is always 1, because each line is parsed
/// separately.
fn without_line(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let end = format!(" at line {} column {}", error.line(), error.column());
    match text.strip_suffix(&end) {
        Some(reason) if error.column() > 0 => format!("{reason} at column {}", error.column()),
        _ => text,
    }
}

impl<'de> Deserialize<'de> for Headers {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(HeadersVisitor)
    }
}

/// Parses headers, either from an object with string values or from a list of objects. Only the list supports
/// repeated names and binary data.
struct HeadersVisitor;

impl<'de> Visitor<'de> for HeadersVisitor {
    type Value = Headers;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("headers: an object of strings, or a list of objects with key and value")
    }

    fn visit_unit<E>(self) -> Result<Headers, E> {
        Ok(Headers::default())
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Headers, M::Error> {
        let mut headers = Vec::new();
        while let Some((key, value)) = map.next_entry::<String, Option<String>>()? {
            headers.push(HeaderLine { key: Some(key), key_base64: None, value, value_base64: None });
        }
        Ok(Headers(headers))
    }

    fn visit_seq<S: SeqAccess<'de>>(self, mut seq: S) -> Result<Headers, S::Error> {
        let mut headers = Vec::new();
        while let Some(header) = seq.next_element::<HeaderLine>()? {
            if header.key.is_none() && header.key_base64.is_none() {
                return Err(S::Error::custom("a header without a key"));
            }
            headers.push(header);
        }
        Ok(Headers(headers))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &[u8]) -> Result<ProducerRecord, JsonRecordError> {
        super::parse(line, &RecordEncoder::default())
    }

    #[test]
    fn all_fields_of_the_object_are_read() {
        let line = r#"{"key":"k","value":"v\né","headers":{"a":"1","b":null},"timestamp":1700000000000,"partition":3}"#;
        let record = parse(line.as_bytes()).expect("a record");
        assert_eq!(record.key.as_deref(), Some(&b"k"[..]));
        assert_eq!(record.value.as_deref(), Some("v\né".as_bytes()));
        assert_eq!(record.headers, [Header::new("a", Some("1".into())), Header::new("b", None)]);
        assert_eq!(record.timestamp, Some(TimestampMs(1_700_000_000_000)));
        assert_eq!(record.partition, Some(PartitionIndex(3)));
    }

    #[test]
    fn binary_keys_values_and_headers_are_base64() {
        let line = br#"{"key_base64":"/w==","value":null,"headers":[{"key":"h","value_base64":"AA=="}],"timestamp":"1970-01-01T00:00:01Z"}"#;
        let record = parse(line).expect("a record");
        assert_eq!(record.key.as_deref(), Some(&[0xff][..]));
        assert_eq!(record.value, None);
        assert_eq!(record.headers, [Header::new("h", Some(Bytes::from_static(&[0])))]);
        assert_eq!(record.timestamp, Some(TimestampMs(1000)));
    }

    #[test]
    fn timestamps_may_be_integers_floats_or_strings() {
        for timestamp in
            ["1500000000000", "1.5e12", "1500000000000.0", "\"1500000000000\"", "\"2017-07-14T02:40:00Z\""]
        {
            let line = format!(r#"{{"value":"v","timestamp":{timestamp}}}"#);
            let record = parse(line.as_bytes()).unwrap_or_else(|error| panic!("{timestamp}: {error}"));
            assert_eq!(record.timestamp, Some(TimestampMs(1_500_000_000_000)), "{timestamp}");
        }
        assert_eq!(parse(br#"{"value":"v","timestamp":null}"#).expect("a record").timestamp, None);
    }

    #[test]
    fn each_kind_of_invalid_object_has_its_error() {
        let error = parse(b"{\"value\":\"caf\xe9\"}").expect_err("of a code page").to_string();
        assert!(error.contains("not UTF-8 text from byte 14 on"), "{error}");
        for (line, expected) in [
            (r#"{"key":"k"}"#, "no \"value\""),
            (r#"{"vaule":"v"}"#, "unknown field `vaule`"),
            (r#"{"value":{"a":1}}"#, "\"value\" is not a valid string"),
            (r#"{"key":"k","key_schema_id":1,"value":"v"}"#, "name its subject with --key-schema"),
            (r#"{"value":"v""#, "the object does not end on its line"),
            (r#"{"value":"v"} {"value":"w"}"#, "trailing characters at column"),
            (r#"{"value":"v","value_base64":""}"#, "both \"value\" and \"value_base64\""),
            (r#"{"value_base64":"?"}"#, "\"value_base64\" is not base64"),
            (r#"{"value":"v","timestamp":"yesterday"}"#, "\"timestamp\" is \"yesterday\", which is neither"),
            (r#"{"value":"v","timestamp":1.5}"#, "\"timestamp\" is 1.5, which is neither a whole number"),
            (r#"{"value":"v","timestamp":-5}"#, "\"timestamp\" is -5"),
            (r#"{"value":"v","timestamp":1e300}"#, "\"timestamp\" is 1e+300"),
            (r#"{"value":"v","timestamp":true}"#, "\"timestamp\" is true"),
            (r#"{"value":"v","timestamp":"2026-01-31T12:00:00"}"#, "a time with its zone"),
            (r#"{"value":"v","headers":[{"value":"x"}]}"#, "a header without a key"),
            (r#"{"value":"v","headers":7}"#, "expected headers"),
            (r#"["v"]"#, "not a record but a list"),
            ("value", "an object was expected"),
        ] {
            let error = parse(line.as_bytes()).expect_err(line).to_string();
            assert!(error.contains(expected), "{line}: {error}");
        }
    }
}
