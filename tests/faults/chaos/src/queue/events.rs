//! Events that report what the workers of the queue do, and what else affects the queue.

use std::time::{Duration, SystemTime};

use highwater_checker::RecordId;
use highwater_types::Offset;
use serde::{Deserialize, Serialize};

/// Something that happens to the queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum QueueEvent {
    /// A worker is about to connect.
    Connecting {
        /// Maximum number of messages that the worker holds.
        capacity: u32,
    },
    /// A worker received a message.
    Received {
        message: Message,
        /// Number of times that the message had been returned.
        returns: u32,
        /// Whether another worker may have received the message before.
        is_redelivered: bool,
    },
    /// A worker is about to report the outcome of a message.
    Reporting(Message, Outcome),
    /// The cluster has confirmed the outcome of a message, or the worker does not know whether it is stored.
    Reported { message: Message, outcome: Outcome, is_stored: bool },
    /// The cluster has reported the length of the queue. The other numbers were known before the request.
    LengthReported { length: u64, unfinished: u64, reported: u64 },
    /// The wall clock of a node is wrong from now on, or all clocks are right again.
    ClockChanged { is_wrong: bool },
}

/// A message in the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Message {
    offset: i64,
    publisher: u32,
    number: u64,
}

impl Message {
    pub(crate) fn new(offset: Offset, record: RecordId) -> Self {
        Self { offset: offset.0, publisher: record.producer, number: record.number }
    }

    pub(crate) fn offset(self) -> Offset {
        Offset(self.offset)
    }

    /// Returns the record in the message's body.
    pub(crate) fn record(self) -> RecordId {
        RecordId { producer: self.publisher, number: self.number }
    }
}

/// What a worker reports about a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The work is done.
    Finished,
    /// The message belongs to the dead letters.
    Rejected,
    /// The message must be delivered again after this delay.
    Returned(Duration),
}

/// Returns the time by the machine's clock, which all processes of the test share. The clock faults affect only nodes.
pub(crate) fn now() -> Duration {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}
