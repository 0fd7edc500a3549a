//! Builds the message of a request from its path, query and body. Nothing that a client sends is silently ignored.

use std::borrow::Cow;

use std::time::Duration;

use bytes::Bytes;
use highwater_gateway::http_routes;
use highwater_schemas::json_text::count_values;
use highwater_types::ErrorCode;
use highwater_types::text_file;
use http::{Method, Uri};
use percent_encoding::percent_decode_str;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};
use serde::de::DeserializeSeed;
use serde_json::json;

use crate::failure::Failure;
use crate::repeated_names::DistinctNames;
use crate::routes::{self, Input, Route};

/// A value can take two bytes in JSON, and hundreds in memory.
const JSON_VALUES_MAX: usize = 500_000;
/// Proxies usually give up on a silent request after a minute.
const WAIT_MS_MAX: u32 = 60_000;

/// Returns whether the API can decode a request. Only a search parses more before it acts, so fuzzers start here.
pub fn is_well_formed(method: &[u8], target: &[u8], body: &[u8]) -> bool {
    let (Ok(method), Ok(uri)) = (Method::from_bytes(method), Uri::try_from(target)) else { return false };
    routes::find(&method, uri.path()).and_then(|route| bind(route, &uri, Bytes::copy_from_slice(body))).is_ok()
}

pub(crate) fn bind(route: &Route, uri: &Uri, body: Bytes) -> Result<DynamicMessage, Failure> {
    let mut message = DynamicMessage::new(route.fields());
    match route.input {
        Input::Raw => message.set_field_by_name("body", Value::Bytes(body)),
        // Some libraries send an empty object with each POST.
        _ if matches!(body.trim_ascii(), b"" | b"{}") => {}
        Input::Json | Input::JsonOf(_) => {
            message = parse_json(route.fields(), json_text(&body)?.as_bytes(), "")?
        }
        Input::Query => {
            return Err(Failure::invalid("this route takes no body: put its parameters into the query"));
        }
    }
    bind_query(route, uri.query().unwrap_or_default(), &mut message)?;
    for (number, _, field) in route.variables() {
        let value = parse_text(&field, &decode(uri.path().split('/').nth(number).unwrap_or_default())?)?;
        if message.has_field(&field) && *message.get_field(&field) != value {
            return Err(Failure::invalid(format!("'{}' in the body differs from the path", field.name())));
        }
        message.set_field(&field, value);
    }
    let Input::JsonOf(wrapped) = route.input else { return Ok(message) };
    let mut request = DynamicMessage::new(route.request());
    request.set_field_by_name(wrapped, Value::Message(message));
    Ok(request)
}

/// Refuses a number above its limit.
pub(crate) fn at_most(field: &str, value: u32, max: u32) -> Result<u32, Failure> {
    if value > max {
        Err(Failure::invalid(format!("'{field}' is {value}, but must be at most {max}")))
    } else {
        Ok(value)
    }
}

pub(crate) fn wait_time(wait_ms: u32) -> Result<Duration, Failure> {
    Ok(Duration::from_millis(at_most("wait_ms", wait_ms, WAIT_MS_MAX)?.into()))
}

fn bind_query(route: &Route, query: &str, message: &mut DynamicMessage) -> Result<(), Failure> {
    let parameters = route.parameters();
    let mut seen = Vec::new();
    for (name, text) in query_pairs(query)? {
        let Some(field) = parameters.iter().find(|field| field.name() == name) else {
            let known = parameters.iter().map(FieldDescriptor::name).collect::<Vec<_>>().join(", ");
            let known = if known.is_empty() { "none" } else { &known };
            return Err(Failure::invalid(format!(
                "there is no query parameter '{name}': this route has {known}"
            )));
        };
        match message.get_field_mut(field) {
            Value::List(list) => {
                for element in text.split(',') {
                    list.push(parse_text(field, element)?);
                }
            }
            _ if seen.contains(&field) => {
                return Err(Failure::invalid(format!("the query has '{name}' twice")));
            }
            value => *value = parse_text(field, &text)?,
        }
        seen.push(field);
    }
    Ok(())
}

/// Returns a body without its byte order mark.
pub(crate) fn json_text(body: &[u8]) -> Result<Cow<'_, str>, Failure> {
    text_file::decode(body)
        .map_err(|error| Failure::invalid(format!("the body is no JSON: its line {} is not UTF-8", error.line)))
}

