//! Reads the records of a queue, and detects new ones. All consumers of the queue on this node share one log,
//! so each record is usually read once.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{Broker, BrokerError, OutboundBudget};
use highwater_consumer_groups::GroupName;
use highwater_consumer_groups::share::{
    DeliveredRecords, Gaps, Outcome, PartitionLog, ShareDelivery, ShareSettle, upkeep_member,
};
use highwater_gateway::forward::Forwarding;
use highwater_gateway::leader_calls::RETRY_INTERVAL;
use highwater_records::Record;
use highwater_types::{ErrorCode, LeaderEpoch, Offset};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::QueueTopic;
use crate::coordinator_calls::CoordinatorCalls;
use crate::leader_calls::find_ends;
use crate::recent_records::RecentRecords;
use crate::record_source::{Read, Source, stored};
use crate::work::WorkerLine;

/// Maximum time that a leader waits for new records before it returns an empty response.
pub(crate) const FETCH_WAIT: Duration = Duration::from_secs(10);
/// Maximum time that a task waits until another one has read records. These may be the same ones, but if the other task
/// waits for a leader that hangs, it does not help to wait for it.
const TURN_WAIT: Duration = Duration::from_secs(1);

/// Log of a queue.
pub(crate) struct QueueLog {
    pub(crate) workers: Arc<WorkerLine>,
    reader: Arc<Reader>,
    _task: AbortOnDropHandle<()>,
}

/// Reads the records, and keeps the recent ones.
struct Reader {
    source: Source,
    calls: CoordinatorCalls,
    state: Mutex<State>,
    /// Held while records are read that consumers need, so that each one is usually read once.
    turn: tokio::sync::Mutex<()>,
    /// Notified when [`State::next`] is set.
    is_next_set: Notify,
}

struct State {
    /// The offsets that were last found to have no messages.
    gap: Range<Offset>,
    /// The last known start and end of the log.
    ends: PartitionLog,
    recent: RecentRecords,
    /// The latest leader epoch. All records in `recent` were read in this epoch, because the log may have lost older
    /// ones.
    epoch: Option<LeaderEpoch>,
    /// Offset of the records that consumers will need next.
    next: Option<Offset>,
    /// Whether a consumer has needed a record since the last look for new ones.
    is_in_use: bool,
}

impl State {
    /// Notes a leader epoch of the log. Returns whether there is no later one.
    fn note_epoch(&mut self, epoch: Option<LeaderEpoch>) -> bool {
        if epoch > self.epoch {
            self.epoch = epoch;
            self.gap = Range::default();
            self.recent.clear();
        }
        epoch.is_none() || epoch == self.epoch
    }
}

impl QueueLog {
    /// Opens the log of a queue. `ends` contains its current start and end. Reports to the coordinator when the
    /// log grows.
    pub(crate) fn open(
        broker: Arc<Broker>,
        forwarding: Forwarding,
        calls: CoordinatorCalls,
        queue: QueueTopic,
        ends: PartitionLog,
        memory: OutboundBudget,
        stopping: CancellationToken,
    ) -> Arc<Self> {
        let state = State {
            ends,
            recent: RecentRecords::new(memory.clone()).ordered(queue.is_ordered),
            is_in_use: false,
            epoch: ends.epoch,
            next: None,
            gap: Range::default(),
        };
        let reader = Arc::new(Reader {
            source: Source::new(broker, forwarding, queue, memory),
            calls,
            state: Mutex::new(state),
            turn: tokio::sync::Mutex::default(),
            is_next_set: Notify::new(),
        });
        let working = Arc::clone(&reader);
        let work = async move {
            tokio::select! {
                () = working.watch() => {}
                () = working.read_ahead() => {}
            }
        };
        let task = tokio::spawn(async move {
            stopping.run_until_cancelled(work).await;
        });
        Arc::new(Self { workers: Arc::default(), reader, _task: AbortOnDropHandle::new(task) })
    }

    pub(crate) fn queue(&self) -> &QueueTopic {
        &self.reader.source.queue
    }

    /// Returns the last known start and end of the log.
    pub(crate) fn ends(&self) -> PartitionLog {
        self.reader.state.lock().ends
    }

    /// Returns a delivered record if it was read recently.
    pub(crate) fn find(&self, delivery: &ShareDelivery) -> Option<Record> {
        let mut state = self.reader.state.lock();
        state.note_epoch(delivery.epoch);
        state.is_in_use = true;
        let (record, next) = state.recent.find(delivery.offset)?;
        if next.is_some_and(|next| next < state.ends.end) {
            state.next = next;
            self.reader.is_next_set.notify_one();
        }
        Some(record)
    }

