//! Reads a queue's log for its coordinator, and reports the offsets without a message. Runs on the coordinator's node
//! before messages are counted. Never reads a log that is known to have no gaps.

use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::BrokerError;
use highwater_consumer_groups::GroupName;
use highwater_consumer_groups::share::{CheckedOffsets, Gaps, PartitionLog};
use highwater_types::Offset;
use tokio::time::Instant;

use crate::QueueTopic;
use crate::coordinator_calls::CoordinatorCalls;
use crate::engine::READ_BYTES;
use crate::leader_calls::fetch_now;

/// Time after which a check starts no further read, because a client may be waiting. The next check continues there.
const CHECK_TIME: Duration = Duration::from_secs(1);

/// How a check has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum GapCheck {
    /// Nothing more can be checked now.
    Done,
    OutOfTime,
}

impl CoordinatorCalls {
    /// Finishes the gaps of a queue that this node coordinates. Does nothing for other share groups.
    ///
    /// Returns no error, because a queue with an unreadable record must still be counted and purged. Unchecked offsets
    /// make a count too high, but never push a message out.
    pub(crate) fn finish_gaps<'a>(
        &'a self,
        group: &'a GroupName,
        log: PartitionLog,
    ) -> BoxFuture<'a, GapCheck> {
        Box::pin(async move {
            if log.gaps == Gaps::Absent {
                return GapCheck::Done;
            }
            let queue = self.broker.queues().queue_of_topic(log.partition.topic).map(QueueTopic::from);
            let Some(queue) = queue.filter(|queue| queue.name.as_str() == group.as_str()) else {
                return GapCheck::Done;
            };
            self.check_log(group, &queue, log).await.unwrap_or_else(|error| {
                tracing::debug!(queue = %queue.name, %error, "offsets without a message may still be counted");
                GapCheck::Done
            })
        })
    }

    async fn check_log(
        &self,
        group: &GroupName,
        queue: &QueueTopic,
        log: PartitionLog,
    ) -> Result<GapCheck, BrokerError> {
        let groups = self.broker.groups();
        let begin = move || groups.finish_gaps(group.clone(), log, CheckedOffsets::default());
        let mut next = self.with_logs(group, &[log], begin).await?;
        let deadline = Instant::now() + CHECK_TIME;
        while let Some(first) = next {
            if Instant::now() > deadline {
                return Ok(GapCheck::OutOfTime);
            }
            let checked = self.check_from(queue, log, first).await?;
            if checked.offsets.is_empty() {
                break;
            }
            next = groups.finish_gaps(group.clone(), log, checked).await?;
        }
        Ok(GapCheck::Done)
    }

    /// Finishes the gaps from `first` on, also where the log was checked before. Returns the end of what it has read.
    pub(crate) async fn check_again(
        &self,
        group: &GroupName,
        queue: &QueueTopic,
        log: PartitionLog,
        first: Offset,
    ) -> Result<Offset, BrokerError> {
        let mut next = first;
        while next < log.end {
            let checked = self.check_from(queue, log, next).await?;
            if checked.offsets.is_empty() {
                break;
            }
            next = checked.offsets.end;
            self.broker.groups().finish_gaps(group.clone(), log, checked).await?;
        }
        Ok(next)
    }

    /// Reads some offsets of `log`, beginning with `first`. Checks none if the log has got another leader.
    pub(crate) async fn check_from(
        &self,
        queue: &QueueTopic,
        log: PartitionLog,
        first: Offset,
    ) -> Result<CheckedOffsets, BrokerError> {
        let data = fetch_now(self.leader_calls(), queue, first, READ_BYTES).await?;
        if data.leader_epoch != log.epoch {
            return Ok(CheckedOffsets::default());
        }
        let offsets = first..log.end.min(data.next_offset);
        let messages = data.records.iter().map(|record| Offset(record.offset()));
        let (mut next, mut gaps) = (first, Vec::new());
        for end in messages.filter(|offset| offsets.contains(offset)).chain([offsets.end]) {
            gaps.extend((next < end).then_some(next..end));
            next = end.next();
        }
        Ok(CheckedOffsets { offsets, gaps })
    }
}
