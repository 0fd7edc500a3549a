//! Strands records, and passes them to the task that stores their dead letters.

use highwater_types::limits::SHARE_WINDOW_RECORDS;
use highwater_types::{Offset, PartitionId};

use crate::coordinator::Coordinator;
use crate::coordinator::decision_builder::DecisionBuilder;
use crate::decision::Decision;
use crate::ids::GroupName;
use crate::share::{Death, LedgerChange, Stranded, stranded_member};
use crate::time::Now;
use crate::topics::TopicCatalog;

impl Coordinator {
    /// Returns stranded records that no call has returned since the last one with `starts_over`. They stay stranded until
    /// [`stranded_member`] reports them as finished.
    pub fn next_stranded(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        group: &GroupName,
        partition: PartitionId,
        starts_over: bool,
    ) -> Decision<Stranded> {
        let ledger = self.state.share_group(group).and_then(|found| found.ledger(partition));
        let found = self.shares.get_mut(group).zip(ledger);
        let next = found.map(|(dispatcher, ledger)| dispatcher.next_stranded(partition, ledger, starts_over));
        DecisionBuilder::new(self, now, topics).finish(Ok(next.unwrap_or_default()))
    }
}

impl DecisionBuilder<'_> {
    /// Strands records that their holder has just released.
    pub(super) fn strand(
        &mut self,
        group: &GroupName,
        partition: PartitionId,
        offsets: Vec<Offset>,
        death: Death,
    ) {
        if offsets.is_empty() {
            return;
        }
        self.log_share(group, partition, LedgerChange::Stranded(offsets.clone(), death));
        let Coordinator { state, shares, .. } = &mut *self.coordinator;
        let ledger = state.share_group(group).and_then(|found| found.ledger(partition));
        if let Some((dispatcher, ledger)) = shares.get_mut(group).zip(ledger) {
            dispatcher.strand(partition, ledger, &offsets);
        }
        self.wake(group, stranded_member());
    }

    /// Takes the records out of `returning` that exceed the delivery limit with this return. As in RabbitMQ, they leave
    /// the queue now, even if it has no consumer.
    pub(super) fn limit_returns(&mut self, group: &GroupName, returning: &mut Vec<(PartitionId, Offset)>) {
        let Some((queue, rules)) = self.queue(group) else { return };
        let Some((max, ledger)) = rules.returns_max.zip(self.ledger(group, queue)) else { return };
        let returns = |offset: &Offset| ledger.returned().get(offset).map_or(0, |returned| returned.times);
        let dead =
            returning.extract_if(.., |(partition, offset)| *partition == queue && returns(offset) >= max);
        let dead: Vec<Offset> = dead.map(|(_, offset)| offset).collect();
        self.returned_records += dead.len();
        if rules.has_dead_letters {
            return self.strand(group, queue, dead, Death::DeliveryLimit);
        }
        let ranges: Vec<_> = dead.into_iter().map(|offset| offset..offset.next()).collect();
        self.finish_records(group, queue, &ranges);
    }

    /// Returns whether the ledger has no room for further stranded records. Expired ones then stay where they are.
    pub(super) fn is_full_of_stranded(&self, group: &GroupName, partition: PartitionId) -> bool {
        self.ledger(group, partition).is_some_and(|ledger| {
            !ledger.stranded().is_empty()
                && ledger.stranded().len() + ledger.returned().len() >= SHARE_WINDOW_RECORDS
        })
    }
}
