//! Keeps a consumer that has run through a restore from committing a position among the lost records.
//!
//! ```text
//! offsets             0  1  2  3  4  5
//! the lost cluster    a  b  c  d  e       the consumer commits 5, with the leader epoch of e
//! the restored one    a  b  c  x  y  z    that epoch ends at 3, so 3 is stored
//! ```
//!
//! The commit is lowered and not refused, because the consumer has really processed the records that were restored.
//! Without an epoch, a lost position shows only while it is beyond the end of the log.

use std::collections::BTreeMap;

use futures_util::future::{BoxFuture, try_join_all};
use highwater_broker::{BrokerError, NewOffset, OffsetLookup, OffsetQuery, TopicRef};
use highwater_consumer_groups::Committer;
use highwater_types::{ErrorCode, LeaderEpoch, Offset};

use crate::Session;
use crate::leader_calls::LeaderCalls;

/// Offsets of one topic, each with the query for an end that it should not pass.
type Positions<'a> = Vec<(&'a mut NewOffset, OffsetLookup)>;
/// Offsets, each with the end that it has passed.
type Beyond<'a> = Vec<(&'a mut NewOffset, Offset)>;

impl Session {
    /// Asks the partitions' leaders only about offsets that may be from before a restore.
    pub(crate) fn lower_lost_positions<'a>(
        &'a self,
        committer: &'a Committer,
        offsets: &'a mut [NewOffset],
    ) -> BoxFuture<'a, Result<(), BrokerError>> {
        Box::pin(async move {
            // A member has joined since the restore, and has then started from the group's offsets.
            if *committer == Committer::Outsider {
                for (new, _) in self.find_beyond(offsets, end_of_log_without_epoch).await? {
                    new.leader_epoch = self.broker.groups().last_epoch_before_restore(&new.partition);
                    // It may also be a mistake, months later. That must not send the group back to the restore.
                    new.may_rewind = false;
                }
            }
            for (new, end) in self.find_beyond(offsets, end_of_lost_epoch).await? {
                (new.offset, new.leader_epoch) = (end, None);
            }
            Ok(())
        })
    }

    /// Looks only at restored partitions. `end` gets the last epoch before the restore, and chooses what to compare with.
    fn find_beyond<'a>(
        &'a self,
        offsets: &'a mut [NewOffset],
        end: fn(&NewOffset, LeaderEpoch) -> Option<OffsetQuery>,
    ) -> BoxFuture<'a, Result<Beyond<'a>, BrokerError>> {
        let mut topics: BTreeMap<String, Positions<'a>> = BTreeMap::new();
        for new in offsets {
            if let Some(last) = self.broker.groups().last_epoch_before_restore(&new.partition)
                && let Some(query) = end(new, last)
            {
                let query = OffsetLookup::new(new.partition.index, query);
                topics.entry(new.partition.topic.name.clone()).or_default().push((new, query));
            }
        }
        let finding: Vec<_> =
            topics.into_iter().map(|(topic, positions)| self.find_beyond_in_topic(topic, positions)).collect();
        Box::pin(async move {
            let found = try_join_all(finding).await?;
            Ok(found.into_iter().flatten().collect())
        })
    }

    fn find_beyond_in_topic<'a>(
        &'a self,
        topic: String,
        positions: Positions<'a>,
    ) -> BoxFuture<'a, Result<Beyond<'a>, BrokerError>> {
        let lookups: Vec<_> = positions.iter().map(|(_, lookup)| *lookup).collect();
        Box::pin(async move {
            let calls = LeaderCalls::of_node(&self.broker, &self.forwarding);
            let listed = calls.list_offsets_briefly(&TopicRef::named(topic), &lookups).await;
            let listed = listed.map_err(|error| if error.code.is_retriable() { unchecked() } else { error })?;
            let mut beyond = Vec::new();
            for ((new, _), found) in positions.into_iter().zip(listed) {
                let found = found.map_err(|_| unchecked())?;
                // The latest offset stops at an open transaction, and a consumer may read past that.
                let end = found.ends.map(|ends| ends.high_watermark.offset()).or(found.offset);
                if let Some(end) = end.filter(|end| *end < new.offset) {
                    beyond.push((new, end));
                }
            }
            Ok(beyond)
        })
    }
}

fn end_of_log_without_epoch(new: &NewOffset, _: LeaderEpoch) -> Option<OffsetQuery> {
    known_epoch(new).is_none().then_some(OffsetQuery::LastStable)
}

fn end_of_lost_epoch(new: &NewOffset, last: LeaderEpoch) -> Option<OffsetQuery> {
    known_epoch(new).filter(|epoch| *epoch <= last).map(OffsetQuery::EndOfEpoch)
}

/// Some clients send 0 when they know no epoch.
fn known_epoch(new: &NewOffset) -> Option<LeaderEpoch> {
    new.leader_epoch.filter(|epoch| epoch.0 > 0)
}

fn unchecked() -> BrokerError {
    let message = "an offset may be from before the cluster's restore, and its partition has no leader to check it; try again";
    BrokerError::new(ErrorCode::Unavailable, message)
}
