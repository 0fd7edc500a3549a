//! Violations of the guarantees for queues.

use std::fmt;
use std::time::Duration;

use highwater_types::Offset;

use highwater_checker::{RecordId, Violation};

/// Violation of a guarantee for queues.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueueViolation {
    /// A confirmed message left the queue, and no worker has finished it.
    Lost {
        /// The record in the message.
        record: RecordId,
    },
    /// A message that workers had received left the queue, and none of them has finished it.
    Vanished {
        /// Offset of the message.
        offset: Offset,
    },
    /// A worker received a message whose end had been confirmed before the worker connected.
    FinishedBefore {
        /// Offset of the message.
        offset: Offset,
        /// The worker.
        worker: String,
    },
    /// A message was delivered while another worker still held it.
    TwoHolders {
        /// Offset of the message.
        offset: Offset,
        /// The worker that held the message.
        holder: String,
        /// The worker that received it as well.
        rival: String,
    },
    /// A returned message was delivered before its delay was over.
    TooEarly {
        /// Offset of the message.
        offset: Offset,
        /// The worker that received it.
        worker: String,
        /// Time that was left.
        early: Duration,
    },
    /// Two deliveries of a message both said that nobody had received it before.
    NewTwice {
        /// Offset of the message.
        offset: Offset,
        /// The worker that received the second one.
        worker: String,
    },
    /// The cluster reported a wrong length.
    WrongLength {
        /// The reported length.
        length: u64,
        /// Minimum number of messages in the queue at that time.
        least: u64,
        /// Maximum number, if it is known.
        most: Option<u64>,
    },
}

impl QueueViolation {
    /// Returns the kind under which a [`Report`](highwater_checker::Report) counts this violation.
    pub fn kind(&self) -> Violation {
        match self {
            Self::Lost { .. } | Self::Vanished { .. } => Violation::MessageLost,
            Self::FinishedBefore { .. } => Violation::MessageReturned,
            Self::TwoHolders { .. } => Violation::TwoHolders,
            Self::TooEarly { .. } => Violation::TooEarly,
            Self::NewTwice { .. } => Violation::NewTwice,
            Self::WrongLength { .. } => Violation::WrongLength,
        }
    }
}

impl fmt::Display for QueueViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost { record } => write!(f, "{record} was confirmed, and no worker finished it"),
            Self::Vanished { offset } => {
                write!(f, "message {offset} is gone, and no worker finished it")
            }
            Self::FinishedBefore { offset, worker } => {
                write!(
                    f,
                    "worker {worker} received message {offset}, which had been finished before it connected"
                )
            }
            Self::TwoHolders { offset, holder, rival } => {
                write!(f, "worker {rival} received message {offset} while worker {holder} held it")
            }
            Self::TooEarly { offset, worker, early } => {
                write!(f, "worker {worker} received message {offset} {early:?} too early")
            }
            Self::NewTwice { offset, worker } => {
                write!(f, "worker {worker} received message {offset} as a new one, like another worker before")
            }
            Self::WrongLength { length, least, most: None } => {
                write!(f, "the length is {length}, and there are at least {least} messages")
            }
            Self::WrongLength { length, least, most: Some(most) } => {
                write!(f, "the length was {length}, and there were {least} to {most} messages")
            }
        }
    }
}
