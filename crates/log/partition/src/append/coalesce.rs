//! Combines the queued records of several requests into one batch, so that small requests share the cost of a
//! log entry. The records keep their order, and each request gets the offset of its own first record.

use std::collections::VecDeque;

use highwater_records::{Batch, BatchBuilder, BatchHeader, RecordsError};
use highwater_types::TimestampMs;
use highwater_types::limits::BATCH_RECORDS_MAX;

use super::{Request, Work};
use crate::new_record::NewRecord;

/// Maximum size of a batch built from several requests.
pub(super) const COALESCED_BATCH_BYTES_MAX: usize = 1 << 20;

/// The requests at the head of the queue that form one batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Run {
    /// Number of requests.
    pub(super) requests: usize,
    /// Whether the batch is complete: either it is full, or the next request contains a batch built by a
    /// producer.
    pub(super) is_closed: bool,
}

impl Run {
    /// Selects as many requests from the head of the queue as fit into one batch. Stops before a request that
    /// contains a producer-built batch. If the first request contains individual records, it is always
    /// selected, even if it exceeds the limits on its own.
    pub(super) fn at_head(queue: &VecDeque<Request>, batch_bytes_max: usize) -> Self {
        let bytes_max = batch_bytes_max.min(COALESCED_BATCH_BYTES_MAX);
        let (mut bytes, mut records) = (BatchHeader::LEN, 0);
        for (requests, request) in queue.iter().enumerate() {
            let Work::Records(more) = &request.work else {
                return Self { requests, is_closed: true };
            };
            bytes += request.bytes;
            records += more.len();
            if requests > 0 && (bytes > bytes_max || records > BATCH_RECORDS_MAX) {
                return Self { requests, is_closed: true };
            }
        }
        Self { requests: queue.len(), is_closed: false }
    }
}

/// Builds a batch from all `records`. Records without a timestamp get `now`.
pub(super) fn build_batch<'a>(
    records: impl IntoIterator<Item = &'a NewRecord>,
    now: TimestampMs,
) -> Result<Batch, RecordsError> {
    let mut builder = BatchBuilder::new();
    for record in records {
        builder.append(
            record.key.as_deref(),
            record.value.as_deref(),
            &record.headers,
            record.timestamp.unwrap_or(now),
        )?;
    }
    builder.build()
}
