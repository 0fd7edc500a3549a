//! The routes that put, take and settle the messages of a queue.

mod held_messages;

use std::time::Duration;

use highwater_proto::v1;
use highwater_proto::v1::take_messages_request::Message as Outcome;

pub(crate) use self::held_messages::HeldMessages;
use crate::binding::{at_most, wait_time};
use crate::caller::Caller;
use crate::content::{from_json, headers_from_json, headers_to_json, to_json};
use crate::failure::Failure;

/// The default and the maximum are those of Amazon SQS, whose users know this way of working.
const HOLD_MS_DEFAULT: u32 = 30_000;
const HOLD_MS_MAX: u32 = 12 * 60 * 60 * 1000;

pub(crate) async fn put(
    caller: &Caller,
    request: v1::EnqueueMessagesRequest,
) -> Result<v1::PutMessagesResponse, Failure> {
    let v1::EnqueueMessagesRequest { queue, messages, delay_ms } = request;
    let request = v1::PutMessagesRequest { queue, messages: messages_from_json(messages)?, delay_ms };
    Ok(caller.queues().put_messages(request).await?.into_inner())
}

pub(crate) async fn put_one(
    caller: &Caller,
    request: v1::EnqueueMessageRequest,
) -> Result<v1::PutMessagesResponse, Failure> {
    let v1::EnqueueMessageRequest { queue, delay_ms, body } = request;
    let messages = vec![v1::HttpMessage { body_base64: Some(body), ..Default::default() }];
    put(caller, v1::EnqueueMessagesRequest { queue, messages, delay_ms }).await
}

pub(crate) async fn publish(
    caller: &Caller,
    request: v1::RouteMessagesRequest,
) -> Result<v1::PublishMessagesResponse, Failure> {
    let v1::RouteMessagesRequest { exchange, routing_key, messages } = request;
    let request = v1::PublishMessagesRequest { exchange, routing_key, messages: messages_from_json(messages)? };
    Ok(caller.queues().publish_messages(request).await?.into_inner())
}

pub(crate) async fn take(
    caller: &Caller,
    request: v1::TakeMessageRequest,
) -> Result<v1::TakeMessageResponse, Failure> {
    let v1::TakeMessageRequest { queue, wait_ms, hold_ms } = request;
    let hold_ms = if hold_ms == 0 { HOLD_MS_DEFAULT } else { at_most("hold_ms", hold_ms, HOLD_MS_MAX)? };
    let taken =
        caller.api.held.take(caller, queue, wait_time(wait_ms)?, Duration::from_millis(hold_ms.into())).await?;
    let message = taken.map(|(receipt, taken)| {
        let v1::TakenMessage { body, headers, timestamp_ms, returns, is_redelivered, routing_key, .. } = taken;
        let ((body, body_base64), headers) = (to_json(Some(body)), headers_to_json(headers));
        v1::HttpDelivery {
            receipt,
            body,
            body_base64,
            headers,
            timestamp_ms,
            returns,
            is_redelivered,
            routing_key,
        }
    });
    Ok(v1::TakeMessageResponse { message })
}

pub(crate) async fn ack(caller: &Caller, request: v1::AckMessageRequest) -> Result<v1::StoredOutcome, Failure> {
    let held = caller.api.held.remove(caller, &request.queue, &request.receipt)?;
    held.settle(|delivery_ids| Outcome::Finish(v1::FinishMessages { delivery_ids })).await
}

pub(crate) async fn requeue(
    caller: &Caller,
    request: v1::RequeueMessageRequest,
) -> Result<v1::StoredOutcome, Failure> {
    let held = caller.api.held.remove(caller, &request.queue, &request.receipt)?;
    held.settle(|delivery_ids| {
        Outcome::Requeue(v1::RequeueMessages { delivery_ids, delay_ms: request.delay_ms })
    })
    .await
}

pub(crate) async fn reject(
    caller: &Caller,
    request: v1::RejectMessageRequest,
) -> Result<v1::StoredOutcome, Failure> {
    let held = caller.api.held.remove(caller, &request.queue, &request.receipt)?;
    held.settle(|delivery_ids| Outcome::Reject(v1::RejectMessages { delivery_ids, error: request.error })).await
}

fn messages_from_json(messages: Vec<v1::HttpMessage>) -> Result<Vec<v1::NewQueueMessage>, Failure> {
    let convert =
        |v1::HttpMessage { body, body_base64, headers, priority, ttl_ms, reply_to, correlation_id }| {
            let (body, headers) =
                (from_json("body", body, body_base64)?.unwrap_or_default(), headers_from_json(headers)?);
            Ok(v1::NewQueueMessage { body, headers, priority, ttl_ms, reply_to, correlation_id })
        };
    messages.into_iter().map(convert).collect()
}
