//! Limits a queue on a compacted topic. Compaction removes messages that the coordinator has already counted, so the
//! upkeep reads the queue again before it drops any.

use highwater_broker::BrokerError;
use highwater_consumer_groups::share::{PartitionLog, upkeep_member};
use highwater_routing::Overflow;
use highwater_types::Offset;
use tokio::time::Instant;

use super::QueueUpkeep;

/// A recount is valid for this many times as long as it took. Otherwise, a long queue that stays full would keep a core
/// busy.
const VALID_FACTOR: u32 = 10;

/// Result of reading a queue again.
pub(super) struct Recount {
    waiting_max: u64,
    /// Messages from this offset on push none out before the next recount.
    end: Offset,
    valid_until: Instant,
}

impl QueueUpkeep {
    /// Like [`QueueUpkeep::waiting_max`], but also for the maximum length. Returns `None` if nothing has to be dropped.
    pub(super) async fn recounted_waiting_max(
        &mut self,
        log: PartitionLog,
    ) -> Result<Option<(u64, Offset)>, BrokerError> {
        if self.recount.as_ref().is_none_or(|recount| recount.valid_until <= Instant::now()) {
            self.recount = self.recount_if_too_long(log).await?;
        }
        Ok(self.recount.as_ref().map(|recount| (recount.waiting_max, recount.end)))
    }

    async fn recount_if_too_long(&mut self, log: PartitionLog) -> Result<Option<Recount>, BrokerError> {
        let Some(limit) = self.lowest_limit().await? else { return Ok(None) };
        let calls = &self.engine.0.calls;
        let backlog = calls.count(&self.topic.name, log, Some(upkeep_member())).await?;
        if backlog.waiting <= limit {
            return Ok(None);
        }
        let began = Instant::now();
        let first = backlog.floor.unwrap_or(log.start).max(log.start);
        let end = calls.check_again(&self.group, &self.topic, log, first).await?;
        let valid_until = Instant::now() + began.elapsed() * VALID_FACTOR;
        // Without the removed messages, others may fit into the total size.
        let limit = self.lowest_limit().await?;
        Ok(limit.map(|waiting_max| Recount { waiting_max, end, valid_until }))
    }

    /// Returns the number of messages above which the queue drops the oldest, for their number or their size.
    async fn lowest_limit(&mut self) -> Result<Option<u64>, BrokerError> {
        let by_size = self.waiting_max().await?.map(|(messages, _)| messages);
        let options = &self.queue.properties.options;
        let by_number = options.messages_max.filter(|_| options.overflow == Overflow::DropHead);
        Ok(by_size.into_iter().chain(by_number).min())
    }
}
