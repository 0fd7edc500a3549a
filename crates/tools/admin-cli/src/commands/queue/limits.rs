//! Values of the options that limit a queue, for `queue create` and `queue alter`.

use clap::ValueEnum;
use highwater_cli::args::parse_bytes;
use highwater_client::v1::QueueOverflow;

/// What happens when a queue exceeds its maximum length.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Overflow {
    /// The oldest messages are dead-lettered, or deleted without a dead-letter queue
    DropOldest,
    /// New messages are rejected
    RejectNew,
}

impl From<Overflow> for QueueOverflow {
    fn from(overflow: Overflow) -> Self {
        match overflow {
            Overflow::DropOldest => Self::DropOldest,
            Overflow::RejectNew => Self::RejectNew,
        }
    }
}

pub(super) fn parse_size(text: &str) -> Result<u64, String> {
    parse_bytes(text).ok_or_else(|| "expected a size such as 10MiB".to_owned())
}
