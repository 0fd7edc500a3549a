//! Receives the body of a request, within the node's memory budget for all protocols.

use std::time::Duration;

use bytes::Bytes;
use highwater_gateway::BytesPermit;
use highwater_gateway::inbound_budget::InboundBudget;
use highwater_listener::Budgets;
use highwater_types::{ErrorCode, limits};
use http::StatusCode;
use http_body::Body as _;
use http_body_util::BodyExt as _;
use tokio::time::{Instant, sleep_until};
use tonic::body::Body;

use crate::failure::Failure;
use crate::schema::SMALL_BYTES_MAX;

/// Holds the largest batch in base64.
const BODY_BYTES_MAX: usize = limits::BATCH_BYTES_MAX / 2 * 3;
/// The body has this long, plus the time for its length at the lowest accepted rate.
const PATIENCE: Duration = Duration::from_secs(10);

pub(crate) async fn receive(
    mut body: Body,
    budgets: &Budgets,
) -> Result<(Bytes, Option<BytesPermit>), Failure> {
    if body.is_end_stream() {
        return Ok((Bytes::new(), None));
    }
    let too_large = || {
        let message = format!("the body has more than {BODY_BYTES_MAX} bytes: split it into several requests");
        Failure::new(ErrorCode::MessageTooLarge, message)
    };
    let too_slow = || Failure {
        status: StatusCode::REQUEST_TIMEOUT,
        ..Failure::invalid("the body arrived too slowly, and nothing was done")
    };
    let length =
        body.size_hint().upper().map_or(BODY_BYTES_MAX, |length| length.try_into().unwrap_or(usize::MAX));
    if length > BODY_BYTES_MAX {
        return Err(too_large());
    }
    let budget = if length <= SMALL_BYTES_MAX { &budgets.inbound } else { &budgets.http_bodies };
    let memory = reserve(budget, length).await?;
    let due =
        Instant::now() + PATIENCE + Duration::from_secs((length / limits::INBOUND_BYTES_PER_SECOND_MIN) as u64);
    let mut bytes = Vec::with_capacity(if body.size_hint().exact().is_some() { length } else { 0 });
    loop {
        let pending = budget.wait_for_sender(length, due);
        let frame = tokio::select! {
            biased;
            frame = body.frame() => frame,
            () = pending.evicted().cancelled_owned() => return Err(too_slow()),
            () = sleep_until(due) => return Err(too_slow()),
        };
        let Some(frame) = frame else { return Ok((bytes.into(), Some(memory))) };
        let frame = frame.map_err(|_| Failure::invalid("the body is incomplete, and nothing was done"))?;
        bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
        if bytes.len() > length {
            return Err(too_large());
        }
    }
}

pub(crate) async fn reserve(budget: &InboundBudget, bytes: usize) -> Result<BytesPermit, Failure> {
    budget.acquire(bytes).await.map_err(|_| {
        Failure::new(
            ErrorCode::Throttled,
            "other requests hold all of the node's memory for requests: try again later",
        )
    })
}
