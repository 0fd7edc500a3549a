//! Reads the committed records of one partition from its leader.

use std::time::Duration;

use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use highwater_kafka_wire::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use highwater_types::Offset;

use crate::MoveError;
use crate::batches::Committed;
use crate::error::check;
use crate::kafka::Kafka;
use crate::survey::{Partition, READ_COMMITTED};

/// Few round trips, and still little memory beside an object.
pub(crate) const LARGE_FETCH_BYTES: i32 = 4 << 20;
/// Kafka always returns the first batch whole.
pub(crate) const ONE_BATCH_BYTES: i32 = 1;
/// A fetch only waits if a new leader does not know its end yet.
const WAIT_MS: i32 = 500;

impl Partition {
    /// Always advances. Fails once the partition has another leader, because that may have truncated it.
    pub(crate) async fn fetch(
        &self,
        kafka: &Kafka,
        from: Offset,
        bytes_max: i32,
    ) -> Result<Committed, MoveError> {
        let partitions = vec![FetchPartition {
            partition: self.index,
            current_leader_epoch: self.leader_epoch,
            fetch_offset: from.0,
            partition_max_bytes: bytes_max,
            ..Default::default()
        }];
        let request = FetchRequest {
            max_wait_ms: WAIT_MS,
            min_bytes: 1,
            isolation_level: READ_COMMITTED,
            topics: vec![FetchTopic { topic: self.topic.clone(), partitions, ..Default::default() }],
            ..Default::default()
        };
        loop {
            let answer: FetchResponse = kafka.call(self.leader, Api::Fetch, &request).await?;
            let data =
                answer.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
            for code in [answer.error_code, data.error_code] {
                check(code, || format!("read {self} at offset {from}"))?;
            }
            let records = data.records.and_then(|records| records.0.into_iter().next()).unwrap_or_default();
            let committed =
                Committed::of(&records, data.aborted_transactions.unwrap_or_default(), from).map_err(
                    |(offset, reason)| MoveError::Record { partition: self.to_string(), offset, reason },
                )?;
            match u64::try_from(answer.throttle_time_ms) {
                _ if committed.next > from => return Ok(committed),
                // Kafka answers without records if they would exceed a quota.
                Ok(pause_ms @ 1..) => tokio::time::sleep(Duration::from_millis(pause_ms)).await,
                _ => return Err(MoveError::NoAnswer { what: format!("{self} at offset {from}") }),
            }
        }
    }

    /// Returns true unless the batch that ends at `next` still has this checksum, or has expired (M5). Without ids for topics,
    /// only the records show that one was deleted and created again. Compaction of that batch looks the same.
    pub(crate) async fn may_be_recreated(
        &self,
        kafka: &Kafka,
        next: Offset,
        checksum: Option<u32>,
    ) -> Result<bool, MoveError> {
        if next <= self.start || next > self.stable_end {
            return Ok(next > self.stable_end);
        }
        let last = self.fetch(kafka, Offset(next.0 - 1), ONE_BATCH_BYTES).await?;
        Ok((last.next, last.checksum) != (next, checksum))
    }

    /// Returns whether Kafka has lost records below `next`, the last of which had this epoch (M5).
    pub(crate) async fn is_truncated(
        &self,
        kafka: &Kafka,
        next: Offset,
        epoch: i32,
    ) -> Result<bool, MoveError> {
        if next > self.end || next <= self.start || epoch < 0 || epoch >= self.leader_epoch {
            return Ok(next > self.end || epoch > self.leader_epoch);
        }
        let query = OffsetForLeaderPartition {
            partition: self.index,
            current_leader_epoch: self.leader_epoch,
            leader_epoch: epoch,
        };
        let topics = vec![OffsetForLeaderTopic { topic: self.topic.clone(), partitions: vec![query] }];
        let request = OffsetForLeaderEpochRequest { replica_id: -1, topics };
        let answer: OffsetForLeaderEpochResponse =
            kafka.call(self.leader, Api::OffsetForLeaderEpoch, &request).await?;
        let found = answer.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let found = found.ok_or_else(|| MoveError::NoAnswer { what: format!("the epochs of {self}") })?;
        check(found.error_code, || format!("list the epochs of {self}"))?;
        Ok(found.leader_epoch != epoch || found.end_offset < next.0)
    }
}