pub(crate) fn query_pairs(query: &str) -> Result<Vec<(String, String)>, Failure> {
    http_routes::query_pairs(query).map_err(|_| Failure::invalid(format!("'{query}' in the URL is not UTF-8")))
}

pub(crate) fn decode(encoded: &str) -> Result<String, Failure> {
    let decoded = percent_decode_str(encoded).decode_utf8();
    decoded.map(Into::into).map_err(|_| Failure::invalid(format!("'{encoded}' in the URL is not UTF-8")))
}

fn parse_text(field: &FieldDescriptor, text: &str) -> Result<Value, Failure> {
    let choices;
    let (value, expected) = match field.kind() {
        Kind::String => return Ok(Value::String(text.to_owned())),
        Kind::Bool => (text.to_ascii_lowercase().parse().ok().map(Value::Bool), "true or false"),
        Kind::Uint32 => (text.parse().ok().map(Value::U32), "a whole number from 0 to 4294967295"),
        Kind::Uint64 => (text.parse().ok().map(Value::U64), "a whole number from 0 on"),
        Kind::Int64 => (text.parse().ok().map(Value::I64), "a whole number"),
        Kind::Bytes => {
            // Takes the same forms of base64 as a body. A plus sign that was not escaped has become a space.
            let json = json!({ field.name(): text.replace(' ', "+") });
            let message = DynamicMessage::deserialize(field.parent_message().clone(), json).ok();
            (message.map(|message| message.get_field(field).into_owned()), "base64")
        }
        Kind::Enum(values) => {
            choices = values.values().map(|value| value.name().to_owned()).collect::<Vec<_>>().join(" or ");
            let value = values.get_value_by_name(text).or_else(|| values.get_value(text.parse().ok()?));
            (value.map(|value| Value::EnumNumber(value.number())), choices.as_str())
        }
        other => unreachable!("a test checks that no parameter is of the kind {other:?}"),
    };
    value.ok_or_else(|| Failure::invalid(format!("'{}' must be {expected}, not '{text}'", field.name())))
}

/// `within` is the path that leads to this part of the body, with a dot at its end.
pub(crate) fn parse_json(
    descriptor: MessageDescriptor,
    json: &[u8],
    within: &str,
) -> Result<DynamicMessage, Failure> {
    check_value_count(json)?;
    if within.is_empty() && json.trim_ascii_start().starts_with(b"\"") {
        return Err(Failure::invalid(
            "the body is a JSON string instead of an object: it was probably encoded twice",
        ));
    }
    let message = parse_with(descriptor.clone(), json, within)?;
    parse_with(DistinctNames { message: Some(&descriptor) }, json, within)?;
    Ok(message)
}

pub(crate) fn parse_with<'de, S: DeserializeSeed<'de>>(
    seed: S,
    json: &'de [u8],
    within: &str,
) -> Result<S::Value, Failure> {
    let mut reader = serde_json::Deserializer::from_slice(json);
    let mut place = serde_path_to_error::Track::new();
    let parsed = seed.deserialize(serde_path_to_error::Deserializer::new(&mut reader, &mut place));
    parsed.and_then(|value| reader.end().map(|()| value)).map_err(|error| match error.is_data() {
        true => Failure::invalid(format!("the body is wrong at '{within}{}': {error}", place.path())),
        false => Failure::invalid(format!("the body is not JSON: {error}")),
    })
}

/// Returns the number of values, unless there are too many.
pub(crate) fn check_value_count(json: &[u8]) -> Result<usize, Failure> {
    let count = count_values(json);
    if count > JSON_VALUES_MAX {
        let message =
            format!("the body has more than {JSON_VALUES_MAX} JSON values: split it into several requests");
        return Err(Failure::new(ErrorCode::MessageTooLarge, message));
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_in_a_url_has_a_form_as_text() {
        for route in routes::ROUTES {
            for field in route.variables().map(|(_, _, field)| field).chain(route.parameters()) {
                assert!(
                    ["1", "true"].iter().any(|text| parse_text(&field, text).is_ok()),
                    "{}",
                    field.full_name()
                );
            }
        }
    }
}
