//! Converts the properties of a message to JSON and back.

use highwater_amqp_wire::{Properties, ShortString};
use highwater_definitions::{table_json, table_of_json};
use serde_json::{Map, Value, json};

use crate::call::{integer, text};
use crate::reply::{Outcome, Reply};

/// Like RabbitMQ, this ignores unknown properties.
pub(crate) fn read(json: &Value) -> Outcome<Properties> {
    let mut properties = Properties::default();
    if fields(json, "properties")?.is_none() {
        return Ok(properties);
    }
    let has = |name: &str| !json[name].is_null();
    for (name, place) in texts(&mut properties) {
        *place = has(name).then(|| short_text(json, name)).transpose()?.map(ShortString::from);
    }
    properties.delivery_mode = has("delivery_mode").then(|| integer(json, "delivery_mode")).transpose()?;
    properties.priority = has("priority").then(|| integer(json, "priority")).transpose()?;
    properties.timestamp = has("timestamp").then(|| integer(json, "timestamp")).transpose()?;
    properties.headers =
        fields(&json["headers"], "headers")?.map(table_of_json).transpose().map_err(Reply::bad_request)?;
    Ok(properties)
}

pub(crate) fn write(mut properties: Properties) -> Value {
    let texts = texts(&mut properties)
        .map(|(name, text)| (name, text.as_ref().map(|text| Value::from(String::from_utf8_lossy(&text.0)))));
    let others = [
        ("delivery_mode", properties.delivery_mode.map(Value::from)),
        ("priority", properties.priority.map(Value::from)),
        ("timestamp", properties.timestamp.map(Value::from)),
        ("headers", properties.headers.as_ref().map(table_json)),
    ];
    let present: Map<_, _> =
        texts.into_iter().chain(others).filter_map(|(name, value)| Some((name.to_owned(), value?))).collect();
    if present.is_empty() { json!([]) } else { present.into() }
}

/// AMQP has one byte for the length of such a text.
pub(crate) fn short_text<'a>(json: &'a Value, name: &str) -> Outcome<&'a str> {
    match text(json, name)? {
        short if u8::try_from(short.len()).is_ok() => Ok(short),
        _ => Err(Reply::bad_request(format!("'{name}' can have at most 255 bytes"))),
    }
}

/// RabbitMQ writes an empty object as `[]`, and scripts publish what they have got.
fn fields<'a>(json: &'a Value, name: &str) -> Outcome<Option<&'a Map<String, Value>>> {
    match json {
        Value::Object(fields) => Ok(Some(fields)),
        Value::Array(items) if items.is_empty() => Ok(None),
        Value::Null => Ok(None),
        _ => Err(Reply::bad_request(format!("'{name}' must be an object"))),
    }
}

fn texts(properties: &mut Properties) -> [(&'static str, &mut Option<ShortString>); 10] {
    [
        ("content_type", &mut properties.content_type),
        ("content_encoding", &mut properties.content_encoding),
        ("correlation_id", &mut properties.correlation_id),
        ("reply_to", &mut properties.reply_to),
        ("expiration", &mut properties.expiration),
        ("message_id", &mut properties.message_id),
        ("type", &mut properties.r#type),
        ("user_id", &mut properties.user_id),
        ("app_id", &mut properties.app_id),
        ("cluster_id", &mut properties.cluster_id),
    ]
}
