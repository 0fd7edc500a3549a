//! `ListOffsets`: finds offsets by position or timestamp, in the partitions that this node leads.

use highwater_gateway::{BrokerError, FoundOffset, Grant, OffsetLookup, OffsetQuery, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopic, ListOffsetsTopicResponse,
};
use highwater_types::{LeaderEpoch, PartitionIndex, TimestampMs};

use crate::errors;
use crate::fetch::{READ_COMMITTED, known_epoch};
use crate::handler::{Call, Handler};

/// Parses the timestamp in a request. Negative values select special positions, such as the end of the log.
/// Returns `None` for a value that the request's version does not define.
fn parse_query(timestamp: i64, version: i16) -> Option<OffsetQuery> {
    let (since, query) = match timestamp {
        0.. => (0, OffsetQuery::AtTime(TimestampMs(timestamp))),
        -1 => (0, OffsetQuery::Latest),
        -2 => (0, OffsetQuery::Earliest),
        -3 => (7, OffsetQuery::MaxTimestamp),
        -4 => (8, OffsetQuery::EarliestLocal),
        -5 => (9, OffsetQuery::LatestTiered),
        -6 => (11, OffsetQuery::EarliestPendingUpload),
        _ => return None,
    };
    (version >= since).then_some(query)
}

impl Handler {
    pub(crate) async fn list_offsets(&self, call: &Call, request: ListOffsetsRequest) -> ListOffsetsResponse {
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in request.topics {
            let partitions = match call.session.grant(to::DescribeTopic, &topic.name) {
                Ok(grant) => {
                    self.list_offsets_of(
                        &grant,
                        &topic,
                        call.version.number,
                        request.isolation_level == READ_COMMITTED,
                    )
                    .await
                }
                Err(error) => {
                    let error_code = errors::read_code(&error).code();
                    let denied = |asked| ListOffsetsPartitionResponse { error_code, ..nothing_found(asked) };
                    topic.partitions.iter().map(denied).collect()
                }
            };
            topics.push(ListOffsetsTopicResponse { name: topic.name, partitions });
        }
        ListOffsetsResponse { topics, ..Default::default() }
    }

    /// Finds the requested offsets in the partitions of one topic.
    async fn list_offsets_of(
        &self,
        grant: &Grant<'_, to::DescribeTopic>,
        topic: &ListOffsetsTopic,
        version: i16,
        reads_committed: bool,
    ) -> Vec<ListOffsetsPartitionResponse> {
        let mut responses: Vec<_> = topic.partitions.iter().map(nothing_found).collect();
        let (mut lookups, mut places) = (Vec::new(), Vec::new());
        for (place, partition) in topic.partitions.iter().enumerate() {
            match parse_query(partition.timestamp, version) {
                Some(query) => {
                    places.push(place);
                    lookups.push(OffsetLookup {
                        partition: partition_index(partition.partition_index),
                        leader_epoch: known_epoch(partition.current_leader_epoch),
                        query: if reads_committed && query == OffsetQuery::Latest {
                            OffsetQuery::LastStable
                        } else {
                            query
                        },
                    });
                }
                None => responses[place].error_code = Kafka::UnsupportedVersion.code(),
            }
        }

        // A search must not find a record of an open transaction.
        let searches = |lookup: &OffsetLookup| {
            reads_committed && !matches!(lookup.query, OffsetQuery::Earliest | OffsetQuery::LastStable)
        };
        let (searched, ends): (Vec<usize>, Vec<_>) = places
            .iter()
            .zip(&lookups)
            .filter(|(_, lookup)| searches(lookup))
            .map(|(place, lookup)| (*place, OffsetLookup { query: OffsetQuery::LastStable, ..*lookup }))
            .unzip();
        for (place, result) in places.into_iter().zip(look_up(grant, lookups).await) {
            match result {
                Ok(found) => add_found(&mut responses[place], &found),
                Err(error) => responses[place].error_code = errors::read_code(&error).code(),
            }
        }
        for (place, end) in searched.into_iter().zip(look_up(grant, ends).await) {
            match end {
                Ok(end)
                    if end.offset.is_some_and(|end| responses[place].offset < end.0)
                        || responses[place].error_code != 0 => {}
                Ok(_) => responses[place] = nothing_found(&topic.partitions[place]),
                Err(error) => responses[place].error_code = errors::read_code(&error).code(),
            }
        }
        responses
    }
}

async fn look_up(
    grant: &Grant<'_, to::DescribeTopic>,
    lookups: Vec<OffsetLookup>,
) -> Vec<Result<FoundOffset, BrokerError>> {
    match lookups.len() {
        0 => Vec::new(),
        count => grant
            .list_offsets(None, lookups)
            .await
            .map_or_else(|error| vec![Err(error); count], |listed| listed.results),
    }
}

/// Converts a partition index from a request. A negative index becomes an index that no partition has.
pub(crate) fn partition_index(index: i32) -> PartitionIndex {
    PartitionIndex(u32::try_from(index).unwrap_or(u32::MAX))
}

fn nothing_found(wanted: &ListOffsetsPartition) -> ListOffsetsPartitionResponse {
    ListOffsetsPartitionResponse { partition_index: wanted.partition_index, ..Default::default() }
}

fn add_found(response: &mut ListOffsetsPartitionResponse, found: &FoundOffset) {
    response.offset = found.offset.map_or(-1, |offset| offset.0);
    response.timestamp = found.timestamp.unwrap_or(TimestampMs::NONE).0;
    response.leader_epoch = found.leader_epoch.unwrap_or(LeaderEpoch(-1)).0;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_supported_since_the_version_that_defined_them() {
        for (timestamp, since) in [(-1, 1), (-2, 1), (-3, 7), (-4, 8), (-5, 9), (-6, 11)] {
            let supported: Vec<i16> =
                (1..=11).filter(|version| parse_query(timestamp, *version).is_some()).collect();
            assert_eq!(supported, (since..=11).collect::<Vec<i16>>(), "{timestamp}");
        }
        assert!(parse_query(-7, 11).is_none());
    }
}
