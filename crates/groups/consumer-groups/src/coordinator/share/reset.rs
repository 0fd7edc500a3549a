//! Resets and deletes the progress of a share group that has no consumers.
//!
//! `check_share_unused` refuses to reset the group of a queue. Its ledger is the only record of which messages the
//! queue contains, and of where their copies are.

use std::collections::{BTreeMap, BTreeSet};

use highwater_types::limits::{GROUPS_MAX, PEER_PAYLOAD_BYTES_MAX};
use highwater_types::{Gather as _, Offset, PartitionId, TopicId};

use crate::coordinator::Coordinator;
use crate::coordinator::decision_builder::DecisionBuilder;
use crate::error::GroupsError;
use crate::ids::GroupName;
use crate::record::GroupChange;
use crate::share::{Dispatcher, Ledger, LedgerChange};

/// A reset is one entry of the log, which must fit into a message between nodes.
const RESET_BYTES_MAX: usize = PEER_PAYLOAD_BYTES_MAX / 2;
/// Upper bound for a record without its group's name and its list, and for an item of that list.
const ITEM_BYTES_MAX: usize = 64;

impl DecisionBuilder<'_> {
    /// Lets the group begin again at these offsets. Creates the group if it does not exist.
    pub(in crate::coordinator) fn reset_share(
        &mut self,
        group: &GroupName,
        starts: &[(PartitionId, Offset)],
    ) -> Result<(), GroupsError> {
        self.check_share_unused(group)?;
        let state = &self.coordinator.state;
        if state.share_group(group).is_none() && state.share_groups().len() >= GROUPS_MAX {
            return Err(GroupsError::TooManyGroups { group: group.clone(), max: GROUPS_MAX });
        }
        let mut topics: BTreeMap<TopicId, BTreeMap<PartitionId, Ledger>> = BTreeMap::new();
        for (partition, start) in starts {
            if self.topics.by_id(partition.topic).is_none() {
                return Err(GroupsError::UnknownTopic { topic: partition.topic });
            }
            // Records below the start of the log count as finished once a consumer reports that start.
            topics.entry(partition.topic).or_default().insert(*partition, Ledger::new(Offset(start.0.max(0))));
        }
        let old = state.share_group(group).into_iter().flat_map(|found| found.ledgers());
        let kept = old.filter(|(id, _)| topics.get(&id.topic).is_some_and(|new| !new.contains_key(id)));
        let written = kept.map(|(_, ledger)| ledger).chain(topics.values().flat_map(BTreeMap::values));
        if written.map(|ledger| logged_bytes_max(group, ledger)).sum::<usize>() > RESET_BYTES_MAX {
            return Err(GroupsError::ResetTooLarge { group: group.clone() });
        }
        self.coordinator.shares.remove(group);
        for (topic, ledgers) in topics {
            self.replace_ledgers(group, topic, ledgers);
        }
        self.restart_dispatcher(group);
        Ok(())
    }

    /// Forgets the progress in some topics, or in all if `topics` is `None`. A group without topics no longer exists.
    pub(in crate::coordinator) fn forget_share(
        &mut self,
        group: &GroupName,
        topics: Option<&BTreeSet<TopicId>>,
    ) -> Result<(), GroupsError> {
        let Some(found) = self.coordinator.state.share_group(group) else {
            return Err(GroupsError::UnknownGroup { group: group.clone() });
        };
        let read: BTreeSet<TopicId> = found.ledgers().map(|(partition, _)| partition.topic).gather();
        self.check_share_unused(group)?;
        self.coordinator.shares.remove(group);
        for topic in read.intersection(topics.unwrap_or(&read)) {
            self.log(group, GroupChange::SharedTopicForgotten(*topic));
        }
        self.restart_dispatcher(group);
        Ok(())
    }

    /// Replaces some ledgers of a topic. No record takes back a part of a ledger, so the topic is forgotten, and then
    /// gets its ledgers again.
    pub(super) fn replace_ledgers(
        &mut self,
        group: &GroupName,
        topic: TopicId,
        new: BTreeMap<PartitionId, Ledger>,
    ) {
        let old = self.coordinator.state.share_group(group).into_iter().flat_map(|found| found.ledgers());
        let mut ledgers: BTreeMap<PartitionId, &Ledger> = old.filter(|(id, _)| id.topic == topic).gather();
        ledgers.extend(new.iter().map(|(id, ledger)| (*id, ledger)));
        let changes =
            ledgers.into_iter().flat_map(|(id, ledger)| ledger.changes().map(move |change| (id, change)));
        let changes: Vec<_> = changes.collect();
        self.log(group, GroupChange::SharedTopicForgotten(topic));
        for (id, change) in changes {
            self.log_share(group, id, change);
        }
    }

    fn check_share_unused(&self, group: &GroupName) -> Result<(), GroupsError> {
        if self.queue(group).is_some() {
            return Err(GroupsError::QueueNeedsGroup { group: group.clone() });
        }
        let Some(dispatcher) = self.coordinator.shares.get(group) else { return Ok(()) };
        if let Some(example) = dispatcher.member_ids().next().cloned() {
            return Err(GroupsError::GroupNotEmpty {
                group: group.clone(),
                members: dispatcher.members(),
                example,
            });
        }
        match dispatcher.is_claiming() {
            // A new coordinator does not know yet whether the group has consumers.
            true => Err(GroupsError::ClaimsPending { group: group.clone() }),
            false => Ok(()),
        }
    }

    /// Continues from the ledgers alone. There is no consumer that could claim a record.
    fn restart_dispatcher(&mut self, group: &GroupName) {
        let Coordinator { state, shares, .. } = &mut *self.coordinator;
        if let Some(found) = state.share_group(group) {
            shares.insert(group.clone(), Dispatcher::take_over(found));
            self.end_share_claims(group);
        }
    }
}

/// Returns an upper bound for the size of the records that recreate a ledger.
fn logged_bytes_max(group: &GroupName, ledger: &Ledger) -> usize {
    let items = |change| match change {
        LedgerChange::Consumed => 1,
        LedgerChange::Stranded(offsets, _) => offsets.len(),
        LedgerChange::Finished(ranges) => ranges.len(),
        LedgerChange::Returned(records) => records.len(),
        LedgerChange::Copied(copies) => copies.len(),
        // A lease contains the name of its worker.
        LedgerChange::Leased(leases) => 5 * leases.len(),
        LedgerChange::Assigned { records, .. } => 5 * records.len(),
        LedgerChange::Unleased(offsets) => offsets.len(),
        LedgerChange::Started(_) | LedgerChange::Reached(_) | LedgerChange::Epoch(_) => 0,
    };
    ledger.changes().map(|change| group.as_str().len() + (1 + items(change)) * ITEM_BYTES_MAX).sum()
}
