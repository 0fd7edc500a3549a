//! Notices that a log has lost records that a cursor or a subscription has passed, as in a restore or a power cut.
//!
//! ```text
//! offsets         0  1  2  3  4  5
//! the lost log    a  b  c  d  e       the cursor stands at 5, in leader epoch 7
//! the log now     a  b  c  x  y  z    epoch 7 ends at 3, so the cursor fails
//! ```
//!
//! A log goes on in a new epoch after each loss, so a leader is asked only if its epoch is not the cursor's. The cursor is
//! never moved instead, because its client may have built a state from the lost records.
//!
//! Invariant: a position gets another epoch only after this check.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, FoundOffset, OffsetLookup, OffsetQuery};
use highwater_proto::v1;
use highwater_types::{ErrorCode, LeaderEpoch, PartitionIndex};

use super::Topic;
use super::cursor::Cursor;
use crate::ReadSession;
use highwater_gateway::forward::missing_result;
use highwater_gateway::{convert, to};

const ADVICE: &str =
    "discard what you have made of them, and read again without the cursor or offset that you have";

/// A reader relies on the records below an offset, as they were in an epoch.
#[derive(Clone, Copy)]
pub(crate) struct Reliance {
    pub(crate) partition: u32,
    pub(crate) offset: i64,
    /// 0 if it is unknown. A loss then shows only while the log ends before the offset.
    pub(crate) leader_epoch: u32,
}

/// Why partitions could not be checked.
pub(super) type Unchecked = BTreeMap<u32, BrokerError>;

impl Reliance {
    /// Returns whether a leader's answer calls for a check, given its epoch or its error.
    pub(crate) fn is_in_doubt(self, answer: Result<Option<LeaderEpoch>, &BrokerError>) -> bool {
        self.can_be_checked()
            && match answer {
                Ok(epoch) => epoch.is_some() && epoch_or_0(epoch) != self.leader_epoch,
                Err(error) => error.code == ErrorCode::OffsetOutOfRange,
            }
    }

    fn can_be_checked(self) -> bool {
        self.leader_epoch > 0 && self.offset > 0
    }

    fn lost_from(self, topic: &Topic, end: i64) -> BrokerError {
        let Self { partition, offset, .. } = self;
        let message = format!(
            "the reader stands at offset {offset} in partition {partition}, but the log has lost its records from \
             offset {end} on, as in a restore or a power cut, and new ones get their offsets: {ADVICE}"
        );
        out_of_range(topic, message).with_partition(PartitionIndex(partition))
    }
}

