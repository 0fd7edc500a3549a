//! Checks the writers' tokens that `tests/released/write-data` stores since version 0.4.0.

use std::path::Path;

use serde_json::json;

use crate::released::http_call::{assert_includes, post, recorded};
use crate::support::node::Node;

const RECORDS: &str = "/v1/topics/tokens/records";

/// Checks that each writer can repeat its last request without a duplicate, and go on with its next token.
pub(super) fn assert_writers_hold(node: &Node, expected: &Path) {
    for label in ["early", "late"] {
        let released = recorded(&expected.join(format!("writer-{label}.json")));
        let repeated = post(node, RECORDS, &released["request"]);
        assert_includes(&repeated["records"], &released["response"]["records"], label);
        post(node, RECORDS, &json!({"token": released["response"]["token"], "records": [{"value": "new"}]}));
    }
    let values = node.stdout(&["consume", "tokens", "--from", "earliest", "--until-end"]);
    assert_eq!(values, "early\nlate\nnew\nnew\n");
}
