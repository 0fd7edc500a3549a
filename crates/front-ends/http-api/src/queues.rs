//! The routes that put, take and settle the messages of a queue.

mod held_messages;

use std::time::Duration;

use highwater_proto::v1;
use highwater_types::ErrorCode;
use highwater_types::limits::SHARE_LEASE_MS_MAX;
use http::StatusCode;
use tonic::Status;

pub(crate) use self::held_messages::HeldMessages;
use self::held_messages::holder_of;
use crate::binding::{at_most, wait_time};
use crate::caller::Caller;
use crate::content::{from_json, headers_from_json, headers_to_json, to_json};
use crate::failure::Failure;

/// The default of Amazon SQS, whose users know this way of working.
const HOLD_MS_DEFAULT: u32 = 30_000;

pub(crate) async fn put(
    caller: &Caller,
    request: v1::EnqueueMessagesRequest,
) -> Result<v1::PutMessagesResponse, Failure> {
    let v1::EnqueueMessagesRequest { queue, messages, delay_ms, virtual_host, token } = request;
    let messages = messages_from_json(messages)?;
    let request = v1::PutMessagesRequest { queue, messages, delay_ms, virtual_host, token };
    let response = caller.queues().put_messages(request).await?.into_inner();
    // A client of this API does not know the nodes by their ids.
    Ok(v1::PutMessagesResponse { leader: None, ..response })
}

pub(crate) async fn put_one(
    caller: &Caller,
    request: v1::EnqueueMessageRequest,
) -> Result<v1::PutMessagesResponse, Failure> {
    let v1::EnqueueMessageRequest { queue, delay_ms, body, key, virtual_host, token } = request;
    let messages = vec![v1::HttpMessage { body_base64: Some(body), key, ..Default::default() }];
    put(caller, v1::EnqueueMessagesRequest { queue, messages, delay_ms, virtual_host, token }).await
}

pub(crate) async fn publish(
    caller: &Caller,
    request: v1::RouteMessagesRequest,
) -> Result<v1::PublishMessagesResponse, Failure> {
    let v1::RouteMessagesRequest { exchange, routing_key, messages, virtual_host } = request;
    let request = v1::PublishMessagesRequest {
        exchange,
        routing_key,
        messages: messages_from_json(messages)?,
        virtual_host,
    };
    Ok(caller.queues().publish_messages(request).await?.into_inner())
}

