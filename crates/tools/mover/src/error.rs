//! Why a move, or the move of one queue, fails. No message contains a password.

use std::io;
use std::path::PathBuf;

use highwater_amqp_wire::{DecodeError, MethodId};
use highwater_client::ClientError;

/// AMQP's reply code for a missing queue, and for a classic queue whose node is down.
const NOT_FOUND: u16 = 404;
/// AMQP's reply codes for a broker that stops, and for a quorum queue without a leader.
const PASSING_CODES: [u16; 2] = [320, 541];

#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each message describes its variant and fields")]
pub enum MoveError {
    #[error(
        "--from is not a URL such as amqp://user:password@host:5672/vhost; write `/`, `?`, `#` and `@` in a name or a \
         password as %2F, %3F, %23 and %40"
    )]
    InvalidUrl,
    #[error("--ca: {0}")]
    Authorities(#[from] highwater_tls::CredentialsError),
    #[error("cannot reach RabbitMQ at {address}: {cause}")]
    Unreachable { address: String, cause: io::Error },
    #[error("RabbitMQ answers {code} {text}")]
    Refused { code: u16, text: String },
    #[error(
        "the server in --from does not speak AMQP 0-9-1 ({0}); check the port, and whether it needs amqps://"
    )]
    Undecodable(#[from] DecodeError),
    #[error("RabbitMQ has sent an unexpected {0}")]
    Unexpected(MethodId),
    #[error("RabbitMQ has stopped delivering the queue's messages")]
    Stalled,
    #[error("it has its maximum length in Highwater; start its consumers there")]
    Full,
    #[error("--api: cannot list RabbitMQ's queues: {reason}")]
    Api { reason: String },
    #[error("Highwater: {0}")]
    Target(#[from] ClientError),
    #[error("Highwater has no {what}; first import RabbitMQ's definitions with `highwater rabbitmq import`")]
    NotImported { what: String },
    #[error("it is a stream on only one of the two brokers; declare it with the same type on both")]
    OtherType,
    #[error(
        "its delivery limit is 0, so RabbitMQ would drop the messages that are on their way if the move is \
         interrupted; let its consumers empty it, or accept this with --force"
    )]
    SingleDelivery,
    #[error(
        "the stream may already have messages in Highwater, and {} does not say how far it was copied; name the folder of \
         the earlier move with --state, or append the whole stream with --force", folder.display()
    )]
    UnknownPosition { folder: PathBuf },
    #[error(
        "RabbitMQ's stream ends before offset {next}, up to which it was copied; if it was created again, delete {}",
        file.display()
    )]
    ShorterStream { next: i64, file: PathBuf },
    #[error("cannot use {}: {cause}; choose another folder with --state", path.display())]
    State { path: PathBuf, cause: io::Error },
}

impl MoveError {
    /// Returns whether the error can end by itself, for example when a broker has restarted.
    pub(crate) fn is_passing(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::Stalled | Self::Full => true,
            Self::Refused { code, text } => {
                PASSING_CODES.contains(code)
                    || (*code == NOT_FOUND && !self.is_absent())
                    || text.contains("timed out")
            }
            Self::Target(error) => error.is_retriable() || error.is_outcome_unknown(),
            _ => false,
        }
    }

    /// Returns whether RabbitMQ has no such queue or virtual host. Only the text tells this from a queue whose node is
    /// down, and from a missing permission.
    pub(crate) fn is_absent(&self) -> bool {
        matches!(self, Self::Refused { text, .. }
            if text.starts_with("NOT_FOUND - no queue") || (text.starts_with("NOT_ALLOWED - vhost") && text.contains(" not found")))
    }
}
