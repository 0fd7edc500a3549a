//! Checks what `tests/released/write_schemas.py` stores since version 0.4.0: the schema registry, and a validating
//! topic for each format.

use std::path::Path;

use crate::released::http_call::{assert_responses_hold, post, recorded};
use crate::support::node::{Node, stderr};

/// Checks the schemas and their records. Then adds a version and a record in each format.
pub(super) fn assert_schemas_hold(node: &Node, expected: &Path) {
    let released = recorded(&expected.join("schemas.json"));
    assert_responses_hold(node, &released["responses"]);
    let last_id = released["last_id"].as_u64().expect("an id");
    for (topic, saved) in released["topics"].as_object().expect("topics") {
        let subject = format!("{topic}-value");
        let versions = format!("/subjects/{subject}/versions");
        let known = post(node, &versions, &saved["first"]);
        assert_eq!(known["id"], saved["first_id"], "{topic}: a serializer gets the id that it had");
        let id = post(node, &versions, &saved["next"])["id"].as_u64().expect("an id");
        assert!(id > last_id, "{topic}: the id {id} has a second meaning");

        let refused = node.feed(&["produce", topic], b"plain text\n");
        assert!(!refused.status.success() && stderr(&refused).contains("schema"), "{topic}: {refused:?}");
        let record = br#"{"price": {"cents": 1}, "new": "upgraded"}"#;
        let produced = node.feed(&["produce", topic, "--schema", &subject], record);
        assert!(produced.status.success(), "{topic}: {}", stderr(&produced));

        let decoded = node.stdout(&["consume", topic, "--from", "earliest", "--until-end", "--decode"]);
        let added = decoded.strip_prefix(saved["decoded"].as_str().expect("records")).unwrap_or_default();
        assert!(added.lines().count() == 1 && added.contains(r#""new":"upgraded""#), "{topic}: {decoded}");
    }
}
