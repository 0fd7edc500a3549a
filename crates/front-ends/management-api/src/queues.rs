//! Lists, describes, purges and deletes queues.

use std::sync::Arc;

use highwater_definitions::{arguments_json, queue_json};
use highwater_gateway::to;
use highwater_routing::{Queue, QueueType, VirtualHost};
use serde_json::{Value, json};

use crate::call::{Call, extend};
use crate::connections::consumers_of;
use crate::listing::Listing;
use crate::nodes::node_name;
use crate::reply::{Outcome, Reply};
use crate::totals::{Measured, Totals, measure};

/// Prefixes of the fields for which the other nodes have to be asked.
const MEASURED: [&str; 8] = ["message", "consumers", "head_", "state", "node", "leader", "members", "online"];

/// Returns the queues that the client sees.
pub(crate) fn visible(call: &Call, hosts: &[Arc<VirtualHost>]) -> Vec<Arc<Queue>> {
    let mut queues = Vec::new();
    for host in hosts {
        let session = call.queues_in(host);
        queues.extend(host.routing.queues().filter(|queue| session.lists_queue(&queue.name)).cloned());
    }
    queues
}

pub(crate) async fn list(call: &Call) -> Outcome {
    let all = visible(call, &call.hosts().await?);
    let names = all.iter().map(|queue| &*queue.name).collect();
    let listing = Listing::choose(&call.query, names).await?;
    let chosen: Vec<_> = listing.chosen.iter().map(|&index| Arc::clone(&all[index])).collect();
    if !call.query.needs(&MEASURED) {
        return listing.print(chosen.len(), &|index| Ok(settings(&chosen[index]))).await;
    }
    let measured = measure(call, chosen).await;
    listing.print(measured.len(), &|index| describe(call, &measured[index])).await
}

pub(crate) async fn get(call: &Call) -> Outcome {
    let host = call.host().await?;
    let session = call.queues_in(&host);
    if !session.lists_queue(call.name()) {
        session.check_queue(to::DescribeTopic, call.name())?;
    }
    let queue = host.routing.queue(call.name()).ok_or_else(Reply::not_found)?;
    let mut json = match call.query.needs(&MEASURED) {
        true => {
            describe(call, measure(call, vec![Arc::clone(queue)]).await.first().ok_or_else(Reply::not_found)?)?
        }
        false => settings(queue),
    };
    if call.query.needs_statistics(&["consumer_details"]) {
        let consumers =
            if json["consumers"] == 0 { Vec::new() } else { consumers_of(call, Some(&queue.name)).await? };
        json["consumer_details"] = consumers.into();
    }
    call.show(json)
}

pub(crate) async fn delete(call: &Call) -> Outcome {
    let session = call.open_host().await?;
    let queue = session.find(to::DeleteTopic, call.name()).await?;
    session.delete_unless(&queue, call.query.is_set("if-unused"), call.query.is_set("if-empty")).await?;
    Ok(Reply::done())
}

pub(crate) async fn purge(call: &Call) -> Outcome {
    call.open_host().await?.purge(call.name()).await?;
    Ok(Reply::done())
}

fn settings(queue: &Queue) -> Value {
    let (mut json, options) = (queue_json(queue), &queue.properties.options);
    json["type"] = options.queue_type.as_str().into();
    json["exclusive"] = queue.properties.exclusive_to.is_some().into();
    json["policy"] = queue.policy().map(|policy| &*policy.name).into();
    json["operator_policy"] = queue.operator_policy().map(|policy| &*policy.name).into();
    json["effective_policy_definition"] = arguments_json(&queue.effective_policy_definition());
    if options.queue_type == QueueType::Quorum {
        json["delivery_limit"] = options.delivery_limit.map_or(json!("unlimited"), Value::from);
    }
    json
}

fn describe(call: &Call, measured: &Measured) -> Outcome<Value> {
    let ((queue, activity), query) = (measured, &call.query);
    let (mut json, totals) = (settings(queue), Totals::of(std::slice::from_ref(measured)));
    json["state"] = if totals.length.is_ok() { "running" } else { "down" }.into();
    json["node"] = activity.leader.or(activity.replicas.first().copied()).map(node_name).into();
    json["leader"] = activity.leader.map(node_name).into();
    json["members"] = activity.replicas.iter().copied().map(node_name).collect();
    json["online"] = activity.online.iter().copied().map(node_name).collect();
    let has_counts = !query.is_set("disable_stats") || query.is_set("enable_queue_totals");
    if has_counts && query.needs(&["messages", "consumers", "head_"]) {
        extend(&mut json, totals.lengths(call, false)?);
        json["consumers"] = totals.length.clone()?.consumers.into();
        json["head_message_timestamp"] = activity.oldest.map(|oldest| oldest.0 / 1000).into();
    }
    if query.needs_statistics(&["message_stats"]) {
        json["message_stats"] = totals.message_stats(false)?;
    }
    Ok(json)
}
