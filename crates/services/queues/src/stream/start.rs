//! Finds the offset at which a consumer starts to read a stream.

use std::ops::Range;

use highwater_broker::{BrokerError, OffsetQuery};
use highwater_gateway::leader_calls::{FetchFormat, PartitionFetch};
use highwater_records::split_batches;
use highwater_types::{ErrorCode, Offset, TimestampMs};

use super::reader::Position;
use crate::engine::READ_BYTES;
use crate::leader_calls::find_ends;
use crate::record_source::Source;

/// The first message that a consumer of a stream wants.
#[derive(Debug, Clone, Copy)]
pub enum StreamStart {
    /// The next one that is published.
    Next,
    /// The first one of the last batch.
    Last,
    /// The first one with this offset or a higher one, even if it does not exist yet.
    Offset(Offset),
    /// The first one that was written at this time or later, or else the next one.
    Time(TimestampMs),
    /// The same, for the time this many milliseconds ago.
    AgeMs(u64),
}

impl StreamStart {
    pub(super) async fn find(self, source: &Source) -> Result<Position, BrokerError> {
        let Source { broker, queue, .. } = source;
        let log = find_ends(source.leader_calls(), queue).await?;
        let since = |time_ms: i64| {
            let query = OffsetQuery::AtTime(TimestampMs(time_ms.max(0)));
            source.leader_calls().find_offset(queue.partition_id(), query)
        };
        let (found, wanted_from) = match self {
            Self::Next => (None, Offset::ZERO),
            Self::Last => (last_batch(source, log.start..log.end).await?, Offset::ZERO),
            Self::Offset(offset) => (Some(offset), offset),
            Self::Time(time) => (since(time.0).await?, Offset::ZERO),
            Self::AgeMs(age) => {
                (since(broker.clock().now().0.saturating_sub_unsigned(age)).await?, Offset::ZERO)
            }
        };
        let next = found.unwrap_or(log.end).min(log.end).max(log.start);
        Ok(Position { next, wanted_from, epoch: log.epoch })
    }
}

/// Returns where the last batch with messages begins. A log can end with markers and aborted records, so this looks
/// back in growing steps.
async fn last_batch(source: &Source, mut unsearched: Range<Offset>) -> Result<Option<Offset>, BrokerError> {
    let (mut found, mut step) = (None, 1_i64);
    while found.is_none() && !unsearched.is_empty() {
        let from = Offset(unsearched.end.0.saturating_sub(step)).max(unsearched.start);
        let mut offset = from;
        while offset < unsearched.end {
            let query =
                PartitionFetch { format: FetchFormat::Batches, ..PartitionFetch::records(offset, READ_BYTES) };
            let data = match source.fetch(query).await {
                Ok(data) if data.next_offset > offset => data,
                Err(error) if error.code != ErrorCode::OffsetOutOfRange => return Err(error),
                _ => {
                    return Err(BrokerError::new(
                        ErrorCode::OffsetNotAvailable,
                        "the stream has just changed; try again",
                    ));
                }
            };
            let batches = data.batches.into_iter().flat_map(split_batches).map_while(Result::ok);
            let starts = batches.map(|batch| batch.base_offset()).filter(|start| *start < unsearched.end);
            (found, offset) = (starts.max().or(found), data.next_offset);
        }
        (unsearched.end, step) = (from, step.saturating_mul(2));
    }
    Ok(found)
}
