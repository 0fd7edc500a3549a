//! Keeps a new or replaced leader from reporting its own end as that of the partition.
//!
//! Kafka's protocol cannot mark a watermark as inexact, and clients report the end of the partition once their position
//! equals it. So records that reach such a watermark come with an end beyond them. A read without records gets the end
//! that `ListOffsets` would give, or its error.

use std::time::Duration;

use highwater_gateway::{BrokerError, OffsetLookup, OffsetQuery, PartitionRead, TopicRef, to};
use highwater_kafka_wire::messages::fetch::FetchRequest;
use highwater_types::{ErrorCode, HighWatermark, LastStableOffset, LogEnds, PartitionIndex};
use tokio::time::{Instant, sleep};

use super::{Reads, isolation_of};
use crate::handler::{Call, Handler};

/// A new leader knows its end after one round of replication. An error would cost more: librdkafka then pauses the
/// partition for 500 ms.
const NEW_LEADER_WAIT: Duration = Duration::from_millis(250);
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// Returns whether the client would take itself to be at an end that may be outdated.
pub(super) fn is_in_doubt(request: &FetchRequest, outcome: &PartitionRead) -> bool {
    outcome.as_ref().is_ok_and(|(fetched, _)| {
        !fetched.high_watermark_is_exact
            && fetched.next_offset
                >= isolation_of(request).end(fetched.last_stable_offset, fetched.high_watermark)
    })
}

impl Handler {
    pub(super) async fn confirm_ends(&self, call: &Call, request: &FetchRequest, reads: &mut Reads) {
        let deadline = Instant::now() + NEW_LEADER_WAIT;
        let outcomes = reads.partitions.iter().zip(&mut reads.outcomes);
        for (partition, outcome) in outcomes.filter(|(_, outcome)| is_in_doubt(request, outcome)) {
            let (Ok(asked), Ok((fetched, _))) = (self.broker_partition(partition), &mut *outcome) else {
                continue;
            };
            // A consumer that names its rack accepts the watermark of a follower, as in Kafka.
            if !request.rack_id.is_empty()
                && self.gateway.cluster().leader_elsewhere(&asked.topic.name, asked.partition).is_some()
            {
                continue;
            }
            // They are committed, so their consumer gets them also while the partition has no majority.
            if !fetched.batches.is_empty() {
                let beyond = fetched.next_offset.next();
                fetched.last_stable_offset = fetched.last_stable_offset.max(LastStableOffset(beyond));
                fetched.high_watermark = fetched.high_watermark.max(HighWatermark(beyond));
                continue;
            }
            match exact_ends(call, &asked.topic, asked.partition, deadline).await {
                Ok(ends) => {
                    (fetched.last_stable_offset, fetched.high_watermark) =
                        (ends.last_stable, ends.high_watermark)
                }
                Err(error) => *outcome = Err(error),
            }
        }
    }
}

async fn exact_ends(
    call: &Call,
    topic: &TopicRef,
    partition: PartitionIndex,
    deadline: Instant,
) -> Result<LogEnds, BrokerError> {
    let grant = call.session.grant(to::DescribeTopic, &topic.name)?;
    let lookup = OffsetLookup { partition, leader_epoch: None, query: OffsetQuery::LastStable };
    loop {
        let mut error = match grant.list_offsets(topic.id, vec![lookup]).await?.results.remove(0) {
            Ok(found) => return Ok(found.ends.expect("the last stable offset comes with all ends")),
            Err(error) if error.code == ErrorCode::OffsetNotAvailable => error,
            Err(error) => return Err(error),
        };
        if Instant::now() >= deadline {
            // Some clients pass `OFFSET_NOT_AVAILABLE` in a fetch on to the application.
            error.code = ErrorCode::LeaderNotAvailable;
            return Err(error);
        }
        sleep(RETRY_INTERVAL).await;
    }
}
