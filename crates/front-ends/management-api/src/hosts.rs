//! Virtual hosts, with the sums of their queues.

use std::sync::Arc;

use highwater_definitions::{Kind, Object};
use highwater_gateway::access::Rights;
use highwater_management::ManagementSession;
use highwater_routing::VirtualHost;
use serde_json::{Value, json};

use crate::call::{Call, extend};
use crate::listing::Listing;
use crate::nodes::node_name;
use crate::queues;
use crate::reply::{Outcome, Reply};
use crate::totals::{self, Measured, Totals};

pub(crate) async fn list(call: &Call) -> Outcome {
    let all = call.hosts().await?;
    let names = all.iter().map(|host| host.name.as_str()).collect();
    let listing = Listing::choose(&call.query, names).await?;
    let chosen: Vec<_> = listing.chosen.iter().map(|&index| Arc::clone(&all[index])).collect();
    let queues = measure(call, &chosen).await;
    listing.print(chosen.len(), &|index| describe(call, &chosen[index], &queues, false)).await
}

/// rascal checks at each start that its host exists, which must not depend on all of the host's queues.
pub(crate) async fn get(call: &Call) -> Outcome {
    let host = [call.host().await?];
    call.show(describe(call, &host[0], &measure(call, &host).await, !call.query.has_columns())?)
}

pub(crate) async fn put(call: &Call) -> Outcome {
    let mut body = call.body()?;
    if body["tracing"] == true || body["tracing"] == "true" {
        return Err(Reply::bad_request(
            "tracing is not supported: bind a further queue to see the messages of an exchange",
        ));
    }
    body["name"] = call.variable("vhost").into();
    // A retry would find that the host exists, and give no permissions.
    let store = store(call.management.clone(), call.session.rights().clone(), body);
    call.api.engine.detached().run_to_end(call.request.body().len(), Box::pin(store)).await
}

/// As in RabbitMQ, the creator of a host gets all permissions there.
async fn store(management: ManagementSession, rights: Rights, host: Value) -> Outcome {
    let is_new = management.put(Object::read(Kind::Host, &host)?).await?;
    if is_new && rights.account().is_some() {
        let all = json!({ "vhost": host["name"], "user": rights.user(), "configure": ".*", "write": ".*", "read": ".*" });
        management.put(Object::read(Kind::Permission, &all)?).await?;
    }
    Ok(Reply::stored(is_new))
}

pub(crate) async fn protect(call: &Call, is_protected: bool) -> Outcome {
    call.management.protect_host(&call.host().await?.name, is_protected).await?;
    Ok(Reply::done())
}

/// Returns the queues ordered by host, or none if the client wants no sums.
async fn measure(call: &Call, hosts: &[Arc<VirtualHost>]) -> Vec<Measured> {
    if !call.query.needs_statistics(&["message"]) {
        return Vec::new();
    }
    let mut hosts = hosts.to_vec();
    hosts.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    totals::measure(call, queues::visible(call, &hosts)).await
}

fn describe(call: &Call, host: &VirtualHost, queues: &[Measured], must_respond: bool) -> Outcome<Value> {
    let (mut json, cluster) = (Object::of_host(host).to_json(), call.session.cluster());
    let state = |(node, _)| (node_name(node), if cluster.is_reachable(node) { "running" } else { "nodedown" });
    json["cluster_state"] = cluster.describe()?.nodes.into_iter().map(state).collect();
    json["tracing"] = false.into();
    let queues = &queues[queues.partition_point(|(queue, _)| queue.host < host.name)..];
    let totals = Totals::of(&queues[..queues.partition_point(|(queue, _)| queue.host == host.name)]);
    if call.query.needs_statistics(&["messages"]) {
        extend(&mut json, totals.lengths(call, must_respond)?);
    }
    if call.query.needs_statistics(&["message_stats"]) {
        json["message_stats"] = totals.message_stats(must_respond)?;
    }
    Ok(json)
}
