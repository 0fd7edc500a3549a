//! Sizes of a queue's messages, for queues that limit their total size. A size is four bytes in memory.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use highwater_broker::BrokerError;
use highwater_consumer_groups::share::{PartitionLog, ShareBacklog};
use highwater_consumer_groups::{GroupName, MemberId};
use highwater_proto::v1;
use highwater_types::{LeaderEpoch, Offset};

use crate::leader_calls::end_of_epoch;
use crate::offset_gaps::measure_each;
use crate::{QueueEngine, QueueTopic};

/// Sizes of the messages that are not finished.
#[derive(Debug, Default)]
pub(crate) struct MessageSizes {
    /// Offset of the first message in `sizes`.
    first: Offset,
    /// Sizes of consecutive messages in the log, some of which may be finished.
    sizes: VecDeque<u32>,
    /// The messages among them that are not finished.
    unfinished: Vec<Range<Offset>>,
    /// Sizes of the unfinished messages that the log no longer contains.
    stragglers: BTreeMap<Offset, u32>,
    /// Leader epoch in which the sizes were read.
    epoch: Option<LeaderEpoch>,
}

impl MessageSizes {
    /// Reads the sizes of new messages, and forgets those of finished ones. Returns the current number of messages.
    /// `asker` is set if a member of the queue's share group asks for this.
    ///
    /// # Errors
    /// Returns an error if the queue does not exist or has no leader at the moment.
    pub(crate) async fn update(
        &mut self,
        engine: &QueueEngine,
        queue: &QueueTopic,
        asker: Option<MemberId>,
    ) -> Result<ShareBacklog, BrokerError> {
        let (log, backlog) = engine.measure(queue, asker).await?;
        if let Some(epoch) = self.epoch.filter(|_| self.epoch != log.epoch) {
            // The log may have lost its end.
            let end = end_of_epoch(engine.0.calls.leader_calls(), log.partition, epoch).await?;
            self.sizes.truncate(usize::try_from(end.0 - self.first.0).unwrap_or_default());
        }
        self.epoch = log.epoch;
        let floor = backlog.floor.unwrap_or(log.start).max(log.start);
        if !(self.first..=self.end()).contains(&floor) {
            (self.first, self.sizes) = (floor, VecDeque::new());
        }
        while self.first < floor {
            self.sizes.pop_front();
            self.first = self.first.next();
        }
        while self.end() < log.end {
            let records = engine.read_from(queue, self.end()).await?;
            if records.is_empty() {
                break;
            }
            self.sizes.extend(measure_each(self.end(), records, |record| size_of(&record)));
        }
        self.find_unfinished(engine, queue, log, &backlog).await?;
        Ok(backlog)
    }

    /// Determines which of the messages are not finished, and measures new stragglers.
    async fn find_unfinished(
        &mut self,
        engine: &QueueEngine,
        queue: &QueueTopic,
        log: PartitionLog,
        backlog: &ShareBacklog,
    ) -> Result<(), BrokerError> {
        let (floor, calls) = (backlog.floor.unwrap_or(log.start), &engine.0.calls);
        // Usually, messages are finished in order, and the coordinator need not be asked.
        if floor >= log.start && log.end.0.abs_diff(floor.0) <= backlog.waiting + backlog.held {
            self.unfinished = Vec::from_iter(Some(self.first..self.end()));
            self.stragglers.clear();
            return Ok(());
        }
        let found =
            calls.unfinished(&GroupName::new(queue.name.as_str())?, log.partition, floor..self.end()).await?;
        self.stragglers.retain(|offset, _| found.contains(*offset));
        for copy in found.copies.iter().take_while(|copy| copy.original < self.first) {
            if let Entry::Vacant(size) = self.stragglers.entry(copy.original) {
                let message = queue.read_straggler(calls, copy.original).await?;
                size.insert(message.as_ref().map_or(0, size_of));
            }
        }
        self.unfinished = found.ranges;
        Ok(())
    }

    /// Leaves all other messages out of the sums, until the next update.
    pub(crate) fn count_only(&mut self, waiting: Vec<Range<Offset>>) {
        self.unfinished = waiting;
    }

    /// Returns the sizes of the unfinished messages, beginning with the newest.
    fn newest_first(&self) -> impl Iterator<Item = u64> {
        let place =
            |offset: Offset| usize::try_from(offset.0 - self.first.0).unwrap_or_default().min(self.sizes.len());
        let sizes = self.unfinished.iter().flat_map(move |range| {
            let stragglers = self.stragglers.range(range.clone()).map(|(_, size)| size);
            stragglers.chain(self.sizes.range(place(range.start)..place(range.end)))
        });
        sizes.rev().map(|size| u64::from(*size))
    }

    /// Returns the total size of the newest messages.
    pub(crate) fn total_of(&self, newest: u64) -> u64 {
        let newest = usize::try_from(newest).unwrap_or(usize::MAX);
        self.newest_first().take(newest).sum()
    }

    /// Returns how many of the newest messages have at most this total size, or `None` if all of them have.
    pub(crate) fn count_within(&self, bytes_max: u64) -> Option<u64> {
        let mut bytes = 0;
        let is_too_much = |size: u64| {
            bytes += size;
            bytes > bytes_max
        };
        self.newest_first().position(is_too_much).map(|count| count as u64)
    }

    /// Returns the offset after the last known message.
    pub(crate) fn end(&self) -> Offset {
        self.first.plus(self.sizes.len() as i64)
    }
}

fn size_of(message: &v1::Record) -> u32 {
    u32::try_from(message.value.as_ref().map_or(0, |body| body.len())).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_unfinished_messages_are_counted_up_to_a_total_size() {
        let sizes = MessageSizes {
            first: Offset(7),
            sizes: [10, 999, 20, 30, 999].into(),
            unfinished: vec![Offset(2)..Offset(3), Offset(7)..Offset(8), Offset(9)..Offset(11)],
            stragglers: [(Offset(2), 50)].into(),
            epoch: None,
        };
        let counts = [0, 29, 30, 59, 60, 109].map(|bytes_max| sizes.count_within(bytes_max));
        assert_eq!(counts, [0, 0, 1, 2, 3, 3].map(Some));
        assert_eq!(sizes.count_within(110), None);
        assert_eq!([0, 2, 9].map(|newest| sizes.total_of(newest)), [0, 50, 110]);
    }
}