pub(crate) async fn take(
    caller: &Caller,
    request: v1::TakeMessageRequest,
) -> Result<v1::TakeMessageResponse, Failure> {
    let v1::TakeMessageRequest { queue, wait_ms, hold_ms, virtual_host } = request;
    let lease_ms = lease_ms(hold_ms)?;
    let wait = wait_time(wait_ms)?;
    let cluster = caller.api.gateway.cluster();
    // Like `basic.get`, this route neither waits for a single active consumer nor stops it. A lease would do both.
    let taken = if !cluster.has_single_active_consumer(&virtual_host, &queue).await {
        let wait_ms = Some(wait_ms);
        let client_id = "http".to_owned();
        let request = v1::TakeRequest {
            queue,
            virtual_host,
            max_messages: 1,
            extra_messages: 0,
            wait_ms,
            lease_ms,
            max_message_bytes: u32::MAX,
            client_id,
        };
        let mut response = caller.work().take(request).await?.into_inner();
        if let Some(error) = response.errors.pop() {
            return Err(error.into());
        }
        response.messages.pop()
    } else {
        caller.api.held.take(caller, virtual_host, queue, wait, Duration::from_millis(lease_ms.into())).await?
    };
    let message = taken.map(|taken| {
        let v1::LeasedMessage {
            receipt,
            body,
            headers,
            timestamp_ms,
            returns,
            is_redelivered,
            routing_key,
            ..
        } = taken;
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
    settle(caller, settlement(request.virtual_host, request.queue, request.receipt, v1::Outcome::Finish)).await
}

pub(crate) async fn requeue(
    caller: &Caller,
    request: v1::RequeueMessageRequest,
) -> Result<v1::StoredOutcome, Failure> {
    let v1::RequeueMessageRequest { queue, receipt, delay_ms, virtual_host } = request;
    settle(
        caller,
        v1::SettleRequest { delay_ms, ..settlement(virtual_host, queue, receipt, v1::Outcome::Requeue) },
    )
    .await
}

pub(crate) async fn reject(
    caller: &Caller,
    request: v1::RejectMessageRequest,
) -> Result<v1::StoredOutcome, Failure> {
    let v1::RejectMessageRequest { queue, receipt, error, virtual_host } = request;
    settle(caller, v1::SettleRequest { error, ..settlement(virtual_host, queue, receipt, v1::Outcome::Reject) })
        .await
}

pub(crate) async fn extend(
    caller: &Caller,
    request: v1::ExtendMessageRequest,
) -> Result<v1::StoredOutcome, Failure> {
    let v1::ExtendMessageRequest { queue, receipt, hold_ms, virtual_host } = request;
    if holder_of(&receipt).is_some() {
        let message = "the message has no lease, because it was taken from a queue with a single active consumer: take \
                       with a longer 'hold_ms'";
        return Err(Failure::new(ErrorCode::Unsupported, message));
    }
    let request = v1::ExtendRequest {
        virtual_host,
        queue: queue.clone(),
        receipts: vec![receipt],
        lease_ms: lease_ms(hold_ms)?,
    };
    confirm(&queue, caller.work().extend(request).await.map(|response| response.into_inner().ended_receipts))
}

fn lease_ms(hold_ms: u32) -> Result<u32, Failure> {
    if hold_ms == 0 { Ok(HOLD_MS_DEFAULT) } else { at_most("hold_ms", hold_ms, SHARE_LEASE_MS_MAX) }
}

fn settlement(virtual_host: String, queue: String, receipt: String, outcome: v1::Outcome) -> v1::SettleRequest {
    v1::SettleRequest {
        virtual_host,
        queue,
        receipts: vec![receipt],
        outcome: outcome.into(),
        ..Default::default()
    }
}

/// The receipt tells whether this node holds the message, or a lease.
async fn settle(caller: &Caller, request: v1::SettleRequest) -> Result<v1::StoredOutcome, Failure> {
    let queue = request.queue.clone();
    if holder_of(&request.receipts[0]).is_some() {
        let held = caller.api.held.remove(caller, &request.virtual_host, &queue, &request.receipts[0])?;
        return held.settle(request).await;
    }
    confirm(&queue, caller.work().settle(request).await.map(|response| response.into_inner().ended_receipts))
}

fn confirm(queue: &str, ended_receipts: Result<Vec<String>, Status>) -> Result<v1::StoredOutcome, Failure> {
    match ended_receipts.map_err(Failure::from) {
        Ok(ended) if ended.is_empty() => Ok(v1::StoredOutcome {}),
        Err(failure) if !matches!(failure.status, StatusCode::BAD_REQUEST | StatusCode::CONFLICT) => {
            Err(failure)
        }
        // A receipt is part of the path, so one that cannot name a lease is not found either.
        _ => Err(not_held(queue)),
    }
}

fn not_held(queue: &str) -> Failure {
    Failure::not_found(format!(
        "you hold no message of queue {queue} with this receipt: it already has an outcome, or has returned to the \
         queue after 'hold_ms' or a restart"
    ))
}

fn messages_from_json(messages: Vec<v1::HttpMessage>) -> Result<Vec<v1::NewQueueMessage>, Failure> {
    let convert =
        |v1::HttpMessage { body, body_base64, headers, priority, ttl_ms, reply_to, correlation_id, key }| {
            let (body, headers) =
                (from_json("body", body, body_base64)?.unwrap_or_default(), headers_from_json(headers)?);
            Ok(v1::NewQueueMessage { body, headers, priority, ttl_ms, reply_to, correlation_id, key })
        };
    messages.into_iter().map(convert).collect()
}
