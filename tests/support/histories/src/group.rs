//! History of one consumer group in a test run: which partitions each member reported as its own, and what
//! the members processed and committed.
//!
//! A member owns a partition from its assignment until the member reports it as revoked or lost. `P` is the
//! type of partition names. The caller must report events in causal order.

mod violation;

use std::collections::{BTreeMap, BTreeSet};

use highwater_types::Offset;

use highwater_checker::OffsetSet;
pub use violation::GroupViolation;

/// Known state of one partition.
#[derive(Default)]
struct Partition {
    owner: Option<String>,
    /// The most recent owner, even if its ownership has ended.
    last_owner: Option<String>,
    /// Previous owners that have not reported the partition as revoked or lost yet.
    replaced_owners: BTreeSet<String>,
    committed: Offset,
    /// Committed offset at the time of the last assignment. The new owner must not start reading below it. This
    /// is checked when the new owner receives its first record, and the value is then cleared.
    starts_at: Option<Offset>,
    processed: OffsetSet,
}

/// Statistics about a consumer group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GroupStats {
    /// Number of distinct records processed.
    pub processed: u64,
    /// Number of times that a record was processed again.
    pub reprocessed: u64,
    /// Number of times that a partition was reassigned to another member.
    pub handovers: u64,
}

/// Checks the guarantees for consumer groups. See the [crate](crate) documentation for a list.
pub struct GroupHistory<P> {
    partitions: BTreeMap<P, Partition>,
    /// Members whose processes have been paused. They might not know yet that they have lost partitions.
    paused: BTreeSet<String>,
    stats: GroupStats,
}

impl<P> Default for GroupHistory<P> {
    fn default() -> Self {
        Self { partitions: BTreeMap::new(), paused: BTreeSet::new(), stats: GroupStats::default() }
    }
}

impl<P: Ord + Clone> GroupHistory<P> {
    /// Notes that a partition was assigned to a member.
    ///
    /// # Errors
    /// Returns an error if another member still owns the partition. In a real-time run, the caller can ignore
    /// this error. The previous owner might already have lost the partition but not reported the loss yet. If
    /// it still owns the partition, its next event causes another error, whether it receives a record or
    /// reports the partition as revoked.
    pub fn assigned(&mut self, member: &str, partition: &P) -> Result<(), GroupViolation<P>> {
        let known = self.partitions.entry(partition.clone()).or_default();
        known.starts_at = Some(known.committed);
        known.replaced_owners.remove(member);
        if known.last_owner.as_deref().is_some_and(|last| last != member) {
            self.stats.handovers += 1;
        }
        known.last_owner = Some(member.to_owned());
        match known.owner.replace(member.to_owned()) {
            Some(owner) if owner != member => {
                known.replaced_owners.insert(owner.clone());
                Err(GroupViolation::TwoOwners {
                    partition: partition.clone(),
                    member: member.to_owned(),
                    owner,
                })
            }
            _ => Ok(()),
        }
    }

    /// Notes that a member has released a partition because the coordinator revoked it.
    ///
    /// # Errors
    /// Returns an error if the partition had already been assigned to another member.
    pub fn revoked(&mut self, member: &str, partition: &P) -> Result<(), GroupViolation<P>> {
        let was_replaced = self.give_up(member, partition);
        let Some(known) = self.partitions.get(partition).filter(|_| was_replaced) else { return Ok(()) };
        if self.paused.contains(member) {
            return Ok(());
        }
        let new_owner = known.last_owner.clone().unwrap_or_default();
        Err(GroupViolation::TwoOwners {
            partition: partition.clone(),
            member: new_owner,
            owner: member.to_owned(),
        })
    }

    /// Notes that a member has lost a partition, for example because its session expired.
    pub fn lost(&mut self, member: &str, partition: &P) {
        self.give_up(member, partition);
    }

    /// Ends the member's ownership of the partition. Returns true if the partition had already been assigned to
    /// another member.
    fn give_up(&mut self, member: &str, partition: &P) -> bool {
        let Some(known) = self.partitions.get_mut(partition) else { return false };
        known.owner.take_if(|owner| owner == member);
        known.replaced_owners.remove(member)
    }

