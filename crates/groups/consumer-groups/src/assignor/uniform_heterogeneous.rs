//! The uniform assignor for members with different subscriptions. Balances partition counts as far as the
//! subscriptions allow.
//!
//! Members first keep their previous partitions, and each free partition goes to the subscriber with the fewest
//! partitions. Partitions then move along *chains*: member `a` gives a partition to `b`, which subscribes to
//! the same topic; `b` gives another one to `c`; and so on, up to a member with at least two fewer partitions
//! than `a`. Once no such chain exists, the sum of squares of the partition counts is minimal (optimal
//! semi-matching: Harvey, Ladner, Lovász, Tamir 2006).
//!
//! Each search for a chain starts from the member with the most partitions, and prefers short chains because
//! they move fewer partitions. If it finds none, every member that it has reached has at most one partition
//! fewer than the starting member. These members are settled, and later searches skip them.

use std::collections::{BTreeMap, BinaryHeap, VecDeque};

use super::group_spec::{GroupSpec, PartitionNumber};

/// Computes the partitions to assign to each candidate.
pub(super) fn assign(spec: &GroupSpec<'_>) -> Vec<Vec<PartitionNumber>> {
    let mut balancer = Balancer::new(spec);
    balancer.assign_free(spec);
    balancer.balance();
    balancer.assigned.into_iter().map(|partitions| partitions.into_values().flatten().collect()).collect()
}

/// The subscriptions and the assignment in progress. Members and topics are identified by their indexes in
/// the spec.
struct Balancer {
    /// Partitions assigned to each member, by topic.
    assigned: Vec<BTreeMap<usize, Vec<PartitionNumber>>>,
    loads: Vec<usize>,
    /// Members subscribed to each topic.
    readers: Vec<Vec<usize>>,
    settled: Vec<bool>,
}

impl Balancer {
    /// Creates a balancer in which each member has only the partitions that it keeps from the previous
    /// assignment.
    fn new(spec: &GroupSpec<'_>) -> Self {
        let mut readers = vec![Vec::new(); spec.topics().len()];
        for (member, candidate) in spec.candidates().iter().enumerate() {
            candidate.topics.iter().for_each(|topic| readers[*topic].push(member));
        }
        let members = readers.iter().flatten().max().map_or(0, |last| last + 1).max(spec.candidates().len());
        let mut balancer = Self {
            assigned: vec![BTreeMap::new(); members],
            loads: vec![0; members],
            readers,
            settled: vec![false; members],
        };
        for (member, numbers) in spec.retained().into_iter().enumerate() {
            numbers.into_iter().for_each(|number| balancer.give(member, spec.topic_of(number), number));
        }
        balancer
    }

    fn give(&mut self, member: usize, topic: usize, number: PartitionNumber) {
        self.assigned[member].entry(topic).or_default().push(number);
        self.loads[member] += 1;
    }

    /// Removes and returns the member's most recently assigned partition of this topic.
    fn take(&mut self, member: usize, topic: usize) -> Option<PartitionNumber> {
        let numbers = self.assigned[member].get_mut(&topic)?;
        let number = numbers.pop()?;
        if numbers.is_empty() {
            self.assigned[member].remove(&topic);
        }
        self.loads[member] -= 1;
        Some(number)
    }

    /// Assigns the free partitions, starting with the topics that have the fewest subscribers. Each partition
    /// goes to the subscriber with the fewest partitions. A tie goes to the partition's current owner, if
    /// possible.
    fn assign_free(&mut self, spec: &GroupSpec<'_>) {
        let owners = spec.owners();
        let mut is_free = vec![true; spec.count()];
        let dealt = self.assigned.iter().flat_map(BTreeMap::values).flatten();
        dealt.for_each(|number| is_free[*number as usize] = false);
        let mut topics: Vec<usize> = (0..self.readers.len()).collect();
        topics.sort_by_key(|topic| self.readers[*topic].len());
        for topic in topics {
            let free: Vec<PartitionNumber> =
                spec.numbers(topic).filter(|number| is_free[*number as usize]).collect();
            if free.is_empty() {
                continue;
            }
            let mut lightest: BinaryHeap<_> = self.readers[topic]
                .iter()
                .map(|reader| std::cmp::Reverse((self.loads[*reader], *reader)))
                .collect();
            for number in free {
                let owner = owners[number as usize].filter(|owner| self.reads(*owner, topic));
                let Some(std::cmp::Reverse((_, reader))) = lightest.pop() else { break };
                let taker = match owner {
                    Some(owner) if self.loads[owner] <= self.loads[reader] => owner,
                    _ => reader,
                };
                self.give(taker, topic, number);
                lightest.push(std::cmp::Reverse((self.loads[reader], reader)));
            }
        }
    }

    fn reads(&self, member: usize, topic: usize) -> bool {
        self.readers[topic].binary_search(&member).is_ok()
    }

    /// Moves partitions along chains until no chain remains.
    fn balance(&mut self) {
        let mut heaviest: BinaryHeap<_> =
            self.loads.iter().enumerate().map(|(member, load)| (*load, std::cmp::Reverse(member))).collect();
        while let Some((load, std::cmp::Reverse(member))) = heaviest.pop() {
            if self.settled[member] || load != self.loads[member] {
                continue;
            }
            if let Some(end) = self.shift(member) {
                for changed in [member, end] {
                    heaviest.push((self.loads[changed], std::cmp::Reverse(changed)));
                }
            }
        }
    }

    /// Finds the shortest chain from `from` to a member that has at least two fewer partitions, and moves one
    /// partition along each link. Returns the last member of the chain. If there is no such chain, marks all
    /// members reached by the search as settled.
    fn shift(&mut self, from: usize) -> Option<usize> {
        let mut reached_through: BTreeMap<usize, (usize, usize)> = BTreeMap::new();
        let mut topics_seen = vec![false; self.readers.len()];
        let mut queue = VecDeque::from([from]);
        let mut reached = vec![from];
        while let Some(member) = queue.pop_front() {
            for topic in self.assigned[member].keys() {
                if std::mem::replace(&mut topics_seen[*topic], true) {
                    continue;
                }
                for reader in &self.readers[*topic] {
                    if *reader == from || self.settled[*reader] || reached_through.contains_key(reader) {
                        continue;
                    }
                    reached_through.insert(*reader, (member, *topic));
                    if self.loads[*reader] + 2 <= self.loads[from] {
                        let end = *reader;
                        self.shift_along(from, end, &reached_through);
                        return Some(end);
                    }
                    queue.push_back(*reader);
                    reached.push(*reader);
                }
            }
        }
        reached.into_iter().for_each(|member| self.settled[member] = true);
        None
    }

    /// Moves one partition along each link of the chain that leads from `from` to `end`.
    fn shift_along(&mut self, from: usize, end: usize, reached_through: &BTreeMap<usize, (usize, usize)>) {
        let mut to = end;
        while to != from {
            let Some(&(giver, topic)) = reached_through.get(&to) else { break };
            if let Some(number) = self.take(giver, topic) {
                self.give(to, topic, number);
            }
            to = giver;
        }
    }
}
