//! Bindings. They have no names, so a path identifies one by its two ends and its `properties_key`.

use std::sync::Arc;

use highwater_definitions::{Kind, Object, arguments_json, binding_json};
use highwater_routing::{Arguments, Binding, Destination, HostName};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use siphasher::sip::SipHasher13;

use crate::call::Call;
use crate::listing::Listing;
use crate::query::decode_form;
use crate::reply::{Outcome, Reply};

const ESCAPED_IN_KEY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');
const ESCAPED_IN_PATH: &AsciiSet = &ESCAPED_IN_KEY.remove(b'~');

pub(crate) async fn list(call: &Call) -> Outcome {
    let bindings = between_ends(call).await?;
    let listing = Listing::choose(&call.query, vec![""; bindings.len()]).await?;
    listing.print(listing.chosen.len(), &|index| Ok(describe(&bindings[listing.chosen[index]]))).await
}

pub(crate) async fn get(call: &Call) -> Outcome {
    call.show(describe(&find(call).await?))
}

pub(crate) async fn create(call: &Call) -> Outcome {
    let (session, mut body) = (call.open_host().await?, call.body()?);
    let (kind, name) = match call.variable("queue") {
        Some(queue) => ("queue", queue),
        None => ("exchange", call.exchange("exchange").unwrap_or_default()),
    };
    body["source"] = call.exchange("source").into();
    body["destination_type"] = kind.into();
    body["destination"] = name.into();
    let Object::Binding(_, binding) = Object::read(Kind::Binding, &body)? else {
        unreachable!("an object has the kind as which it was read")
    };
    let location =
        [name, &properties_key(&binding)].map(|part| utf8_percent_encode(part, ESCAPED_IN_PATH).to_string());
    session.bind(binding).await?;
    Ok(Reply { header: Some(("location", location.join("/"))), ..Reply::stored(true) })
}

pub(crate) async fn delete(call: &Call) -> Outcome {
    let (_, binding) = find(call).await?;
    call.open_host().await?.unbind(binding).await?;
    Ok(Reply::done())
}

/// Returns the visible bindings with the ends that the path names. Those of the default exchange come first.
async fn between_ends(call: &Call) -> Outcome<Vec<(HostName, Binding)>> {
    let (source, queue, exchange) =
        (call.exchange("source"), call.variable("queue"), call.exchange("exchange"));
    let mut found = Vec::new();
    for host in call.hosts().await? {
        let session = call.queues_in(&host);
        let mut add = |binding: &Binding| {
            let has_destination = match &binding.destination {
                Destination::Queue(name) => {
                    exchange.is_none()
                        && queue.is_none_or(|queue| queue == &**name)
                        && session.lists_queue(name)
                }
                Destination::Exchange(name) => {
                    queue.is_none()
                        && exchange.is_none_or(|exchange| exchange == &**name)
                        && session.lists_exchange(name)
                }
            };
            if has_destination
                && source.is_none_or(|source| source == &*binding.exchange)
                && session.lists_exchange(&binding.exchange)
            {
                found.push((host.name.clone(), binding.clone()));
            }
        };
        for queue in host.routing.queues() {
            add(&Binding {
                destination: Destination::Queue(Arc::clone(&queue.name)),
                exchange: Arc::default(),
                routing_key: Arc::clone(&queue.name),
                arguments: Arguments::default(),
            });
        }
        host.routing.bindings().for_each(|binding| add(binding));
    }
    Ok(found)
}

async fn find(call: &Call) -> Outcome<(HostName, Binding)> {
    let (routing_key, hash) = call.name().split_once('~').unwrap_or((call.name(), ""));
    let (routing_key, mut bindings) = (decode_form(routing_key)?, between_ends(call).await?.into_iter());
    bindings
        .find(|(_, binding)| *binding.routing_key == *routing_key && arguments_hash(binding) == hash)
        .ok_or_else(Reply::not_found)
}

fn describe((host, binding): &(HostName, Binding)) -> Value {
    let mut json = binding_json(host, binding);
    json["properties_key"] = properties_key(binding).into();
    json
}

fn properties_key(binding: &Binding) -> String {
    let key = utf8_percent_encode(&binding.routing_key, ESCAPED_IN_KEY).to_string().replace("%20", "+");
    let hash = arguments_hash(binding);
    if hash.is_empty() && !key.is_empty() { key } else { format!("{key}~{hash}") }
}

/// Terraform stores the result, so it must never change.
fn arguments_hash(binding: &Binding) -> String {
    if binding.arguments.is_empty() {
        return String::new();
    }
    format!("{:016x}", SipHasher13::new().hash(arguments_json(&binding.arguments).to_string().as_bytes()))
}
