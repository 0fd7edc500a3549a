//! Decides which of the messages that a worker was assigned go into its response.

use highwater_consumer_groups::share::{Death, Outcome, ShareDelivery};
use highwater_gateway::convert::record_format::structured;
use highwater_proto::v1;
use highwater_records::Record;
use highwater_types::ErrorCode;
use prost::Message;

use super::receipt::Receipt;
use crate::api_messages::content;
use crate::message::routing_key_of;
use crate::return_delay;

/// A response, and what becomes of the messages. Those in none of the lists return to the queue uncounted.
#[derive(Default)]
pub(super) struct Selection {
    pub(super) response: v1::TakeResponse,
    /// The messages in the response.
    pub(super) chosen: Vec<ShareDelivery>,
    pub(super) dead: Vec<(ShareDelivery, Death)>,
    pub(super) outcomes: Vec<(ShareDelivery, Outcome)>,
    pub(super) is_full: bool,
    bytes: usize,
    /// The first entry may exceed this.
    reserved_bytes: usize,
    client_bytes_max: usize,
}

impl Selection {
    /// `reserved_bytes` must not exceed the client's limit.
    pub(super) fn new(reserved_bytes: usize, client_bytes_max: usize) -> Self {
        Self { reserved_bytes, client_bytes_max, ..Self::default() }
    }

    /// Adds a message, or the error that names it, unless the response is too full for that.
    pub(super) fn add(&mut self, queue: &str, delivery: ShareDelivery, record: Record, receipt: Receipt) {
        let ShareDelivery { offset, returns, is_redelivered, .. } = delivery;
        let record = structured(record);
        let (timestamp_ms, routing_key) = (record.timestamp_ms, routing_key_of(&record));
        let ((body, headers), receipt, offset) = (content(record), receipt.to_string(), offset.0);
        let message = v1::LeasedMessage {
            receipt,
            body,
            headers,
            timestamp_ms,
            offset,
            returns,
            is_redelivered,
            routing_key,
        };
        let (bytes, max) = (field_bytes(&message), self.client_bytes_max);
        if bytes <= max {
            if self.make_room(bytes) {
                self.response.messages.push(message);
                self.chosen.push(delivery);
            }
            return;
        }
        let text = format!(
            "the message at offset {offset} needs {bytes} bytes, but max_message_bytes is {max}: raise it, together \
             with the limit of the gRPC channel"
        );
        let error = v1::ErrorDetail::new(ErrorCode::MessageTooLarge, text).with_topic(queue);
        if self.make_room(field_bytes(&error)) {
            self.response.errors.push(error);
            let delay = return_delay::too_large(returns);
            self.outcomes.push((delivery, Outcome::Returned { delay }));
        }
    }

    fn make_room(&mut self, bytes: usize) -> bool {
        self.is_full = self.bytes > 0 && self.bytes + bytes > self.reserved_bytes;
        self.bytes += bytes;
        !self.is_full
    }
}

/// Returns the size of an entry in the response, with its tag and its length.
fn field_bytes(entry: &impl Message) -> usize {
    let bytes = entry.encoded_len();
    1 + prost::length_delimiter_len(bytes) + bytes
}