    /// Ends all partition ownership of members that have stopped.
    pub fn ended(&mut self, has_ended: impl Fn(&str) -> bool) {
        for known in self.partitions.values_mut() {
            known.owner.take_if(|owner| has_ended(owner));
            known.replaced_owners.retain(|member| !has_ended(member));
        }
        self.paused.retain(|member| !has_ended(member));
    }

    /// Marks members whose processes are about to be paused. While a member is paused, its partitions can be
    /// assigned to other members without its knowledge.
    pub fn paused(&mut self, is_paused: impl Fn(&str) -> bool) {
        let owners = self.partitions.values().filter_map(|known| known.owner.as_ref());
        self.paused.extend(owners.filter(|owner| is_paused(owner)).cloned());
    }

    /// Checks records that a member received, starting at offset `first`.
    ///
    /// # Errors
    /// Returns an error if the member does not own the partition, or if it started reading below the offset
    /// that was committed when the partition was assigned.
    pub fn received(&mut self, member: &str, partition: &P, first: Offset) -> Result<(), GroupViolation<P>> {
        let known = self.partitions.entry(partition.clone()).or_default();
        if known.owner.as_deref() != Some(member) {
            if self.paused.contains(member) {
                return Ok(());
            }
            return Err(GroupViolation::NotOwner {
                partition: partition.clone(),
                member: member.to_owned(),
                offset: first,
                owner: known.owner.clone(),
            });
        }
        match known.starts_at.take() {
            Some(committed) if first < committed => {
                Err(GroupViolation::CommitWentBack { partition: partition.clone(), reported: first, committed })
            }
            _ => Ok(()),
        }
    }

    /// Marks the records from `first` (inclusive) to `next` (exclusive) as processed.
    pub fn processed(&mut self, partition: &P, first: Offset, next: Offset) {
        let all = u64::try_from(next.0.saturating_sub(first.0)).unwrap_or_default();
        let new = self.partitions.entry(partition.clone()).or_default().processed.add(first, next);
        self.stats.processed += new;
        self.stats.reprocessed += all - new;
    }

    /// Stores an acknowledged commit.
    pub fn committed(&mut self, partition: &P, offset: Offset) {
        let known = self.partitions.entry(partition.clone()).or_default();
        known.committed = known.committed.max(offset);
    }

    /// Returns the highest offset known to be committed. From now on, the cluster must not report a lower one.
    pub fn committed_offset(&self, partition: &P) -> Offset {
        self.partitions.get(partition).map_or(Offset::ZERO, |known| known.committed)
    }

    /// Checks and stores a committed offset that the cluster reported. `floor` is the value that
    /// [`GroupHistory::committed_offset`] returned before the cluster was queried.
    ///
    /// # Errors
    /// Returns an error if the reported offset is lower than `floor`.
    pub fn commit_reported(
        &mut self,
        partition: &P,
        reported: Offset,
        floor: Offset,
    ) -> Result<(), GroupViolation<P>> {
        self.committed(partition, reported);
        if reported < floor {
            return Err(GroupViolation::CommitWentBack {
                partition: partition.clone(),
                reported,
                committed: floor,
            });
        }
        Ok(())
    }

    /// Returns the offset after the highest processed one.
    pub fn processed_end(&self, partition: &P) -> Offset {
        self.partitions.get(partition).map_or(Offset::ZERO, |known| known.processed.end())
    }

    /// Returns the current owner of a partition.
    pub fn owner(&self, partition: &P) -> Option<&str> {
        self.partitions.get(partition)?.owner.as_deref()
    }

    /// Checks that every stored record was processed. `stored` contains the offsets of all stored records.
    ///
    /// # Errors
    /// Returns an error if there is a stored record that no member has processed.
    pub fn check_processed(
        &self,
        partition: &P,
        stored: impl IntoIterator<Item = Offset>,
    ) -> Result<(), GroupViolation<P>> {
        let processed = self.partitions.get(partition).map(|known| &known.processed);
        let is_missing = |offset: &Offset| processed.is_none_or(|all| !all.contains(*offset));
        match stored.into_iter().find(is_missing) {
            Some(offset) => Err(GroupViolation::Unprocessed { partition: partition.clone(), offset }),
            None => Ok(()),
        }
    }

    /// Returns the group's statistics so far.
    pub fn stats(&self) -> GroupStats {
        self.stats
    }
}

#[cfg(test)]
mod tests;
