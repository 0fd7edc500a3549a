//! Takes messages from a queue, like `basic.get`. None is settled before all are taken, so a client that disconnects
//! until then loses nothing.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use highwater_gateway::{BrokerError, to};
use highwater_queues::message::{content_bytes, set_delivery_count};
use highwater_queues::{Deliverer, Delivery, QueueGrant, QueueSession};
use highwater_types::limits::ELECTION_PATIENCE_LONG;
use serde_json::{Value, json};
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

use crate::call::{Call, integer, text};
use crate::properties;
use crate::reply::{Outcome, Reply};

/// Each message that is held counts as a member of the queue's share group.
const MESSAGES_MAX: usize = 500;
/// A response ends with the message that reaches this size.
const RESPONSE_BYTES: usize = 8 << 20;

#[derive(Clone, Copy, PartialEq)]
enum Settlement {
    Requeue,
    Finish,
    Reject,
}

pub(crate) async fn get(call: &Call) -> Outcome {
    let (body, members) = (call.body()?, TaskTracker::new());
    let count = integer::<usize>(&body, "count")?.min(MESSAGES_MAX);
    let shown_bytes = if body["truncate"].is_null() { usize::MAX } else { integer(&body, "truncate")? };
    let settlement = match text(&body, "ackmode")? {
        "ack_requeue_true" | "reject_requeue_true" => Settlement::Requeue,
        "ack_requeue_false" => Settlement::Finish,
        "reject_requeue_false" => Settlement::Reject,
        _ => {
            return Err(Reply::bad_request(
                "'ackmode' must be ack_requeue_true, ack_requeue_false, reject_requeue_true or reject_requeue_false",
            ));
        }
    };
    let allows_text = match text(&body, "encoding")? {
        "auto" => true,
        "base64" => false,
        _ => return Err(Reply::bad_request("'encoding' must be auto or base64")),
    };
    let session = call.open_host().await?.named("management API", None).tracked_by(&members);
    let found = session.find(to::Consume, call.name()).await;
    let queue = found.map_err(|error| Reply::from(error).if_missing(Reply::missing("queue_not_found")))?;
    if queue.queue().is_stream() {
        return Err(Reply::bad_request("a stream gives its messages only to consumers"));
    }

    let mut deliverer = session.deliverer();
    deliverer.meter.ready().await;
    let (deliveries, waiting) =
        timeout(ELECTION_PATIENCE_LONG, take(call, &session, &queue, &mut deliverer, count))
            .await
            .map_err(|_| Reply::unavailable("the queue has not answered in time, and keeps its messages"))??;
    let behind = (waiting..waiting + deliveries.len() as u64).rev();
    let messages: Value = deliveries
        .iter()
        .zip(behind)
        .map(|(delivery, behind)| describe(delivery, behind, shown_bytes, allows_text))
        .collect();

    // Looking at a message must not use up its deliveries. If it is dropped here, it returns as if nobody had seen it.
    if settlement == Settlement::Requeue && queue.queue().properties.options.delivery_limit.is_some() {
        drop(deliveries);
    } else {
        // A message whose dead letter is stored must leave its queue.
        let bytes: usize = deliveries.iter().map(|delivery| content_bytes(&delivery.message.content)).sum();
        call.api
            .engine
            .detached()
            .run_to_end(bytes, Box::pin(settle(deliveries, settlement, deliverer)))
            .await?;
    }
    call.api.engine.wait_until_left(&members).await;
    Ok(Reply::json(&messages))
}

/// Also returns the number of messages that still wait.
async fn take(
    call: &Call,
    session: &QueueSession,
    queue: &QueueGrant<to::Consume>,
    deliverer: &mut Deliverer,
    count: usize,
) -> Result<(Vec<Delivery>, u64), BrokerError> {
    let (mut deliveries, mut memory, mut bytes) = (Vec::new(), Vec::new(), 0);
    let budget = call.session.outbound();
    while deliveries.len() < count
        && let Some(message) = session.take_one(queue).await?
    {
        let body_bytes = message.body_bytes();
        let Some(delivery) = deliverer.open(queue, message, true).await? else {
            // A dead letter holds its place in the queue until it is stored, and then must leave the queue.
            let mut dead_letters =
                std::mem::replace(&mut deliverer.dead_letters, session.deliverer().dead_letters);
            let store = async move { dead_letters.flush().await };
            call.api.engine.detached().run_to_end(body_bytes, Box::pin(store)).await?;
            continue;
        };
        let size = content_bytes(&delivery.message.content);
        bytes += size;
        memory.push(budget.count(size));
        deliveries.push(delivery);
        if bytes >= RESPONSE_BYTES || budget.held_bytes() >= budget.capacity_bytes() {
            break;
        }
    }
    Ok((deliveries, session.count(queue).await?.waiting))
}

async fn settle(
    deliveries: Vec<Delivery>,
    settlement: Settlement,
    mut deliverer: Deliverer,
) -> Result<(), BrokerError> {
    // A closed tracker means that the client waits, so the outcomes are reported at once.
    let unreported = TaskTracker::new();
    unreported.close();
    for Delivery { mut held, rejectable, .. } in deliveries {
        held.note_delivery(&unreported);
        match (settlement, rejectable) {
            (Settlement::Requeue, _) => held.give_back(Duration::ZERO),
            (Settlement::Reject, Some(rejected)) => deliverer.reject(&rejected, held, None, |_| {}).await?,
            (Settlement::Finish, _) | (Settlement::Reject, None) => held.finish(),
        }
    }
    deliverer.dead_letters.flush().await
}

fn describe(delivery: &Delivery, behind: u64, shown_bytes: usize, allows_text: bool) -> Value {
    let message = &delivery.message;
    let (body, mut properties) = (message.content.body.concat(), message.content.properties.clone());
    set_delivery_count(&mut properties, delivery.shown_returns);
    let shown = &body[..body.len().min(shown_bytes)];
    let (payload, encoding) = match str::from_utf8(shown) {
        Ok(text) if allows_text => (text.to_owned(), "string"),
        _ => (BASE64_STANDARD.encode(shown), "base64"),
    };
    json!({
        "exchange": message.exchange,
        "routing_key": message.routing_key,
        "redelivered": delivery.is_redelivered,
        "message_count": behind,
        "properties": properties::write(properties),
        "payload": payload,
        "payload_bytes": body.len(),
        "payload_encoding": encoding,
    })
}
