//! Checks a consumer group during a run. All members share the checker, which also writes their actions to
//! the trace.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_checker::History;
use highwater_histories::{GroupHistory, GroupViolation};
use highwater_types::Offset;
use parking_lot::Mutex;

use crate::partition::TopicPartition;
use crate::trace::Trace;

/// Checks the group's history and writes its events to the trace.
pub(crate) struct GroupChecker {
    partitions: BTreeSet<TopicPartition>,
    trace: Arc<Trace>,
    group: Mutex<GroupHistory<TopicPartition>>,
}

impl GroupChecker {
    /// Creates a checker for a group that reads the given partitions.
    pub(crate) fn new(partitions: impl IntoIterator<Item = TopicPartition>, trace: Arc<Trace>) -> Self {
        Self { partitions: partitions.into_iter().collect(), trace, group: Mutex::default() }
    }

    /// Returns true if commits and owners of the partition can be checked. This is not possible for topics that are recreated
    /// during the run, because neither identifies the incarnation of its topic. A member may still own a partition of the deleted
    /// topic when another one gets that of its successor.
    pub(crate) fn is_checked(&self, partition: &TopicPartition) -> bool {
        self.partitions.contains(partition)
    }

    /// Registers the assignment of a partition to a member.
    pub(crate) fn assigned(
        &self,
        history: &Mutex<History<TopicPartition>>,
        member: &str,
        partition: &TopicPartition,
    ) {
        self.trace.note(format_args!("{member} owns {partition}"));
        let outcome = self.group.lock().assigned(member, partition);
        if self.is_checked(partition) {
            report(history, outcome);
        }
    }

    /// Registers that a member released or lost a partition.
    pub(crate) fn given_up(&self, member: &str, partition: &TopicPartition) {
        self.trace.note(format_args!("{member} owns {partition} no more"));
        self.group.lock().lost(member, partition);
    }

    /// Registers that a member left the group.
    pub(crate) fn ended(&self, member: &str) {
        self.group.lock().ended(|other| other == member);
    }

    /// Registers the crash of a machine and of all members on it.
    pub(crate) fn crashed(&self, machine: &str) {
        self.group.lock().ended(|member| member.split('.').next() == Some(machine));
    }

    /// Registers that a member received and processed a record.
    pub(crate) fn processed(
        &self,
        history: &Mutex<History<TopicPartition>>,
        member: &str,
        partition: &TopicPartition,
        offset: Offset,
    ) {
        let mut group = self.group.lock();
        let outcome = group.received(member, partition, offset);
        if self.is_checked(partition) {
            report(history, outcome);
        }
        group.processed(partition, offset, offset.next());
    }

    /// Registers an acknowledged commit.
    pub(crate) fn committed(&self, partition: &TopicPartition, offset: Offset) {
        self.trace.note(format_args!("{partition} is committed up to {offset}"));
        self.group.lock().committed(partition, offset);
    }

    /// Returns the highest offset known to be committed. The cluster must never report a lower offset after
    /// this call.
    pub(crate) fn committed_offset(&self, partition: &TopicPartition) -> Offset {
        self.group.lock().committed_offset(partition)
    }

    /// Checks a committed offset reported by the cluster. `floor` is the result of
    /// [`GroupChecker::committed_offset`] before the request.
    pub(crate) fn commit_reported(
        &self,
        history: &Mutex<History<TopicPartition>>,
        partition: &TopicPartition,
        reported: Offset,
        floor: Offset,
    ) {
        self.trace.note(format_args!("{partition} is told as committed up to {reported}"));
        report(history, self.group.lock().commit_reported(partition, reported, floor));
    }

    /// Checks that the group processed every stored record, except records that a client asked to delete.
    pub(crate) fn check_processed(
        &self,
        history: &Mutex<History<TopicPartition>>,
        stored: &BTreeMap<TopicPartition, BTreeSet<Offset>>,
    ) {
        let group = self.group.lock();
        for (partition, offsets) in stored {
            let deletable_below = history.lock().deletable_below(partition);
            report(history, group.check_processed(partition, offsets.range(deletable_below..).copied()));
        }
    }
}

fn report(history: &Mutex<History<TopicPartition>>, outcome: Result<(), GroupViolation<TopicPartition>>) {
    if let Err(violation) = outcome {
        history.lock().add(violation.kind(), violation.to_string());
    }
}