    /// Returns a delivered record, or `None` if it was deleted. Waits while the partition has no
    /// leader. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the queue was deleted, or if the record is damaged and only an operator can help.
    pub(crate) async fn read(&self, delivery: ShareDelivery) -> Result<Option<Record>, BrokerError> {
        loop {
            if let Some(found) = self.find(&delivery) {
                return Ok(Some(found));
            }
            if self.reader.state.lock().gap.contains(&delivery.offset) {
                return Ok(None);
            }
            match self.reader.load(delivery.offset).await {
                Ok(Some(first)) if first == delivery.offset => {}
                // The leader has just been elected and does not serve the record yet, or there is already another one.
                Ok(None) => sleep(RETRY_INTERVAL).await,
                Ok(Some(first)) => {
                    self.reader.finish_gap(delivery, first).await?;
                    return Ok(None);
                }
                Err(error) if error.code == ErrorCode::OffsetOutOfRange => return Ok(None),
                Err(error) if is_deleted(&error) || error.code == ErrorCode::Quarantined => return Err(error),
                Err(_) => sleep(RETRY_INTERVAL).await,
            }
        }
    }
}

impl Reader {
    /// Reads the records from an offset on, unless another task has just done so. Returns the first offset that may
    /// have one. Returns `None` at the end of the log, or if they come from a leader that has been replaced. Cancel-safe.
    async fn load(&self, offset: Offset) -> Result<Option<Offset>, BrokerError> {
        let _turn = timeout(TURN_WAIT, self.turn.lock()).await;
        if self.state.lock().recent.contains(offset) {
            return Ok(Some(offset));
        }
        let (records, next, epoch) = match self.source.read(offset, Duration::ZERO).await {
            Ok(Read { records, next, epoch, .. }) => (records, next, epoch),
            Err(error) if error.code == ErrorCode::OffsetOutOfRange => {
                let straggler = self.source.queue.read_straggler(&self.calls, offset).await?;
                (vec![stored(straggler.ok_or(error)?)], offset, None)
            }
            Err(error) => return Err(error),
        };
        let first = records.first().map(|first| first.offset).or((next > offset).then_some(next));
        if first == Some(offset) {
            let mut state = self.state.lock();
            if !state.note_epoch(epoch) {
                return Ok(None);
            }
            state.recent.add(records);
        }
        Ok(first)
    }

    /// Finishes the removed offsets from a delivery up to `end`. If that fails, the coordinator delivers the next one.
    async fn finish_gap(&self, delivery: ShareDelivery, end: Offset) -> Result<(), BrokerError> {
        let ShareDelivery { partition, offset, epoch, .. } = delivery;
        let outcomes = vec![(DeliveredRecords { partition, offsets: offset..end, epoch }, Outcome::Finished)];
        let group = GroupName::new(self.source.queue.name.as_str())?;
        if self
            .calls
            .settle(
                partition,
                ShareSettle { group, consumer: upkeep_member(), outcomes, deliveries: Vec::new() },
            )
            .await
            .is_ok()
        {
            self.state.lock().gap = offset..end;
        }
        Ok(())
    }

    /// Reads the records that consumers will need next, so that they rarely have to wait for them.
    async fn read_ahead(&self) {
        loop {
            self.is_next_set.notified().await;
            let next = self.state.lock().next.take();
            if let Some(next) = next
                && self.source.memory.has_room()
            {
                // Ignore errors: a consumer that needs the records reads them itself, and retries.
                let _ = self.load(next).await;
            }
        }
    }

    /// Reads new records as they are committed, and reports them to the coordinator of the queue's share group. Also
    /// reports each new leader, because the log may have lost its end. Ends when the queue is deleted.
    async fn watch(&self) {
        let Self { source, calls, state, .. } = self;
        let (mut reported, mut wait) = (state.lock().ends, FETCH_WAIT);
        loop {
            let before = state.lock().ends;
            let read = source.read(before.end, std::mem::replace(&mut wait, FETCH_WAIT)).await;
            let ends = match read {
                Ok(Read { records, log_start, next, epoch }) => {
                    let is_gapless = before.end.plus(records.len() as i64) == next;
                    let gaps = if is_gapless { before.gaps } else { Gaps::Possible };
                    let ends = PartitionLog { start: log_start, end: next, epoch, gaps, ..before };
                    let mut state = state.lock();
                    // No new messages are arriving, so free the memory of the old ones. A busy ordered queue would
                    // have to read all of them again.
                    let is_needed = std::mem::take(&mut state.is_in_use) && source.queue.is_ordered;
                    if records.is_empty() && !is_needed {
                        state.recent.clear();
                    }
                    if state.note_epoch(epoch) && source.memory.has_room() {
                        state.recent.add(records);
                    }
                    state.ends = ends;
                    ends
                }
                Err(error) if is_deleted(&error) => return,
                Err(error) => {
                    sleep(RETRY_INTERVAL).await;
                    // There may be a new leader. Report it without waiting for new messages.
                    wait = Duration::ZERO;
                    if error.code != ErrorCode::OffsetOutOfRange {
                        continue;
                    }
                    let Ok(ends) = find_ends(source.leader_calls(), &source.queue).await else {
                        continue;
                    };
                    state.lock().ends = ends;
                    ends
                }
            };
            while (ends.end > reported.end || ends.epoch != reported.epoch)
                && let Err(error) = calls.log_grew(&source.queue.name, ends).await
            {
                tracing::debug!(queue = %source.queue.name, %error, "new messages could not be reported");
                sleep(RETRY_INTERVAL).await;
            }
            reported = ends;
        }
    }
}

fn is_deleted(error: &BrokerError) -> bool {
    matches!(error.code, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
}
