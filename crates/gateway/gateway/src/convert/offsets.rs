//! Converts the lookups of `ListOffsets` and their results, in both directions.

use highwater_broker::{BrokerError, FoundOffset, OffsetLookup, OffsetQuery};
use highwater_proto::v1;
use highwater_proto::v1::offset_query::Query;
use highwater_proto::v1::offset_result::Result as Outcome;
use highwater_types::{Offset, PartitionIndex, TimestampMs};

use super::broker_error::{detail, from_detail};
use super::{read_epoch, write_epoch};
use crate::forward::missing_result;

pub(crate) fn read_lookup(query: v1::OffsetQuery) -> Result<OffsetLookup, BrokerError> {
    let partition = PartitionIndex(query.partition);
    let wrong = |message: String| BrokerError::invalid_request(message).with_partition(partition);
    let query = match query.query {
        Some(Query::TimestampMs(time)) => OffsetQuery::AtTime(TimestampMs(time)),
        Some(Query::EndOfEpoch(epoch)) => {
            let epoch = read_epoch(epoch).map_err(|error| error.with_partition(partition))?;
            OffsetQuery::EndOfEpoch(epoch)
        }
        Some(Query::Place(place)) => match v1::OffsetPlace::try_from(place) {
            Ok(v1::OffsetPlace::Earliest) => OffsetQuery::Earliest,
            Ok(v1::OffsetPlace::Latest) => OffsetQuery::LastStable,
            Ok(v1::OffsetPlace::MaxTimestamp) => OffsetQuery::MaxTimestamp,
            Ok(v1::OffsetPlace::Unspecified) | Err(_) => {
                return Err(wrong(format!("{place} is not a valid place")));
            }
        },
        None => return Err(wrong("the query has no place, timestamp_ms or end_of_epoch".to_owned())),
    };
    Ok(OffsetLookup::new(partition, query))
}

/// A query that only Kafka's protocol has becomes an empty one, which the leader refuses.
pub(crate) fn write_lookup(lookup: OffsetLookup) -> v1::OffsetQuery {
    let place = |place: v1::OffsetPlace| Some(Query::Place(place.into()));
    let query = match lookup.query {
        OffsetQuery::Earliest => place(v1::OffsetPlace::Earliest),
        OffsetQuery::LastStable => place(v1::OffsetPlace::Latest),
        OffsetQuery::MaxTimestamp => place(v1::OffsetPlace::MaxTimestamp),
        OffsetQuery::AtTime(time) => Some(Query::TimestampMs(time.0)),
        OffsetQuery::EndOfEpoch(epoch) => write_epoch(epoch).map(Query::EndOfEpoch),
        OffsetQuery::Latest
        | OffsetQuery::EarliestLocal
        | OffsetQuery::LatestTiered
        | OffsetQuery::EarliestPendingUpload => None,
    };
    v1::OffsetQuery { partition: lookup.partition.0, query }
}

pub(crate) fn read_result(result: v1::OffsetResult) -> Result<FoundOffset, BrokerError> {
    match result.result.ok_or_else(missing_result)? {
        Outcome::Found(found) => Ok(FoundOffset {
            offset: found.offset.map(Offset),
            ends: found.high_watermark.map(|_| found.log_ends()),
            timestamp: found.timestamp_ms.map(TimestampMs),
            leader_epoch: found.leader_epoch.map(read_epoch).transpose()?,
        }),
        Outcome::Error(error) => Err(from_detail(error)),
    }
}

pub(crate) fn write_result(
    partition: PartitionIndex,
    found: Result<FoundOffset, BrokerError>,
) -> v1::OffsetResult {
    let result = match found {
        Ok(found) => Outcome::Found(v1::FoundOffset {
            offset: found.offset.map(|offset| offset.0),
            records_end: found.ends.and_then(|ends| ends.records_end).map(|offset| offset.0),
            high_watermark: found.ends.map(|ends| ends.high_watermark.offset().0),
            timestamp_ms: found.timestamp.map(|time| time.0),
            leader_epoch: found.leader_epoch.and_then(write_epoch),
        }),
        Err(error) => Outcome::Error(detail(error)),
    };
    v1::OffsetResult { partition: partition.0, result: Some(result) }
}
