//! Sends JSON to a node's HTTP port, and compares responses with those that a released version has given.

use std::path::Path;

use highwater_harness::HttpRequest;
use serde_json::Value;

use crate::support::node::Node;

/// Sends a request that must succeed. Returns null for a response without a body.
pub(super) fn post(node: &Node, path: &str, body: &Value) -> Value {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    send(node, path, HttpRequest::post(path, &body).header("content-type", "application/json"))
}

/// Publishes a message, which must reach a queue.
pub(super) fn publish(node: &Node, host: &str, exchange: &str, key: &str, body: &str) {
    let message = serde_json::json!({
        "routing_key": key, "payload": body, "payload_encoding": "string", "properties": {},
    });
    let response = post(node, &format!("/api/exchanges/{host}/{exchange}/publish"), &message);
    assert_eq!(response["routed"], true, "{exchange} in {host}");
}

/// Reads a JSON file of an archive.
pub(super) fn recorded(file: &Path) -> Value {
    let bytes = std::fs::read(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    serde_json::from_slice(&bytes).expect("JSON")
}

/// Repeats `GET` requests. `responses` has the released version's response for each path.
pub(super) fn assert_responses_hold(node: &Node, responses: &Value) {
    for (path, released) in responses.as_object().expect("responses by path") {
        assert_includes(&send(node, path, HttpRequest::get(path)), released, path);
    }
}

/// Asserts that two values are equal, except for fields that the released version did not have.
pub(super) fn assert_includes(now: &Value, released: &Value, place: &str) {
    match (now, released) {
        (Value::Object(_), Value::Object(fields)) => {
            for (name, field) in fields {
                assert_includes(&now[name], field, &format!("{place}.{name}"));
            }
        }
        (Value::Array(now), Value::Array(released)) if now.len() == released.len() => {
            for (index, (now, released)) in now.iter().zip(released).enumerate() {
                assert_includes(now, released, &format!("{place}[{index}]"));
            }
        }
        _ => assert_eq!(now, released, "{place}"),
    }
}

fn send(node: &Node, path: &str, request: HttpRequest) -> Value {
    let response = request.send_blocking(node.http.parse().expect("an address")).expect("the node responds");
    assert!(response.status < 300, "{path}: {response:?}");
    if response.body.is_empty() { Value::Null } else { serde_json::from_str(&response.body).expect("JSON") }
}
