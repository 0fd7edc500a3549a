//! Verifies that released metrics keep their names, types and labels, because dashboards and alerts depend on
//! them.

use std::collections::BTreeSet;

use highwater_harness::{HttpRequest, wait_for};
use serde_json::json;

use crate::released::classic_groups;
use crate::released::http_call::{post, publish};
use crate::support::node::{Node, started, stderr};
use crate::support::released::assert_released_facts_hold;

#[test]
fn released_metrics_keep_their_names_types_and_labels() {
    let (_folder, node) = started();
    node.stdout(&["topic", "create", "orders"]);
    let produced = node.feed(&["produce", "orders"], b"a\n");
    assert!(produced.status.success(), "{}", stderr(&produced));
    node.stdout(&["consume", "orders", "--group", "billing", "--from", "earliest", "--count", "1"]);
    node.stdout(&["queue", "create", "emails"]);
    node.stdout(&["queue", "put", "emails", "a", "b"]);
    node.stdout(&["queue", "take", "emails", "--count", "1"]);
    wait_for("the node measures the queue", || {
        page(&node.http).contains("highwater_queue_oldest_message_seconds{")
    });
    use_a_virtual_host(&node);
    wait_for("the node serves Kafka's clients", || classic_groups::join(&node.kafka));
    // A failed call makes the error metrics appear.
    assert!(!node.run(&["consume", "nowhere"]).status.success());

    let mut facts = BTreeSet::new();
    for line in page(&node.http).lines() {
        if let Some(family) = line.strip_prefix("# TYPE ") {
            facts.insert(family.to_owned());
        } else if let Some((name, rest)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
            let labels = rest.split_once('}').expect("labels end").0;
            let names = labels.split("\",").filter_map(|label| label.split_once("=\""));
            facts.extend(names.map(|(label, _)| format!("{name} has {label}")));
        }
    }
    assert_released_facts_hold("metrics.txt", &facts);
}

/// Makes the labels of streams and exchanges appear, and the label `vhost`, which the host `/` does not have.
fn use_a_virtual_host(node: &Node) {
    node.stdout(&["rabbitmq", "vhost", "create", "shop"]);
    node.stdout(&["queue", "create", "emails", "--vhost", "shop"]);
    let stream = json!({
        "name": "events", "durable": true, "auto_delete": false, "arguments": {"x-queue-type": "stream"},
    });
    post(node, "/api/definitions/shop", &json!({"queues": [stream]}));
    publish(node, "shop", "amq.default", "emails", "a");
    node.stdout(&["queue", "take", "emails", "--vhost", "shop", "--count", "1"]);
    for name in ["highwater_queue_oldest_message_seconds{", "highwater_stream_messages{"] {
        wait_for("the node measures the host's queue and stream", || {
            page(&node.http).lines().any(|line| line.starts_with(name) && line.contains("vhost="))
        });
    }
}

pub(super) fn page(address: &str) -> String {
    let response = HttpRequest::get("/metrics").send_blocking(address.parse().expect("an address"));
    let response = response.expect("the node responds");
    assert_eq!(response.status, 200, "{}", response.body);
    response.body
}
