//! Messages that leave a queue before any consumer receives them: expired ones, and the oldest ones of a queue that is
//! too long. They are to become dead letters.

use std::collections::VecDeque;
use std::sync::Arc;

use highwater_broker::BrokerError;
use highwater_consumer_groups::GroupName;
use highwater_consumer_groups::share::{Outcome, PartitionLog, Withdrawn, upkeep_member};
use highwater_records::Record;
use highwater_types::{ErrorCode, LeaderEpoch, Offset};
use tokio::sync::mpsc;

use crate::leader_calls::fetch_now;
use crate::record_source::stored;
use crate::settler::{Held, HeldMessages, Outcomes, Settler};
use crate::{QueueEngine, QueueTopic};

/// Withdrawn messages of one queue. If this value is dropped before they have an outcome, the next withdrawal contains
/// them again.
pub(crate) struct Withdrawal {
    engine: QueueEngine,
    queue: QueueTopic,
    /// Leader epoch in which the messages were withdrawn.
    epoch: Option<LeaderEpoch>,
    /// Messages that were not returned yet.
    left: VecDeque<Offset>,
    /// Records that were read from the log but not returned yet.
    records: VecDeque<Record>,
    outcomes: Arc<Outcomes>,
    settler: Settler,
}

impl Withdrawal {
    pub(crate) fn new(
        engine: QueueEngine,
        queue: QueueTopic,
        group: GroupName,
        log: PartitionLog,
        withdrawn: &Withdrawn,
    ) -> Self {
        let PartitionLog { partition, epoch, .. } = log;
        let (outcomes, settled) = mpsc::unbounded_channel();
        // If the group is older than the queue, it can also read other topics.
        let records =
            withdrawn.dead_letters.iter().filter(|(id, _)| *id == partition).map(|(_, records)| records);
        let left = records.flat_map(|records| (records.start.0..records.end.0).map(Offset)).collect();
        let settler = Settler {
            calls: engine.0.calls.clone(),
            group,
            consumer: upkeep_member(),
            partition,
            held: HeldMessages::default(),
            reporting: Arc::default(),
            received: Arc::default(),
            known_capacity: Arc::default(),
            takes_one: false,
            reads_ahead: false,
            is_ordered: false,
            // Closed, because the queue's upkeep receives no deliveries.
            taken: mpsc::channel(1).0,
            outcomes: settled,
        };
        let outcomes = Outcomes::new(outcomes, Arc::default());
        Self { engine, queue, epoch, left, records: VecDeque::new(), outcomes, settler }
    }

    /// Returns whether there are no messages.
    pub(crate) fn is_empty(&self) -> bool {
        self.left.is_empty()
    }

    /// Returns the next message.
    ///
    /// # Errors
    /// Returns an error if the queue was deleted or has no leader.
    pub(crate) async fn next(&mut self) -> Result<Option<(Record, Held)>, BrokerError> {
        while let Some(offset) = self.left.front().copied() {
            while self.records.pop_front_if(|record| record.offset < offset).is_some() {}
            if self.records.is_empty() {
                match self.engine.read_from(&self.queue, offset).await {
                    // The log no longer contains the message.
                    Err(error) if error.code == ErrorCode::OffsetOutOfRange => {}
                    Ok(records) if records.is_empty() => {
                        if self.is_gap(offset).await? {
                            self.left.pop_front();
                            Held::new(offset, 0, self.epoch, self.outcomes.clone()).finish();
                            continue;
                        }
                        let message = "the queue has a new leader, which does not serve the message yet";
                        return Err(BrokerError::new(ErrorCode::OffsetNotAvailable, message));
                    }
                    records => self.records = records?.into_iter().map(stored).collect(),
                }
            }
            self.left.pop_front();
            let held = Held::new(offset, 0, self.epoch, self.outcomes.clone());
            match self.records.pop_front_if(|record| record.offset == offset) {
                Some(record) => return Ok(Some((record, held))),
                None => held.finish(),
            }
        }
        Ok(None)
    }

    /// Returns whether the offset has a marker or an aborted record.
    async fn is_gap(&self, offset: Offset) -> Result<bool, BrokerError> {
        let engine = &self.engine.0;
        let data = fetch_now(engine.calls.leader_calls(), &self.queue, offset, 1).await?;
        Ok(data.records.is_empty() && data.next_offset > offset)
    }

    /// Reports the outcomes of the messages to the queue. All of them must have one. Returns whether every message has
    /// left the queue. The others are waiting for a consumer again.
    pub(crate) async fn settle(mut self) -> bool {
        let (mut settled, mut have_left) = (Vec::new(), true);
        while let Ok(mut next) = self.settler.outcomes.try_recv() {
            if !matches!(next.outcome, Outcome::Finished | Outcome::Stranded(_)) {
                // No consumer has received the message, so its next delivery is not a redelivery.
                next.outcome = Outcome::Unseen;
                have_left = false;
            }
            settled.push(next);
        }
        if !settled.is_empty() {
            self.settler.report(&mut settled, 0).await;
        }
        have_left
    }
}
