//! The size of the largest message that a gRPC client accepts. A larger one fails the client's whole call or stream,
//! and the node never learns why.

use highwater_broker::BrokerError;
use highwater_types::ErrorCode;
use highwater_types::limits::GRPC_CLIENT_MESSAGE_BYTES;

/// The `max_message_bytes` of a call that older clients make without it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MessageLimit {
    /// The client must never get more.
    Stated(usize),
    /// The client has gRPC's default limit, or has raised it.
    Unknown,
}

impl MessageLimit {
    /// Converts the field of a request.
    pub fn of(max_message_bytes: u32) -> Self {
        match max_message_bytes {
            0 => Self::Unknown,
            bytes => Self::Stated(bytes as usize),
        }
    }

    /// Returns the size up to which a message does no harm.
    pub fn safe_bytes(self) -> usize {
        match self {
            Self::Stated(bytes) => bytes,
            Self::Unknown => GRPC_CLIENT_MESSAGE_BYTES,
        }
    }

    /// Returns the error to send instead of a response of `bytes`, if that exceeds a stated limit. `subject` names what
    /// the response contains.
    pub fn refusal(self, bytes: usize, subject: impl FnOnce() -> String) -> Option<BrokerError> {
        let Self::Stated(limit) = self else { return None };
        (bytes > limit).then(|| {
            let message = format!(
                "{} needs a response of {bytes} bytes, but max_message_bytes is {limit}; raise it together with \
                 the gRPC client's limit for received messages",
                subject()
            );
            BrokerError::new(ErrorCode::MessageTooLarge, message)
        })
    }
}
