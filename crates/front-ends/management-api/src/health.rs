//! Health checks. Each responds with 200, or with 503 and a reason.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use highwater_routing::Queue;
use highwater_types::NodeId;
use http::StatusCode;
use serde_json::{Value, json};

use crate::call::{Call, integer};
use crate::listing::matching;
use crate::nodes::{self, node_name};
use crate::queues;
use crate::reply::{Outcome, Reply};
use crate::totals::measure;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

pub(crate) async fn in_service(call: &Call) -> Outcome {
    if !(call.api.is_ready)() {
        return failed("the node is not ready: /readyz tells why", json!({}));
    }
    if call.session.cluster().is_drained(call.api.monitor.node()) {
        return failed("the node is in maintenance, or about to be removed", json!({}));
    }
    if let Err(error) = call.session.cluster().refresh().await {
        return failed(&error.message, json!({}));
    }
    call.hosts().await?;
    passed(json!({}))
}

pub(crate) async fn ready_for_clients(call: &Call) -> Outcome {
    in_service(call).await?;
    connection_limit(call).await
}

pub(crate) async fn connection_limit(call: &Call) -> Outcome {
    match (call.api.is_at_connection_limit)() {
        true => failed("the node has as many AMQP connections as limits.connections allows", json!({})),
        false => passed(json!({})),
    }
}

pub(crate) async fn node(call: &Call) -> Outcome {
    if call.variable("name").is_some() && nodes::find(call).await?.1.is_none() {
        return failed("the node does not answer", json!({}));
    }
    in_service(call).await
}

pub(crate) async fn local_alarms(call: &Call) -> Outcome {
    alarms(call, Some(call.api.monitor.node())).await
}

pub(crate) async fn alarms(call: &Call, only: Option<NodeId>) -> Outcome {
    let mut alarms = Vec::new();
    for (node, figures) in call.api.monitor.nodes().await {
        let Some(figures) = figures.filter(|_| only.is_none_or(|only| only == node)) else { continue };
        for (resource, is_short) in [("disk", figures.is_disk_full), ("memory", figures.is_memory_short)] {
            alarms.extend(is_short.then(|| json!({ "node": node_name(node), "resource": resource })));
        }
    }
    match alarms.is_empty() {
        true => passed(json!({})),
        false => failed("a node is short of disk space or memory", json!({ "alarms": alarms })),
    }
}

/// Scripts stop a node after this check, so it covers all partitions. It names only the client's queues.
pub(crate) async fn quorum(call: &Call) -> Outcome {
    if call.session.cluster().describe()?.nodes.len() == 1 {
        return passed(json!({ "reason": "single node cluster" }));
    }
    let check = call.api.monitor.stop_check().await?;
    if check.partitions.is_empty() && check.metadata.is_none() {
        return passed(json!({}));
    }
    let endangered: HashSet<_> = check.partitions.iter().map(|partition| partition.id).collect();
    let queues = queues::visible(call, &call.hosts().await?);
    let queues =
        queues.iter().filter(|queue| endangered.contains(&queue.partition())).map(|queue| identify(queue));
    let reason = "without this node, queues, topics or the metadata would lose their majority";
    failed(reason, json!({ "queues": queues.collect::<Value>() }))
}

/// Covers queues of all types, because each one has an elected leader here.
pub(crate) async fn leaders(call: &Call) -> Outcome {
    let all = queues::visible(call, &call.hosts().await?);
    let names: Vec<&str> = all.iter().map(|queue| &*queue.name).collect();
    let chosen = matching(&names, call.variable("pattern").unwrap_or_default()).await?;
    let chosen: Vec<_> = chosen.into_iter().map(|index| Arc::clone(&all[index])).collect();
    let mut measured = measure(call, chosen).await;
    // A leader that was elected during the count is not named, but has told the length.
    measured.retain(|(_, activity)| activity.leader.is_none() && activity.length.is_err());
    let queues: Vec<_> = measured.iter().map(|(queue, _)| identify(queue)).collect();
    match queues.is_empty() {
        true => passed(json!({})),
        false => failed("some queues have no elected leader", json!({ "queues": queues })),
    }
}

pub(crate) async fn port(call: &Call) -> Outcome {
    let port: u16 = call.name().parse().map_err(|_| Reply::bad_request("a port is a number up to 65535"))?;
    let ports: BTreeSet<_> = call.api.listeners.iter().map(|(_, address)| address.port()).collect();
    match ports.contains(&port) {
        true => passed(json!({ "port": port })),
        false => failed("No active listener", json!({ "missing": port, "ports": ports })),
    }
}

pub(crate) async fn protocol(call: &Call) -> Outcome {
    let protocols: BTreeSet<_> = call.api.listeners.iter().map(|(protocol, _)| *protocol).collect();
    let names = call.name().to_lowercase();
    let wanted = names.split(',').map(|name| match name {
        "amqp091" | "amqp0.9.1" | "amqp0-9-1" => "amqp",
        "amqps" => "amqp/ssl",
        "management" => "http",
        name => name,
    });
    let missing: Vec<_> = wanted.filter(|name| !protocols.contains(name)).collect();
    match missing.is_empty() {
        true => passed(json!({ "protocols": protocols })),
        false => failed("No active listener", json!({ "missing": missing, "protocols": protocols })),
    }
}

pub(crate) async fn certificate(call: &Call) -> Outcome {
    let within: u16 = integer(&call.body()?, "within")?;
    let days = match call.variable("unit") {
        Some("days") => 1,
        Some("weeks") => 7,
        Some("months") => 30,
        Some("years") => 365,
        _ => return Err(Reply::bad_request("the unit must be days, weeks, months or years")),
    };
    match (call.api.certificate_expiry)().map(|expiry| (expiry.0 - call.api.clock.now().0) / DAY_MS) {
        Some(left) if left < i64::from(within) * days => {
            failed(&format!("the node's certificate expires in {left} days"), json!({}))
        }
        _ => passed(json!({})),
    }
}

fn identify(queue: &Queue) -> Value {
    json!({
        "name": *queue.name,
        "virtual_host": queue.host.as_str(),
        "readable_name": format!("queue '{}' in vhost '{}'", queue.name, queue.host),
        "type": queue.properties.options.queue_type.as_str(),
    })
}

fn passed(mut details: Value) -> Outcome {
    details["status"] = "ok".into();
    Ok(Reply::json(&details))
}

fn failed(reason: &str, mut details: Value) -> Outcome {
    details["status"] = "failed".into();
    details["reason"] = reason.into();
    Err(Reply { status: StatusCode::SERVICE_UNAVAILABLE, ..Reply::json(&details) })
}
