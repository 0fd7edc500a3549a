//! Fuzz target for RabbitMQ's definitions files.

use highwater_access::Authority;
use highwater_definitions::{DefinitionsFile, ImportOptions, Object, Plan};

const SEEDS: [&str; 2] = [
    r#"{"users": [{"name": "admin", "password_hash": "AAAAAAAAAAAAAAAAAAAAAAAAAAA=", "tags": "a,b", "limits": []}],
    "vhosts": [{"name": "v", "metadata": {"default_queue_type": "quorum"}, "limits": {"max-queues": 1}}],
    "permissions": [{"user": "admin", "vhost": "v", "configure": "", "write": "^a", "read": "b"}],
    "topic_permissions": [{"user": "admin", "vhost": "v", "exchange": "x", "write": "{username}", "read": ""}],
    "global_parameters": [{"name": "g", "value": [1.5, null]}]}"#,
    r#"{"queues": [{"vhost": "/", "name": "q", "arguments": {"x-max-length": 5, "own": [{"a": true}]}}],
    "exchanges": [{"vhost": "/", "name": "x", "type": "x-consistent-hash", "durable": "false"}],
    "bindings": [{"vhost": "/", "source": "x", "destination": "q", "destination_type": "queue", "routing_key": "2"}],
    "parameters": [{"vhost": "/", "component": "operator_policy", "name": "o",
    "value": {"pattern": "q", "definition": {"expires": 9}}}]}"#,
];

/// Reads a file and plans its import. Each object that was accepted must be accepted again as it is written.
pub fn definitions_file(input: &[u8]) {
    is_importable(input);
}

/// Returns files that together have most kinds of objects, and one in UTF-16.
pub fn seeds() -> Vec<Vec<u8>> {
    let wide = format!("\u{feff}{}", SEEDS[1]).encode_utf16().flat_map(u16::to_le_bytes).collect();
    SEEDS.into_iter().map(Vec::from).chain([wide]).inspect(|seed| assert!(is_importable(seed))).collect()
}

fn is_importable(input: &[u8]) -> bool {
    let file = DefinitionsFile::read(input, &ImportOptions::default());
    for object in &file.objects {
        let json = object.to_json();
        assert_eq!(Object::read(object.key().kind, &json).map(|again| again.to_json()), Ok(json));
    }
    let mut plan = Plan::new(Default::default(), Default::default(), Authority::Cluster);
    file.plan(&mut plan).1.problems.is_empty()
}
