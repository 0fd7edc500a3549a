//! Lists, describes and deletes exchanges.

use std::sync::Arc;

use highwater_definitions::exchange_json;
use highwater_monitor::ExchangeActivity;
use highwater_routing::{Exchange, HostName, VirtualHost};
use serde_json::Value;

use crate::call::Call;
use crate::listing::Listing;
use crate::reply::{Outcome, Reply};
use crate::totals::message_stats;

type Hosted = (HostName, Arc<Exchange>);

/// Returns the exchanges that the client sees.
pub(crate) fn visible(call: &Call, hosts: &[Arc<VirtualHost>]) -> Vec<Hosted> {
    let mut exchanges = Vec::new();
    for host in hosts {
        let session = call.queues_in(host);
        let listed = host.routing.exchanges().filter(|exchange| session.lists_exchange(&exchange.name));
        exchanges.extend(listed.map(|exchange| (host.name.clone(), Arc::clone(exchange))));
    }
    exchanges
}

pub(crate) async fn list(call: &Call) -> Outcome {
    let all = visible(call, &call.hosts().await?);
    let names = all.iter().map(|(_, exchange)| &*exchange.name).collect();
    let listing = Listing::choose(&call.query, names).await?;
    let chosen: Vec<_> = listing.chosen.iter().map(|&index| all[index].clone()).collect();
    let activities = measure(call, &chosen).await;
    listing.print(chosen.len(), &|index| describe(&chosen[index], activities.get(index))).await
}

pub(crate) async fn get(call: &Call) -> Outcome {
    let found = [find(call).await?];
    call.show(describe(&found[0], measure(call, &found).await.first())?)
}

pub(crate) async fn delete(call: &Call) -> Outcome {
    let (_, exchange) = find(call).await?;
    call.open_host().await?.delete_exchange(&exchange.name, call.query.is_set("if-unused")).await?;
    Ok(Reply::done())
}

async fn find(call: &Call) -> Outcome<Hosted> {
    let (host, name) = (call.host().await?, call.exchange("name").unwrap_or_default());
    let exchange = host.routing.exchange(name).filter(|_| call.queues_in(&host).lists_exchange(name));
    Ok((host.name.clone(), Arc::clone(exchange.ok_or_else(Reply::not_found)?)))
}

/// Returns nothing if the client wants no rates.
async fn measure(call: &Call, exchanges: &[Hosted]) -> Vec<ExchangeActivity> {
    if !call.query.needs_statistics(&["message_stats"]) {
        return Vec::new();
    }
    let names: Vec<_> =
        exchanges.iter().map(|(host, exchange)| (host.clone(), Arc::clone(&exchange.name))).collect();
    call.api.monitor.exchanges(&names).await
}

fn describe((host, exchange): &Hosted, activity: Option<&ExchangeActivity>) -> Outcome<Value> {
    let mut json = exchange_json(host, exchange);
    if let Some(policy) = &exchange.policy {
        json["policy"] = Value::from(&*policy.name);
    }
    if let Some(activity) = activity {
        json["message_stats"] =
            message_stats(&["publish_in", "publish_out"], &[activity.received, activity.routed], false)?;
        // Nagios reads only the average, and takes a missing one for 0. There is no history to compute it from.
        for name in ["publish_in_details", "publish_out_details"] {
            let details = &mut json["message_stats"][name];
            details["avg_rate"] = details["rate"].clone();
        }
    }
    Ok(json)
}