impl ReadSession {
    /// Fails if a log has lost records that the reader relies on.
    pub(super) fn check_logs<'a>(
        &'a self,
        topic: &'a Topic,
        mut reliances: Vec<Reliance>,
    ) -> BoxFuture<'a, Result<Unchecked, BrokerError>> {
        reliances.retain(|at| at.can_be_checked());
        Box::pin(async move {
            let (ends, mut unchecked) = (self.ends_of_epochs(topic, &reliances).await, Unchecked::new());
            for (at, end) in reliances.into_iter().zip(ends) {
                match end {
                    Ok(Some(end)) if end >= at.offset => {}
                    Ok(Some(end)) => return Err(at.lost_from(topic, end)),
                    Ok(None) => {
                        return Err(of_other_history(topic).with_partition(PartitionIndex(at.partition)));
                    }
                    Err(error) => _ = unchecked.insert(at.partition, error),
                }
            }
            Ok(unchecked)
        })
    }

    /// Returns the reader's offset, or that of the first lost record below it. Another history shares no record for sure.
    pub(crate) async fn last_valid_offset(&self, topic: &Topic, at: Reliance) -> Result<i64, BrokerError> {
        if !at.can_be_checked() {
            return Ok(at.offset);
        }
        let end = self.ends_of_epochs(topic, &[at]).await.pop().ok_or_else(missing_result)??;
        Ok(end.unwrap_or(0).min(at.offset))
    }

    /// Returns where each reader's epoch ends in its log, or `None` if the leader has not even reached that epoch.
    async fn ends_of_epochs(
        &self,
        topic: &Topic,
        reliances: &[Reliance],
    ) -> Vec<Result<Option<i64>, BrokerError>> {
        let query = |at: &Reliance| {
            let epoch = LeaderEpoch(at.leader_epoch.try_into().unwrap_or(i32::MAX));
            vec![OffsetLookup::new(PartitionIndex(at.partition), OffsetQuery::EndOfEpoch(epoch))]
        };
        let queries: Vec<_> = reliances.iter().map(query).collect();
        let end = |found: Vec<FoundOffset>| found[0].offset.map(|end| end.0);
        self.look_up(topic, &queries).await.into_iter().map(|answer| answer.map(end)).collect()
    }

    /// Like [`ReadSession::check_logs`], but also fails if a log cannot be checked.
    pub(crate) async fn require_logs(
        &self,
        topic: &Topic,
        reliances: Vec<Reliance>,
    ) -> Result<(), BrokerError> {
        self.check_logs(topic, reliances).await?.into_values().next().map_or(Ok(()), Err)
    }

    /// Fails with `OFFSET_MISMATCH` if a write's condition rests on a read of records that are lost. Call this before each
    /// write. Asks a leader only if the topic was restored, or a partition has had an election, since that read.
    pub async fn check_cursor_of(&self, write: &v1::WriteRequest) -> Result<(), BrokerError> {
        if write.cursor.is_empty() {
            return Ok(());
        }
        self.rights().require(to::Produce, &write.topic)?;
        let checked = Box::pin(self.check_cursor(&write.topic, Cursor::parse(&write.cursor)?)).await;
        checked.map_err(|error| match error.code {
            ErrorCode::OffsetOutOfRange | ErrorCode::UnknownTopicId => {
                let message = format!("the write rests on an outdated read: {}", error.message);
                BrokerError { code: ErrorCode::OffsetMismatch, message, ..error }
            }
            _ => error,
        })
    }

    async fn check_cursor(&self, name: &str, cursor: Cursor) -> Result<(), BrokerError> {
        let id = convert::topic_id(&cursor.topic_id)?;
        if self.topic_to_read(name, Some(id), 0).await?.topic != id {
            return Err(BrokerError::new(ErrorCode::UnknownTopicId, "its cursor is for another topic"));
        }
        let topic = Topic { name: name.to_owned(), id: cursor.topic_id };
        let positions = cursor.partitions.into_iter().zip(cursor.offsets).zip(cursor.leader_epochs);
        let mut reliances: Vec<_> = positions
            .map(|((partition, offset), leader_epoch)| Reliance { partition, offset, leader_epoch })
            .collect();
        if cursor.restored_at_ms == Some(self.restored_at_ms(&topic)) {
            reliances.retain(|at| {
                let known = self.broker.partitions().known_leader(name, PartitionIndex(at.partition));
                known.is_none_or(|(_, epoch)| u32::try_from(epoch.0) != Ok(at.leader_epoch))
            });
        } else {
            self.check_restore(&topic, cursor.restored_at_ms, reliances.clone()).await?;
        }
        self.require_logs(&topic, reliances).await
    }

    /// Returns when the topic was restored with its cluster, or 0.
    pub(super) fn restored_at_ms(&self, topic: &Topic) -> i64 {
        let source = self.broker.cluster().restored_from(&topic.name);
        source.and_then(|source| source.with_cluster).map_or(0, |time| time.0.0)
    }

    /// Checks a cursor from before the topic's restore at once, also in partitions whose turn comes later. `restored_at_ms`
    /// is that of the cursor. If the cursor is sure to be that old, returns how many partitions were restored.
    pub(super) async fn check_restore(
        &self,
        topic: &Topic,
        restored_at_ms: Option<i64>,
        reliances: Vec<Reliance>,
    ) -> Result<Option<u32>, BrokerError> {
        let Some(source) = self.broker.cluster().restored_from(&topic.name) else { return Ok(None) };
        if restored_at_ms == Some(self.restored_at_ms(topic)) {
            return Ok(None);
        }
        if let Some(restored_at_ms) = restored_at_ms {
            // The point cannot be of the cursor's cluster. The epochs would not show that, as the point has only older ones.
            if restored_at_ms > source.point.at.0 {
                return Err(of_other_history(topic));
            }
            // Nor would they here, because a partition that is added again counts its epochs from 1.
            if let Some(at) = reliances.iter().find(|at| at.partition >= source.partitions && at.offset > 0) {
                return Err(at.lost_from(topic, 0));
            }
        }
        // A partition that has no leader now is checked when it is read.
        self.check_logs(topic, reliances).await?;
        Ok(restored_at_ms.and(Some(source.partitions)))
    }
}

/// Converts a leader's epoch to that of a position.
pub(crate) fn epoch_or_0(epoch: Option<LeaderEpoch>) -> u32 {
    epoch.and_then(|epoch| epoch.0.try_into().ok()).unwrap_or(0)
}

fn of_other_history(topic: &Topic) -> BrokerError {
    let message = format!(
        "the position is from a history of the topic that this cluster does not continue, as after a second restore or a \
         recovery, so records that it has passed may be lost: {ADVICE}"
    );
    out_of_range(topic, message)
}

fn out_of_range(topic: &Topic, message: String) -> BrokerError {
    BrokerError::new(ErrorCode::OffsetOutOfRange, message).with_topic(&topic.name)
}
