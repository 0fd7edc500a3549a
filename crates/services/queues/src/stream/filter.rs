//! Lets a consumer of a stream receive only some of the messages.

use highwater_amqp_wire::Value;
use highwater_records::Record;

use crate::message::read_stored;

const FILTER_VALUE: &str = "x-stream-filter-value";

/// Selects messages by their header `x-stream-filter-value`. Unlike RabbitMQ's filter, it is exact.
pub struct StreamFilter {
    /// In ascending order.
    values: Vec<Vec<u8>>,
    matches_unfiltered: bool,
}

impl StreamFilter {
    /// With `matches_unfiltered`, messages without the header pass too.
    pub fn new(mut values: Vec<Vec<u8>>, matches_unfiltered: bool) -> Self {
        values.sort_unstable();
        Self { values, matches_unfiltered }
    }

    pub(super) fn matches(&self, record: &Record) -> bool {
        let headers = read_stored(record, "").content.properties.headers.unwrap_or_default();
        match headers.get(FILTER_VALUE) {
            Some(Value::LongString(value) | Value::ByteString(value)) => {
                self.values.binary_search_by(|wanted| wanted.as_slice().cmp(value)).is_ok()
            }
            _ => self.matches_unfiltered,
        }
    }
}
