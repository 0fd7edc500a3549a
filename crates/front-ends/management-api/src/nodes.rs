//! The nodes of the cluster, and what they use of their machines.

use highwater_monitor::NodeFigures;
use highwater_types::NodeId;
use serde_json::{Value, json};

use crate::call::Call;
use crate::listing;
use crate::overview::RABBITMQ_VERSION;
use crate::reply::{Outcome, Reply};

/// The plugins of RabbitMQ whose features are built in.
const PLUGINS: [&str; 3] =
    ["rabbitmq_consistent_hash_exchange", "rabbitmq_delayed_message_exchange", "rabbitmq_management"];

/// Tools split a node's name at the `@`.
pub(crate) fn node_name(node: NodeId) -> String {
    format!("highwater@node-{}", node.0)
}

pub(crate) async fn describe(call: &Call) -> Outcome {
    if call.variable("name").is_some() {
        return call.show(node_json(call, find(call).await?));
    }
    let nodes = call.api.monitor.nodes().await.into_iter().map(|node| node_json(call, node)).collect();
    listing::respond(&call.query, nodes).await
}

/// Has only the total, because RabbitMQ's parts are those of Erlang. For a node that does not answer, RabbitMQ has a
/// string. Telegraf cannot decode that, and would not report that the node is down.
pub(crate) async fn memory(call: &Call, is_relative: bool) -> Outcome {
    let memory = find(call).await?.1.map(|NodeFigures { memory_bytes: bytes, .. }| match is_relative {
        true => json!({ "total": 100 }),
        false => json!({ "strategy": "rss", "total": { "rss": bytes, "allocated": bytes, "erlang": bytes } }),
    });
    call.show(json!({ "memory": memory }))
}

pub(crate) async fn find(call: &Call) -> Outcome<(NodeId, Option<NodeFigures>)> {
    let mut nodes = call.api.monitor.nodes().await.into_iter();
    nodes.find(|(node, _)| node_name(*node) == call.name()).ok_or_else(Reply::not_found)
}

fn node_json(call: &Call, (node, figures): (NodeId, Option<NodeFigures>)) -> Value {
    let Some(figures) = figures else {
        return json!({ "name": node_name(node), "type": "disc", "running": false });
    };
    json!({
        "name": node_name(node),
        "type": "disc",
        "running": true,
        "being_drained": call.session.cluster().is_drained(node),
        "uptime": figures.uptime_ms,
        "os_pid": figures.process_id.to_string(),
        "processors": figures.processors,
        "mem_used": figures.memory_bytes,
        "mem_limit": figures.memory_bytes_max,
        "mem_alarm": figures.is_memory_short,
        "disk_free": figures.disk_free_bytes,
        "disk_free_limit": figures.disk_reserve_bytes,
        "disk_free_alarm": figures.is_disk_full,
        "fd_used": figures.files,
        "fd_total": figures.files_max,
        "sockets_used": figures.connections,
        "sockets_total": figures.files_max,
        "rabbitmq_version": RABBITMQ_VERSION,
        "rates_mode": "basic",
        "enabled_plugins": PLUGINS,
        // Nodes that have diverged from this one, which Raft rules out.
        "partitions": [],
        // rabbitmqadmin requires these numbers of Erlang processes, and Nagios divides by the total.
        "proc_used": 0,
        "proc_total": 1,
        "run_queue": 0,
    })
}
