//! Reads a stream for one consumer, and passes on as many messages as its client has places for.
//!
//! The position is on the client's node, so a new leader causes neither a gap nor a repetition. A reader holds the
//! records of one fetch. If the node is short of memory, one that waits for its client drops them, and reads them again.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::BrokerError;
use highwater_consumer_groups::share::ShareDelivery;
use highwater_gateway::leader_calls::RETRY_INTERVAL;
use highwater_records::Record;
use highwater_types::{ErrorCode, LeaderEpoch, Offset};
use tokio::sync::mpsc;
use tokio::task::yield_now;
use tokio::time::sleep;

use super::StreamFilter;
use crate::consumer::{BATCH_BYTES_MAX, BATCH_MESSAGES_MAX, Batch, Feed};
use crate::leader_calls::{end_of_epoch, find_ends};
use crate::queue_log::FETCH_WAIT;
use crate::recent_records::size;
use crate::record_source::{Read, Source};
use crate::{Held, Message};

/// Number of lasting errors in a row that end a consumer. They take long enough for a leader with a damaged log to be
/// replaced, and for a node that has just started to learn of the topic.
const FAILURES_MAX: u32 = 200;

/// Where a consumer is in its stream.
pub(super) struct Position {
    /// Offset of the next fetch.
    pub(super) next: Offset,
    /// Earlier messages are skipped. Above `next` if the client has asked for an offset that does not exist yet.
    pub(super) wanted_from: Offset,
    /// Leader epoch in which the log was known to reach `next`.
    pub(super) epoch: Option<LeaderEpoch>,
}

pub(super) struct Reader {
    source: Source,
    position: Position,
    filter: Option<StreamFilter>,
    feed: Feed,
}

impl Reader {
    pub(super) fn new(source: Source, position: Position, filter: Option<StreamFilter>, feed: Feed) -> Self {
        Self { source, position, filter, feed }
    }

    /// Runs until `batches` is closed, or until the log cannot be read any more. Waits as long as it has no leader.
    pub(super) async fn run(&mut self, batches: &mpsc::Sender<Batch>) -> Result<(), BrokerError> {
        let (mut wait, mut failures) = (FETCH_WAIT, 0);
        while self.feed.wait_for_room(batches).await.is_some() {
            // A consumer without a message must not keep a shared place from the others.
            self.feed.places.leave_line();
            let read = self.read(std::mem::replace(&mut wait, FETCH_WAIT)).await;
            failures =
                if read.as_ref().is_err_and(|error| !error.code.is_retriable()) { failures + 1 } else { 0 };
            match read {
                // A filter can drop everything for a long time, and reading a local log never waits.
                Ok(records) if records.is_empty() => yield_now().await,
                Ok(records) => self.pass_on(records.into(), batches).await,
                Err(error) if error.code.is_retriable() || failures < FAILURES_MAX => {
                    sleep(RETRY_INTERVAL).await;
                    // Learn of a new leader without waiting for new messages.
                    wait = Duration::ZERO;
                }
                Err(error) => {
                    tracing::warn!(topic = %self.source.queue.name, %error, "cancelling a consumer of a stream");
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    /// Returns the next records that the client wants, and moves the position behind them.
    async fn read(&mut self, wait: Duration) -> Result<Vec<Record>, BrokerError> {
        match self.source.read(self.position.next, wait).await {
            Ok(Read { mut records, next, epoch, .. }) if epoch == self.position.epoch => {
                self.position.next = next.max(self.position.next);
                records.retain(|record| {
                    record.offset >= self.position.wanted_from
                        && self.filter.as_ref().is_none_or(|filter| filter.matches(record))
                });
                Ok(records)
            }
            Err(error)
                if !matches!(error.code, ErrorCode::OffsetOutOfRange | ErrorCode::OffsetNotAvailable) =>
            {
                Err(error)
            }
            _ => {
                self.position = self.checked_position().await?;
                Ok(Vec::new())
            }
        }
    }

    /// Returns the position after retention has overtaken the consumer, or after the log has got a new leader. With
    /// `durability=memory`, that leader may lack the last records, and give their offsets to new ones.
    async fn checked_position(&self) -> Result<Position, BrokerError> {
        let queue = &self.source.queue;
        let log = find_ends(self.source.leader_calls(), queue).await?;
        let Position { mut next, wanted_from, epoch } = self.position;
        if log.epoch < epoch || (log.epoch == epoch && next >= log.start) {
            return Err(BrokerError::new(ErrorCode::LeaderNotAvailable, "a replaced leader has answered"));
        }
        if let Some(ended) = epoch.filter(|_| log.epoch > epoch && next > log.start) {
            next = next.min(end_of_epoch(self.source.leader_calls(), log.partition, ended).await?);
        }
        if next.max(wanted_from) < log.start {
            tracing::warn!(
                topic = %queue.name, from = next.0, to = log.start.0,
                "a consumer of a stream skips messages that were deleted before it read them"
            );
        }
        Ok(Position { next: next.max(log.start), wanted_from, epoch: log.epoch })
    }

    async fn pass_on(&mut self, mut records: VecDeque<Record>, batches: &mpsc::Sender<Batch>) {
        let _memory = self.source.memory.count(records.iter().map(size).sum());
        while let Some(first) = records.front().map(|first| first.offset) {
            let room = tokio::select! {
                biased;
                room = self.feed.wait_for_room(batches) => room,
                () = self.source.memory.wanted_back() => None,
            };
            let Some(room) = room else {
                self.position.next = first;
                return;
            };
            room.send(Ok(self.hold_batch(&mut records)));
        }
    }

    /// Takes places for the first records. Returns none if another consumer has taken the last shared place.
    fn hold_batch(&self, records: &mut VecDeque<Record>) -> Vec<Message> {
        let Feed { places, capacity, outcomes, .. } = &self.feed;
        let _taking = places.lock();
        let messages_max = places.left(*capacity.borrow()).min(BATCH_MESSAGES_MAX);
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < messages_max
            && bytes < BATCH_BYTES_MAX
            && let Some(record) = records.pop_front()
        {
            bytes += size(&record);
            let (partition, offset, epoch) =
                (self.source.queue.partition_id(), record.offset, self.position.epoch);
            let delivery =
                ShareDelivery { number: 0, partition, offset, returns: 0, is_redelivered: false, epoch };
            let held = Held::new(offset, delivery.number, epoch, Arc::clone(outcomes));
            batch.push(Message { record, delivery, log: None, held, awaited_since: None });
        }
        if !batch.is_empty() {
            places.leave_line();
        }
        batch
    }
}
