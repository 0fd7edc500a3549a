//! What tools ask first: the version, the features, the client's own name, and the sums of the cluster.

use highwater_access::{GUEST, Role};
use highwater_definitions::{Kind, Object};
use serde_json::{Value, json};

use crate::call::{Call, text};
use crate::nodes::node_name;
use crate::reply::{Outcome, Reply};
use crate::totals::{Totals, UNKNOWN, measure};
use crate::{connections, exchanges, listing, queues};

/// The version whose API this is. Tools choose their requests by it.
pub(crate) const RABBITMQ_VERSION: &str = "4.2.0";

const EXCHANGE_TYPES: [&str; 6] =
    ["direct", "fanout", "headers", "topic", "x-consistent-hash", "x-delayed-message"];

/// Those of RabbitMQ's flags whose features a client can use here.
const FEATURE_FLAGS: [(&str, &str); 6] = [
    ("detailed_queues_endpoint", "The path /api/queues/detailed"),
    ("implicit_default_bindings", "The default exchange reaches each queue"),
    ("quorum_queue", "Queues of the type quorum"),
    ("stream_queue", "Queues of the type stream"),
    ("user_limits", "Limits for the connections and channels of a user"),
    ("virtual_host_metadata", "Descriptions and tags of virtual hosts"),
];

pub(crate) async fn overview(call: &Call) -> Outcome {
    // NServiceBus reads the version here at each start, which must not depend on the queues of other programs.
    let (query, must_respond) = (&call.query, !call.query.has_columns());
    let hosts = call.hosts().await?;
    let (mut json, queues) = (about(call), queues::visible(call, &hosts));
    json["object_totals"] =
        json!({ "queues": queues.len(), "exchanges": exchanges::visible(call, &hosts).len() });
    let [lengths, rates, consumers] = ["queue_totals", "message_stats", "object_totals.consumers"]
        .map(|field| query.needs_statistics(&[field]));
    let figure =
        |count: Outcome<Value>| if must_respond { Ok(count.unwrap_or_else(|_| UNKNOWN.into())) } else { count };
    if lengths || rates || consumers {
        let totals = Totals::of(&measure(call, queues).await);
        if lengths {
            json["queue_totals"] = totals.lengths(call, must_respond)?;
        }
        if rates {
            json["message_stats"] = totals.message_stats(must_respond)?;
        }
        if consumers {
            json["object_totals"]["consumers"] = figure(totals.length.map(|length| length.consumers.into()))?;
        }
    }
    if query.needs_statistics(&["object_totals.connections", "object_totals.channels"]) {
        let open = connections::selected(call, Role::Monitoring).await;
        let counts = open.map(|open| (open.len(), connections::channels_of(&open).count()));
        json["object_totals"]["connections"] =
            figure(counts.clone().map(|(connections, _)| connections.into()))?;
        json["object_totals"]["channels"] = figure(counts.map(|(_, channels)| channels.into()))?;
    }
    call.show(json)
}

fn about(call: &Call) -> Value {
    let node = node_name(call.api.monitor.node());
    let (mut listeners, mut contexts) = (Vec::new(), Vec::new());
    for (protocol, address) in
        call.api.listeners.iter().filter(|_| call.session.rights().has_role(Role::Monitoring))
    {
        let (ip, port) = (address.ip().to_string(), address.port());
        listeners.push(json!({ "node": node, "protocol": protocol, "ip_address": ip, "port": port }));
        if protocol.starts_with("http") {
            contexts.push(
                json!({ "node": node, "description": "Highwater", "path": "/", "port": port.to_string() }),
            );
        }
    }
    json!({
        "product_name": "Highwater",
        "product_version": env!("CARGO_PKG_VERSION"),
        "rabbitmq_version": RABBITMQ_VERSION,
        "management_version": RABBITMQ_VERSION,
        "erlang_version": "",
        "erlang_full_version": "",
        "cluster_name": name_of_cluster(call),
        "node": node,
        "rates_mode": "basic",
        "disable_stats": call.query.is_set("disable_stats"),
        "enable_queue_totals": call.query.is_set("enable_queue_totals"),
        "default_queue_type": "classic",
        "is_op_policy_updating_enabled": true,
        "exchange_types": EXCHANGE_TYPES.map(|name| json!({ "name": name, "description": "", "enabled": true })),
        "listeners": listeners,
        "contexts": contexts,
    })
}

pub(crate) async fn version(_: &Call) -> Outcome {
    Ok(Reply::json(&RABBITMQ_VERSION.into()))
}

pub(crate) async fn whoami(call: &Call) -> Outcome {
    let rights = call.session.rights();
    let tags = match rights.account() {
        Some(account) => json!(account.tags),
        None if rights.has_role(Role::Administrator) => json!(["administrator"]),
        None if rights.has_role(Role::Monitoring) => json!(["monitoring"]),
        None => json!(["management"]),
    };
    call.show(json!({ "name": rights.login_name().unwrap_or(GUEST), "tags": tags }))
}

pub(crate) async fn cluster_name(call: &Call) -> Outcome {
    call.session.cluster().refresh().await?;
    call.show(json!({ "name": name_of_cluster(call) }))
}

pub(crate) async fn set_cluster_name(call: &Call) -> Outcome {
    let body = call.body()?;
    let parameter = json!({ "name": "cluster_name", "value": text(&body, "name")? });
    call.management.put(Object::read(Kind::GlobalParameter, &parameter)?).await?;
    Ok(Reply::done())
}

fn name_of_cluster(call: &Call) -> String {
    call.management
        .cluster_name()
        .unwrap_or_else(|| format!("highwater@{}", call.session.cluster().identity().0))
}

pub(crate) async fn feature_flags(call: &Call) -> Outcome {
    let flags = FEATURE_FLAGS.map(|(name, description)| {
        json!({
            "name": name,
            "desc": description,
            "doc_url": "",
            "state": "enabled",
            "stability": "required",
            "provided_by": "highwater",
        })
    });
    listing::respond(&call.query, flags.into()).await
}

pub(crate) async fn enable_feature_flag(call: &Call) -> Outcome {
    match FEATURE_FLAGS.iter().any(|(name, _)| *name == call.name()) {
        true => Ok(Reply::done()),
        false => Err(Reply::bad_request("there is no such feature flag: /api/feature-flags lists them")),
    }
}

/// Scripts call this after a restart. The cluster is already returning each queue to its preferred leader by then.
pub(crate) async fn rebalance(_: &Call) -> Outcome {
    Ok(Reply::done())
}
