//! Takes back the messages that a client has not acknowledged in time.
//!
//! A channel has one timer, which is never late for its earliest deadline. An acknowledgement does not move it, so it
//! may find nothing overdue. A channel without consumer timeouts has no timer, and never reads the clock.

use std::collections::BTreeSet;
use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use highwater_amqp_wire::{ReplyCode, Table};
use highwater_queues::{consumer_timeout, message};
use highwater_routing::Queue;
use tokio::time::{Instant, Sleep, sleep_until};

use super::Channel;
use super::transaction::Transaction;
use crate::exception::Exception;

/// The timer waits this much longer. Each check looks at all unacknowledged messages, and those that were delivered
/// together should return together, so that they stay in order.
const SLACK: Duration = Duration::from_millis(100);

/// The time limit of a delivered message.
pub(super) struct Deadline {
    pub(super) at: Instant,
    timeout: Duration,
    /// Number of the consumer, because a client can reuse a tag. `None` after `basic.get`.
    consumer: Option<u64>,
}

impl Deadline {
    /// Returns the deadline of a message that is delivered now. Boxed, because most messages have none.
    pub(super) fn new(queue: &Queue, own_timeout_ms: Option<u64>, consumer: Option<u64>) -> Option<Box<Self>> {
        let timeout = consumer_timeout(queue, own_timeout_ms)?;
        Some(Box::new(Self { at: Instant::now() + timeout, timeout, consumer }))
    }
}

/// Wakes a channel when a message may be overdue.
#[derive(Default)]
pub(super) struct DeadlineTimer(Option<Pin<Box<Sleep>>>);

impl DeadlineTimer {
    pub(super) fn add(&mut self, deadline: Instant) {
        if self.0.as_ref().is_none_or(|timer| deadline + SLACK < timer.deadline()) {
            self.0 = Some(Box::pin(sleep_until(deadline + SLACK)));
        }
    }

    /// Waits for the earliest deadline, and forgets all of them. Cancel-safe.
    pub(super) async fn due(&mut self) {
        let Some(timer) = &mut self.0 else { return pending().await };
        timer.await;
        self.0 = None;
    }
}

/// Reads the timeout that a consumer asks for.
pub(super) fn own_timeout_ms(arguments: &Table) -> Option<u64> {
    message::arguments(arguments).get("x-consumer-timeout")?.as_timeout_ms()
}

impl Channel {
    /// Cancels the consumers with overdue messages, and returns these messages to their queues.
    ///
    /// # Errors
    /// Closes the channel if the client would not understand that, or if a commit could succeed without its
    /// acknowledgements.
    pub(super) fn enforce_deadlines(&mut self) -> Result<(), Exception> {
        let (now, mut consumers, mut exceeded) = (Instant::now(), BTreeSet::new(), None);
        let held = self.unacknowledged.iter().chain(self.transaction.iter().flat_map(Transaction::settled));
        for deadline in held.filter_map(|delivered| delivered.deadline.as_deref()) {
            if deadline.at > now {
                self.deadlines.add(deadline.at);
            } else {
                consumers.extend(deadline.consumer);
                exceeded = Some(deadline.timeout);
            }
        }
        let Some(timeout) = exceeded else { return Ok(()) };
        let reason = format!(
            "delivery acknowledgement on channel {} timed out. Timeout value used: {} ms. Acknowledge sooner, or \
             raise x-consumer-timeout",
            self.context.number.0,
            timeout.as_millis()
        );
        tracing::warn!(peer = ?self.context.peer, reason, "taking back the messages of an AMQP client");
        if !self.context.knows_cancelling || self.transaction.is_some() {
            return Err(Exception::new(ReplyCode::PreconditionFailed, reason));
        }
        // The consumers go first, because they would fill the places that become free.
        self.cancel_by_number(&consumers);
        self.unacknowledged.return_overdue(now);
        Ok(())
    }
}
