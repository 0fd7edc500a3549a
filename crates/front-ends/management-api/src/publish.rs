//! Publishes one message, and responds once it is durable in all of its queues.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use highwater_amqp_wire::Content;
use highwater_queues::MissingExchange;
use highwater_queues::blocking::Blocking;
use highwater_queues::carbon_copies::take_copy_keys;
use highwater_queues::confirms::Confirms;
use highwater_queues::message::content_bytes;
use highwater_types::limits::AMQP_MESSAGE_BYTES_MAX;
use highwater_types::limits::ELECTION_PATIENCE_LONG;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::call::{Call, text};
use crate::properties;
use crate::reply::{Outcome, Reply};

/// A consumer gets all properties in one frame, which has at most 128 KiB.
const HEADERS_BYTES_MAX: usize = 120 << 10;

pub(crate) async fn publish(call: &Call) -> Outcome {
    let (session, body) = (call.open_host().await?, call.body()?);
    let exchange = call.exchange("name").unwrap_or_default().to_owned();
    let routing_key = properties::short_text(&body, "routing_key")?.to_owned();
    let mut content = Box::new(content(&body)?);
    let rights = call.session.rights();
    if let (Some(claimed), Some(user)) = (body["properties"]["user_id"].as_str(), rights.login_name())
        && claimed != user
        && !rights.may_impersonate()
    {
        return Err(Reply::bad_request(format!(
            "user_id property set to '{claimed}' but authenticated user was '{user}'"
        )));
    }
    let copy_keys = take_copy_keys(&mut content.properties).map_err(Reply::bad_request)?;
    let bytes = content_bytes(&content);
    let counted = call.session.count_or_reject(bytes)?;
    let routed =
        session.route(exchange, routing_key, copy_keys, content, MissingExchange::Fails, counted).await;
    let publication =
        routed.map_err(|error| Reply::from(error).if_missing(Reply::missing("exchange_not_found")))?;

    let mut publishing = session.publishing(Blocking::new(|_| {}));
    let mut dead_letters = session.deliverer().dead_letters;
    publishing.confirm();
    let store = async move {
        let unrouted = publishing.publish(publication, &mut dead_letters).await?;
        publishing.flush().await?;
        let has_failed = publishing.confirms.as_ref().is_some_and(Confirms::has_failed);
        dead_letters.flush().await.map(|()| (unrouted.is_none(), has_failed))
    };
    // Goes on if the client goes away, so that the message keeps its places, and reaches all of its queues.
    let stored =
        call.api.engine.detached().run_to_end(bytes, Box::pin(timeout(ELECTION_PATIENCE_LONG, store))).await;
    let (is_routed, has_failed) = stored.map_err(|_| {
        Reply::unavailable("the message may not be stored, because a queue has no leader or a disk is full")
    })??;
    if has_failed {
        return Err(Reply::bad_request("a queue has rejected the message: check its length limit"));
    }
    Ok(Reply::json(&json!({ "routed": is_routed })))
}

pub(crate) fn content(body: &Value) -> Outcome<Content> {
    let payload = text(body, "payload")?;
    let payload: Bytes = match text(body, "payload_encoding")? {
        "string" => payload.to_owned().into(),
        // The command `base64` wraps its lines.
        "base64" => BASE64_STANDARD
            .decode(payload.replace(['\r', '\n'], ""))
            .map_err(|error| Reply::bad_request(format!("the payload is not base64: {error}")))?
            .into(),
        _ => return Err(Reply::bad_request("'payload_encoding' must be string or base64")),
    };
    if payload.len() as u64 > AMQP_MESSAGE_BYTES_MAX {
        return Err(Reply::bad_request(format!("a payload can have at most {AMQP_MESSAGE_BYTES_MAX} bytes")));
    }
    let properties = properties::read(&body["properties"])?;
    if properties.headers.as_ref().is_some_and(|headers| headers.encoded().len() > HEADERS_BYTES_MAX) {
        return Err(Reply::bad_request(format!("the headers can have at most {HEADERS_BYTES_MAX} bytes")));
    }
    if body["properties"]["expiration"].as_str().is_some_and(|ttl| ttl.parse::<u64>().is_err()) {
        return Err(Reply::bad_request("'expiration' must contain a number of milliseconds"));
    }
    Ok(Content { properties, body: vec![payload] })
}
