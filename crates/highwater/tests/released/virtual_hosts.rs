//! Checks what `tests/released/write_virtual_hosts.py` stores since version 0.4.0: two hosts with an account, policies,
//! limits, queues of the same name, a stream and a hash exchange.

use std::path::Path;

use serde_json::Value;

use crate::released::http_call::{assert_responses_hold, publish, recorded};
use crate::support::node::{Node, stderr};

/// Checks the definitions and the messages, and sends new messages along the old bindings.
pub(super) fn assert_virtual_hosts_hold(node: &Node, expected: &Path) {
    let released = recorded(&expected.join("virtual-hosts.json"));
    assert_responses_hold(node, &released["responses"]);
    assert_policies_and_limits_apply(node);

    let labels = texts(&released["waiting"]);
    let waiting = |host: &str| labels.iter().map(|label| format!("{label} {host}\n")).collect::<String>();
    for host in ["shop", "office"] {
        let take = |count: usize| {
            node.stdout(&["queue", "take", "emails", "--vhost", host, "--count", &count.to_string()])
        };
        // After a start, a later message can overtake those that an earlier consumer may still claim.
        assert_eq!(sorted(&take(labels.len())), sorted(&waiting(host)));
        publish(node, host, "amq.topic", "mail.sent", &format!("new {host}"));
        assert_eq!(take(1), format!("new {host}\n"));
    }
    assert_eq!(stored(node, "events"), format!("finished shop\n{}new shop\n", waiting("shop")));

    // A key that moved to another queue could overtake its earlier messages.
    for (queue, keys) in released["shards"].as_object().expect("keys by queue") {
        let keys = texts(keys);
        for key in &keys {
            publish(node, "shop", "spread", key, key);
        }
        assert_eq!(stored(node, queue).lines().collect::<Vec<_>>(), keys.repeat(2), "{queue}");
    }
}

fn assert_policies_and_limits_apply(node: &Node) {
    let emails = node.stdout(&["queue", "describe", "emails", "--vhost", "shop", "--output", "json"]);
    let emails: Value = serde_json::from_str(&emails).expect("JSON");
    assert!(emails["delivery_limit"] == 4 && emails["max_messages"] == 500, "{emails}");
    let refused = node.run(&["queue", "create", "second", "--vhost", "office"]);
    assert!(!refused.status.success() && stderr(&refused).contains("limit"), "{refused:?}");
}

/// Reads the topic of a queue in the host `shop`.
fn stored(node: &Node, queue: &str) -> String {
    node.stdout(&["consume", &format!("_queue.-vshop.{queue}"), "--from", "earliest", "--until-end"])
}

fn texts(list: &Value) -> Vec<&str> {
    list.as_array().expect("a list").iter().map(|text| text.as_str().expect("a text")).collect()
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}
