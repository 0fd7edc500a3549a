//! Shows the parts of a message that only RabbitMQ's clients receive, for a person who looks at a queue. These are the
//! properties and headers that [`content`](crate::api_messages::content) leaves out.

use highwater_amqp_wire::{Properties, ShortString, Table, Value};
use highwater_proto::v1;

pub(crate) fn amqp_headers(properties: &Properties) -> Vec<v1::Header> {
    let text = |short: &Option<ShortString>| Some(String::from_utf8_lossy(&short.as_ref()?.0).into_owned());
    let named = [
        ("delivery-mode", properties.delivery_mode.map(|mode| mode.to_string())),
        ("priority", properties.priority.map(|priority| priority.to_string())),
        ("expiration", text(&properties.expiration)),
        ("timestamp", properties.timestamp.map(|seconds| seconds.to_string())),
        ("user-id", text(&properties.user_id)),
        ("cluster-id", text(&properties.cluster_id)),
    ];
    let named = named.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
    let fields = properties.headers.iter().flat_map(Table::fields);
    let nested = fields
        .filter(|(_, value)| matches!(value, Value::Table(_) | Value::Array(_) | Value::Decimal { .. }))
        .map(|(name, value)| (String::from_utf8_lossy(name).into_owned(), json(value)));
    named.chain(nested).map(|(key, value)| v1::Header { key, value: Some(value.into()) }).collect()
}

/// Shows a table to a person, as a JSON object. Unlike a definitions file, the result cannot be read back exactly.
pub fn table_as_json(table: &Table) -> String {
    json(Value::Table(table.fields()))
}

/// Keeps the order of a table, and names that repeat. Its decoder has limited the depth.
fn json(value: Value<'_>) -> String {
    match value {
        Value::Table(fields) => {
            let members: Vec<_> =
                fields.map(|(name, value)| format!("{}:{}", quoted(name), json(value))).collect();
            format!("{{{}}}", members.join(","))
        }
        Value::Array(items) => format!("[{}]", items.map(json).collect::<Vec<_>>().join(",")),
        Value::LongString(bytes) | Value::ByteString(bytes) => quoted(bytes),
        Value::Decimal { scale, digits } => decimal(digits, scale.into()),
        Value::Bool(value) => value.to_string(),
        Value::F32(number) => serde_json::Value::from(number).to_string(),
        Value::F64(number) => serde_json::Value::from(number).to_string(),
        Value::Timestamp(seconds) => seconds.to_string(),
        other => serde_json::Value::from(other.as_integer()).to_string(),
    }
}

/// Bytes that are not UTF-8 appear as `\xNN`.
fn quoted(bytes: &[u8]) -> String {
    let text = str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), str::to_owned);
    serde_json::Value::from(text).to_string()
}

fn decimal(digits: i32, scale: usize) -> String {
    let mut text = format!("{:0>width$}", digits.unsigned_abs(), width = scale + 1);
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    if digits < 0 { format!("-{text}") } else { text }
}

#[cfg(test)]
mod tests {
    use highwater_amqp_wire::Array;

    use super::*;

    #[test]
    fn tables_lists_and_decimals_become_json_and_plain_headers_are_left_to_the_consumers_view() {
        let list: Array = [Value::I8(-1), Value::Void, Value::LongString(b"\"\xff")].into_iter().collect();
        let inner: Table =
            [("list", Value::Array(list.items())), ("on", Value::Bool(true))].into_iter().collect();
        let price = Value::Decimal { scale: 2, digits: -5 };
        let headers = [("plain", Value::I32(1)), ("table", Value::Table(inner.fields())), ("price", price)];
        let properties = Properties {
            headers: Some(headers.into_iter().collect()),
            priority: Some(3),
            ..Properties::default()
        };
        let shown = amqp_headers(&properties).into_iter().map(|header| {
            format!("{} {}", header.key, String::from_utf8_lossy(&header.value.unwrap_or_default()))
        });
        let table = r#"table {"list":[-1,null,"\\\"\\xff"],"on":true}"#;
        assert_eq!(shown.collect::<Vec<_>>(), ["priority 3", table, "price -0.05"]);
    }
}
