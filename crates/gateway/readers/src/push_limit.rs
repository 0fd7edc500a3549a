//! Decides how large the pushes of a stream are, and what happens to a record above the client's message limit.
//!
//! A read exceeds its size limit only with a single record or batch, so such a push never contains another one.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_broker::BrokerError;
use highwater_proto::v1;
use highwater_types::{ErrorCode, Offset, PartitionIndex, limits};

use highwater_gateway::MessageLimit;
use highwater_gateway::convert::bytes_or;
use highwater_gateway::convert::record_format::size_bytes;

/// Time that the other partitions get before a record is sent that may break the stream.
pub(crate) const POSTPONED_FOR: Duration = Duration::from_secs(1);

/// Room for the fields around the records, with the longest topic name.
const ENVELOPE_BYTES: usize = 512;
/// A warning must fit too.
const MESSAGE_BYTES_MIN: usize = 1024;

/// The size limits of one stream.
#[derive(Debug, Clone)]
pub(crate) struct PushLimit {
    push_bytes_max: usize,
    message: MessageLimit,
    /// The partitions that a client with an unknown limit was warned about.
    warned: BTreeSet<(String, PartitionIndex)>,
}

/// What to do with a record or batch instead of sending it. In both cases, the client gets the warning.
pub(crate) enum Oversized {
    /// Read it again after [`POSTPONED_FOR`].
    Postpone(v1::StreamWarning),
    /// Stop reading its partition.
    Refuse(v1::StreamWarning),
}

impl PushLimit {
    /// Converts the fields of a stream's first message.
    pub(crate) fn parse(max_push_bytes: u32, max_message_bytes: u32) -> Result<Self, BrokerError> {
        let push_bytes_max = bytes_or(max_push_bytes, limits::PUSH_BYTES_DEFAULT).min(limits::PUSH_BYTES_MAX);
        let (message, warned) = (MessageLimit::of(max_message_bytes), BTreeSet::new());
        match message {
            MessageLimit::Unknown => Ok(Self { push_bytes_max, message, warned }),
            MessageLimit::Stated(0..MESSAGE_BYTES_MIN) => Err(BrokerError::invalid_request(format!(
                "max_message_bytes must be 0 or at least {MESSAGE_BYTES_MIN}, not {max_message_bytes}"
            ))),
            // Half leaves room for the envelope, and for the tag and length of each batch.
            MessageLimit::Stated(stated) => {
                Ok(Self { push_bytes_max: push_bytes_max.min(stated / 2), message, warned })
            }
        }
    }

    /// Returns the size limit for reads.
    pub(crate) fn push_bytes_max(&self) -> u32 {
        u32::try_from(self.push_bytes_max).unwrap_or(u32::MAX)
    }

    /// Lets records of any size pass, unless the client has stated a limit.
    pub(crate) fn assume_raised(&mut self) {
        if self.message == MessageLimit::Unknown {
            self.message = MessageLimit::Stated(usize::MAX);
        }
    }

    /// Checks what was read at the offset `from`. Returns `None` if it can be sent.
    pub(crate) fn check(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        from: Offset,
        data: &v1::RecordData,
    ) -> Option<Oversized> {
        if data.records.len() > 1 {
            return None;
        }
        let limit = self.message.safe_bytes();
        let size = size_bytes(data) + ENVELOPE_BYTES;
        if size <= limit.max(self.push_bytes_max + ENVELOPE_BYTES) {
            return None;
        }
        let (what, offset) = match data.records.first().and_then(|record| record.offset) {
            Some(offset) => ("record", offset),
            None => ("batch", from.0),
        };
        let next_offset = data.next_offset;
        let warning = v1::StreamWarning {
            code: ErrorCode::MessageTooLarge.name().to_owned(),
            message: format!(
                "the {what} at offset {offset} of {topic}-{partition} needs a message of {size} bytes, more than \
                 {limit}: raise the client's limit and max_message_bytes, or skip to offset {next_offset}"
            ),
            topic: topic.to_owned(),
            partition: Some(partition.0),
            offset,
            next_offset,
            size_bytes: u64::try_from(size).unwrap_or(u64::MAX),
        };
        if self.message != MessageLimit::Unknown {
            return Some(Oversized::Refuse(warning));
        }
        if self.warned.insert((topic.to_owned(), partition)) {
            return Some(Oversized::Postpone(warning));
        }
        // If the stream survives this record, further ones need not wait.
        self.assume_raised();
        None
    }
}
