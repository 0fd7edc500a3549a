//! Checks the ordered queues that `tests/released/write-data` stores since version 0.4.0. In each of them, a worker has
//! the message `held`, and the message `behind` has the same key.

use std::path::Path;

use highwater_harness::wait_for_some;
use serde_json::Value;

use crate::released::http_call::{post, recorded};
use crate::support::node::Node;

/// Checks that the worker still has its key, and that its old receipt frees the key.
pub(super) fn assert_lease_holds(node: &Node, expected: &Path, queue: &str) {
    assert_key_is_held(node, queue);
    finish(node, queue, &recorded(&expected.join(format!("{queue}.json"))));
    finish(node, queue, &take(node, queue, "behind"));
}

/// Checks that the held message is delivered again, and that the next one waits for it.
pub(super) fn assert_key_returns(node: &Node, queue: &str) {
    let held = take(node, queue, "held");
    assert_key_is_held(node, queue);
    finish(node, queue, &held);
    finish(node, queue, &take(node, queue, "behind"));
}

/// Checks that a new message with another key overtakes both old messages.
pub(super) fn assert_key_is_held(node: &Node, queue: &str) {
    node.stdout(&["queue", "put", queue, "free", "--key", "other"]);
    finish(node, queue, &take(node, queue, "free"));
}

fn take(node: &Node, queue: &str, body: &str) -> Value {
    let path = format!("/v1/queues/{queue}/take?wait_ms=1000&hold_ms=3600000");
    let message =
        wait_for_some("a message arrives", || post(node, &path, &Value::Null).get("message").cloned());
    assert_eq!(message["body"], body, "{queue}");
    message
}

fn finish(node: &Node, queue: &str, message: &Value) {
    let receipt = message["receipt"].as_str().expect("a receipt");
    post(node, &format!("/v1/queues/{queue}/held/{receipt}/ack"), &Value::Null);
}
