//! Decides whether this node is fit to lead, from its disk and its links (R25).
//!
//! An unfit node cannot rely on a leadership transfer, which needs the disk and the links. Instead, it **resigns**: for
//! a moment, its pings ask for no support, so all promises to it expire. It then does not win its followers back in any
//! group in which its **heirs**, the healthy nodes, are a majority. These elect another leader, as if it had died. It
//! goes on leading the groups that need it, and it still votes.
//!
//! If a link between two live nodes is broken, the end with more broken links is unfit, or else the one with the higher
//! id. All leaders and their clients are then on nodes that reach each other.
//!
//! Fitness only makes a node do less, so a wrong verdict costs an election, never a record.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use highwater_storage::journal::DiskDelay;
use highwater_types::NodeId;
use tokio::time::Instant;

use crate::append_delay::{AppendDelay, PROMPT_WITHIN, PendingAppend};
use crate::liveness::SUPPORT;
use crate::vitals::ClientPort;
use crate::{RaftGroupStatus, Vitals};

/// A cloud's disk can pause for a second or two. Waiting this long leaves time for an election and the clients'
/// retries.
const HUNG_AFTER: Duration = Duration::from_secs(5);
/// A slow disk gives way only if the others are this many times as fast. Under overload, all disks are slow.
const SLOWER_BY: u32 = 4;
/// The others must have been fast for as long as a disk needs to count as slow. Under overload, a small commit is now and
/// then quick on every disk.
const FASTER_FOR: Duration = Duration::from_secs(2);
/// Twenty pings in a row are lost by then.
const SILENT_AFTER: Duration = Duration::from_millis(1500);
/// When a node dies or returns, the others notice at different times, because an attempt to connect can take three
/// seconds.
const BROKEN_AFTER: Duration = Duration::from_secs(4);
/// Appends that have waited this long make a link slow. As with a hung disk, that leaves time for an election.
const SLOW_LINK_AFTER: Duration = Duration::from_secs(5);
/// If a follower waits this long for its disk, late answers say nothing about the link to it.
const BUSY_DISK_WAIT: Duration = Duration::from_millis(200);
/// Outlasts a promise, including one for a ping that is still on its way.
const RESIGNATION: Duration = SUPPORT.saturating_mul(2);
/// A follower that handles a late request after the resignation believes in its leader again, so the resignation is
/// repeated. The pauses grow, because each one interrupts the groups that still need this node.
const RESIGN_AGAIN_AFTER: Duration = Duration::from_secs(3);
/// Time without a fault before a node takes leadership back. It doubles if the fault returns within [`PROBATION_MAX`].
const PROBATION_MIN: Duration = Duration::from_secs(20);
const PROBATION_MAX: Duration = Duration::from_secs(600);

/// Whether a node should lead. Ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fitness {
    /// Nothing is known against it.
    Fit,
    /// It had a fault a short while ago.
    OnProbation,
    /// It can still hand over, but its disk is much slower than the others, a port for clients is blocked, or it is about
    /// to be stopped.
    Impaired,
    /// Its disk hangs, a link is broken, or its links are too slow to commit.
    Unfit,
}

impl Fitness {
    /// Returns whether a node with this fitness should take over from `leader`. Pass [`Fitness::Unfit`] for a leader
    /// that must hand over for another reason.
    pub fn may_succeed(self, leader: Self) -> bool {
        self == Self::Fit || self < leader
    }
}

/// What is wrong with a disk that reports no error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskFault {
    /// Each commit takes about this long.
    Slow(Duration),
    /// An operation has been waiting for this long.
    Hung(Duration),
}

impl DiskFault {
    pub(crate) fn of(delay: DiskDelay) -> Option<Self> {
        // A commit that begins a journal file has two more syncs, which a slow disk must be given the time for.
        let further_syncs = if delay.is_slow { 2 * delay.commit.min(HUNG_AFTER) } else { Duration::ZERO };
        let hung = (delay.stalled >= HUNG_AFTER + further_syncs).then_some(Self::Hung(delay.stalled));
        hung.or(delay.is_slow.then_some(Self::Slow(delay.commit)))
    }
}

/// The connections that one node opens to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Link {
    /// The node that calls.
    pub from: NodeId,
    /// The node that should answer.
    pub to: NodeId,
}

struct Peer {
    known_since: Instant,
    answered_at: Option<Instant>,
    vitals: Option<(Vitals, Instant)>,
    append_delay: AppendDelay,
    /// What it has reported within [`FASTER_FOR`], oldest first.
    disk_waits: VecDeque<(Instant, Duration)>,
}

impl Peer {
    fn new(now: Instant) -> Self {
        let (append_delay, disk_waits) = (AppendDelay::new(now), VecDeque::new());
        Self { known_since: now, answered_at: None, vitals: None, append_delay, disk_waits }
    }

    fn sample_disk(&mut self, now: Instant) {
        self.disk_waits.retain(|(at, _)| now - *at < FASTER_FOR);
        let reported = self.vitals().map(|vitals| (now, vitals.disk_wait));
        self.disk_waits.extend(reported);
    }

    fn sample_appends(&mut self, now: Instant) {
        self.append_delay.sample(now);
        if !self.is_reached() || self.vitals().is_none_or(|vitals| vitals.disk_wait >= BUSY_DISK_WAIT) {
            self.append_delay.reset();
        }
    }

    fn is_reached(&self) -> bool {
        self.answered_at.is_some_and(|at| at.elapsed() < SILENT_AFTER)
    }

    fn is_unreached(&self) -> bool {
        self.answered_at.unwrap_or(self.known_since).elapsed() >= SILENT_AFTER
    }

    fn vitals(&self) -> Option<&Vitals> {
        self.vitals.as_ref().filter(|(_, at)| at.elapsed() < SILENT_AFTER).map(|(vitals, _)| vitals)
    }
}

/// This node's fitness, and what it knows of the others'.
pub(crate) struct FitnessJudge {
    own: NodeId,
    /// How long this node has lately had to wait for its disk.
    pub(crate) disk_wait: Duration,
    peers: BTreeMap<NodeId, Peer>,
    /// The links between live nodes that fail now, and since when.
    failing: BTreeMap<Link, Instant>,
    /// The other nodes' ports for clients to which this node cannot connect.
    pub(crate) unreached_ports: Vec<ClientPort>,
    /// Until then, this node expects to be stopped.
    pub(crate) leaves_until: Option<Instant>,
    fitness: Fitness,
    /// Empty unless this node is unfit.
    heirs: BTreeSet<NodeId>,
    /// The slow links for which this node gave way. Only as a leader can it find out whether they have recovered.
    suspect_links: Vec<Link>,
    resigned_at: Option<Instant>,
    resigns_again_after: Duration,
    faulty_at: Option<Instant>,
    probation: Duration,
}

impl FitnessJudge {
    pub(crate) fn new(own: NodeId) -> Self {
        Self {
            own,
            peers: BTreeMap::new(),
            failing: BTreeMap::new(),
            unreached_ports: Vec::new(),
            leaves_until: None,
            disk_wait: Duration::ZERO,
            fitness: Fitness::Fit,
            heirs: BTreeSet::new(),
            suspect_links: Vec::new(),
            resigned_at: None,
            resigns_again_after: RESIGN_AGAIN_AFTER,
            faulty_at: None,
            probation: PROBATION_MIN,
        }
    }

    pub(crate) fn hear(&mut self, node: NodeId, vitals: Option<Vitals>) {
        self.peers.entry(node).and_modify(|peer| peer.vitals = vitals.map(|vitals| (vitals, Instant::now())));
    }

    pub(crate) fn note_answer(&mut self, node: NodeId) {
        self.peers.entry(node).and_modify(|peer| peer.answered_at = Some(Instant::now()));
    }

    /// Judges this node anew. `peers` are all other nodes of the cluster.
    pub(crate) fn decide(&mut self, peers: &BTreeSet<NodeId>, disk: Option<DiskFault>) {
        let now = Instant::now();
        self.peers.retain(|node, _| peers.contains(node));
        for node in peers {
            let peer = self.peers.entry(*node).or_insert_with(|| Peer::new(now));
            peer.sample_appends(now);
            peer.sample_disk(now);
        }
        let failing = self.failing_links().map(|link| (link, *self.failing.get(&link).unwrap_or(&now)));
        self.failing = failing.collect();
        let verdict = match disk {
            _ if self.has_worse_links() || self.replicates_slowest() => Fitness::Unfit,
            Some(DiskFault::Hung(_)) => Fitness::Unfit,
            Some(DiskFault::Slow(commit)) if self.longest_wait_of_other_disks() < commit / SLOWER_BY => {
                Fitness::Impaired
            }
            _ if !self.blocked_ports().is_empty() => Fitness::Impaired,
            Some(DiskFault::Slow(_)) | None => Fitness::Fit,
        };
        if verdict != Fitness::Fit {
            if self.fitness == Fitness::Fit {
                let is_relapse = self.faulty_at.is_some_and(|at| at.elapsed() < self.probation + PROBATION_MAX);
                self.probation = if is_relapse { PROBATION_MAX.min(self.probation * 2) } else { PROBATION_MIN };
            }
            self.faulty_at = Some(now);
        }
        let is_on_probation = self.faulty_at.is_some_and(|at| at.elapsed() < self.probation);
        self.fitness = if is_on_probation { verdict.max(Fitness::OnProbation) } else { verdict };
        if self.replicates_slowest() {
            self.suspect_links = self.slow_links();
        } else if self.fitness == Fitness::Fit {
            self.suspect_links.clear();
        }

        let heirs: BTreeSet<NodeId> =
            peers.iter().copied().filter(|node| verdict == Fitness::Unfit && self.is_healthy(*node)).collect();
        // With another heir, more groups can do without this node.
        if !heirs.is_subset(&self.heirs) {
            (self.resigned_at, self.resigns_again_after) = (Some(now), RESIGN_AGAIN_AFTER);
        } else if !heirs.is_empty()
            && self.resigned_at.is_some_and(|at| at.elapsed() >= self.resigns_again_after)
        {
            (self.resigned_at, self.resigns_again_after) = (Some(now), self.resigns_again_after * 4);
        }
        self.heirs = heirs;
    }

    fn reports(&self) -> impl Iterator<Item = (NodeId, &Vitals)> {
        self.peers.iter().filter_map(|(node, peer)| Some((*node, peer.vitals()?)))
    }

    /// Returns how long a node has lately had to wait for its disk, or `None` if it does not answer. The limit keeps a disk
    /// that hangs from stretching the deadlines of other nodes without end.
    pub(crate) fn disk_wait_of(&self, node: NodeId) -> Option<Duration> {
        let wait = match node == self.own {
            true => self.disk_wait,
            false => {
                let peer = self.peers.get(&node).filter(|peer| peer.is_reached())?;
                peer.vitals().map_or(Duration::ZERO, |vitals| vitals.disk_wait)
            }
        };
        Some(wait.min(HUNG_AFTER))
    }

    fn longest_wait_of_other_disks(&self) -> Duration {
        self.peers.values().flat_map(|peer| &peer.disk_waits).map(|(_, wait)| *wait).max().unwrap_or_default()
    }

    fn is_alive(&self, node: NodeId) -> bool {
        node == self.own || self.reports().any(|(from, vitals)| from == node || vitals.reached.contains(&node))
    }

    fn is_healthy(&self, node: NodeId) -> bool {
        // Disks that share a storage system hang together, and no node is then better than another.
        let is_well = |vitals: &Vitals| vitals.fitness != Fitness::Unfit && vitals.disk_wait < HUNG_AFTER / 2;
        self.is_alive(node) && self.peers[&node].vitals().is_none_or(is_well)
    }

    fn failing_links(&self) -> impl Iterator<Item = Link> {
        let own = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.is_unreached())
            .map(|(to, _)| Link { from: self.own, to: *to });
        let reported = self
            .reports()
            .flat_map(|(from, vitals)| vitals.unreached.iter().map(move |to| Link { from, to: *to }));
        own.chain(reported).filter(|link| self.is_alive(link.to))
    }

    fn has_worse_links(&self) -> bool {
        let rank = |node: NodeId| {
            let links = self.failing.keys().filter(|link| link.from == node || link.to == node);
            (links.flat_map(|link| [link.from, link.to]).collect::<BTreeSet<_>>().len(), node)
        };
        self.broken_links().iter().any(|link| rank(link.from).max(rank(link.to)).1 == self.own)
    }

    /// Under overload, all links are slow. A node therefore gives way only if no other one has had to.
    fn replicates_slowest(&self) -> bool {
        self.replication_wait() >= SLOW_LINK_AFTER
            && self
                .reports()
                .all(|(_, vitals)| vitals.fitness == Fitness::Fit && vitals.replication_wait < PROMPT_WITHIN)
    }

    /// Returns the delay of the second slowest link, because a majority does not need the slowest one.
    pub(crate) fn replication_wait(&self) -> Duration {
        let mut delays: Vec<Duration> = self.peers.values().map(|peer| peer.append_delay.get()).collect();
        delays.sort_unstable();
        delays.into_iter().nth_back(1).unwrap_or_default()
    }

    pub(crate) fn begin_append(&self, to: NodeId) -> Option<PendingAppend> {
        Some(self.peers.get(&to)?.append_delay.begin_append())
    }

    pub(crate) fn slow_links(&self) -> Vec<Link> {
        if !self.suspect_links.is_empty() {
            return self.suspect_links.clone();
        }
        let slow = self.peers.iter().filter(|(_, peer)| peer.append_delay.get() >= SLOW_LINK_AFTER);
        slow.map(|(to, _)| Link { from: self.own, to: *to }).collect()
    }

    /// Returns this node's ports for clients to which most other nodes cannot connect.
    pub(crate) fn blocked_ports(&self) -> Vec<u16> {
        let mut witnesses: BTreeMap<u16, usize> = BTreeMap::new();
        let reported = self.reports().flat_map(|(_, vitals)| &vitals.unreached_ports);
        for port in reported.filter(|port| port.node == self.own) {
            *witnesses.entry(port.number).or_default() += 1;
        }
        witnesses.retain(|_, count| *count * 2 > self.peers.len());
        witnesses.into_keys().collect()
    }

    /// Returns the links from and to this node that have been failing for a while.
    pub(crate) fn broken_links(&self) -> Vec<Link> {
        let broken = self.failing.iter().filter(|(_, since)| since.elapsed() >= BROKEN_AFTER);
        broken.map(|(link, _)| *link).filter(|link| link.from == self.own || link.to == self.own).collect()
    }

    /// Returns the nodes that answer this node's pings, and those that do not.
    pub(crate) fn reach(&self) -> (Vec<NodeId>, Vec<NodeId>) {
        let nodes = |is: fn(&Peer) -> bool| {
            self.peers.iter().filter(|(_, peer)| is(peer)).map(|(node, _)| *node).collect()
        };
        (nodes(Peer::is_reached), nodes(Peer::is_unreached))
    }

    pub(crate) fn is_unreached(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(Peer::is_unreached)
    }

    /// A node that has not reported yet counts as fit.
    pub(crate) fn fitness_of(&self, node: NodeId) -> Fitness {
        if node == self.own {
            let is_leaving = self.leaves_until.is_some_and(|until| Instant::now() < until);
            return if is_leaving { self.fitness.max(Fitness::Impaired) } else { self.fitness };
        }
        self.peers.get(&node).and_then(Peer::vitals).map_or(Fitness::Fit, |vitals| vitals.fitness)
    }

    pub(crate) fn peer_count(&self) -> usize {
        self.peers.len()
    }

    pub(crate) fn is_resigning(&self) -> bool {
        self.resigned_at.is_some_and(|at| at.elapsed() < RESIGNATION)
    }

    /// Returns whether this node leaves a group to its heirs.
    pub(crate) fn gives_way(&self, status: impl FnOnce() -> Option<RaftGroupStatus>) -> bool {
        !self.heirs.is_empty()
            && status().is_some_and(|status| status.has_majority(|voter| self.heirs.contains(&voter)))
    }

    /// Returns whether this node is unfit, and its heirs are a majority of the cluster.
    pub(crate) fn is_dispensable(&self) -> bool {
        self.heirs.len() * 2 > self.peers.len() + 1
    }

    pub(crate) fn is_out_of_touch(&self) -> bool {
        self.is_dispensable()
            || self.peers.values().filter(|peer| peer.is_unreached()).count() * 2 > self.peers.len()
    }
}

#[cfg(test)]
mod tests {
    use super::Fitness::{Fit, Impaired, OnProbation, Unfit};
    use super::*;

    const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
    const HUNG: Option<DiskFault> = Some(DiskFault::Hung(HUNG_AFTER));
    const SLOW: Option<DiskFault> = Some(DiskFault::Slow(Duration::from_secs(1)));

    /// Lets three nodes ping each other, except over the `cut` links.
    async fn run(
        judges: &mut [FitnessJudge; 3],
        seconds: u32,
        cut: &[(usize, usize)],
        disks: [Option<DiskFault>; 3],
    ) -> [Fitness; 3] {
        for _ in 0..seconds * 10 {
            let vitals: [Vitals; 3] = std::array::from_fn(|node| {
                let judge = &mut judges[node];
                judge.decide(&NODES.into_iter().filter(|peer| *peer != NODES[node]).collect(), disks[node]);
                let disk_wait =
                    disks[node].map_or(Duration::ZERO, |(DiskFault::Hung(wait) | DiskFault::Slow(wait))| wait);
                let (reached, unreached) = judge.reach();
                Vitals {
                    fitness: judge.fitness,
                    disk_wait,
                    replication_wait: judge.replication_wait(),
                    unreached_ports: judge.unreached_ports.clone(),
                    reached,
                    unreached,
                    ..Vitals::of_healthy_node()
                }
            });
            for (from, to) in
                (0..9).map(|pair| (pair / 3, pair % 3)).filter(|(from, to)| !cut.contains(&(from + 1, to + 1)))
            {
                judges[to].hear(NODES[from], Some(vitals[from].clone()));
                judges[from].hear(NODES[to], Some(vitals[to].clone()));
                judges[from].note_answer(NODES[to]);
            }
            tokio::time::advance(Duration::from_millis(100)).await;
        }
        judges.each_ref().map(|judge| judge.fitness)
    }

    #[tokio::test(start_paused = true)]
    async fn one_end_of_a_broken_link_gives_way_and_nobody_for_a_dead_node() {
        for (cut, expected) in [
            (&[(1, 2), (1, 3)][..], [Unfit, Fit, Fit]),
            (&[(2, 1), (3, 1)], [Unfit, Fit, Fit]),
            (&[(1, 2), (3, 1)], [Unfit, Fit, Fit]),
            (&[(1, 2), (2, 1), (3, 1)], [Unfit, Fit, Fit]),
            (&[(1, 2)], [Fit, Unfit, Fit]),
            (&[(1, 2), (2, 1)], [Fit, Unfit, Fit]),
            (&[(1, 2), (2, 1), (1, 3), (3, 1)], [Fit; 3]),
        ] {
            assert_eq!(run(&mut NODES.map(FitnessJudge::new), 7, cut, [None; 3]).await, expected, "{cut:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_whose_fault_returns_stays_away_twice_as_long() {
        let judges = &mut NODES.map(FitnessJudge::new);
        for (disk, fitness, probation) in [(HUNG, Unfit, 20), (SLOW, Impaired, 40)] {
            assert_eq!(run(judges, 1, &[], [disk, None, None]).await, [fitness, Fit, Fit]);
            assert_eq!(run(judges, probation - 1, &[], [None; 3]).await[0], OnProbation);
            assert_eq!(run(judges, 2, &[], [None; 3]).await[0], Fit);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_moment_in_which_other_overloaded_disks_are_quick_moves_no_leader() {
        let judges = &mut NODES.map(FitnessJudge::new);
        run(judges, 1, &[], [None; 3]).await;
        run(judges, 1, &[], [None, SLOW, SLOW]).await;
        assert_eq!(run(judges, 3, &[], [SLOW; 3]).await[0], Fit);
        assert_eq!(run(judges, 1, &[], [SLOW, None, None]).await[0], Fit);
        assert_eq!(run(judges, 2, &[], [SLOW, None, None]).await[0], Impaired);
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_gives_way_if_its_appends_alone_are_late_for_a_majority() {
        for (late, disks, expected) in [
            (&[(1, 2), (1, 3)][..], [None; 3], Unfit),
            (&[(1, 2), (1, 3), (2, 1), (3, 1)], [None; 3], Unfit),
            (&[(1, 2)], [None; 3], Fit),
            (&[(1, 2), (1, 3), (2, 1), (2, 3)], [None; 3], Fit),
            (&[(1, 2), (1, 3)], [None, SLOW, SLOW], Fit),
        ] {
            let judges = &mut NODES.map(FitnessJudge::new);
            run(judges, 1, &[], disks).await;
            let pending: Vec<_> = late
                .iter()
                .map(|&(from, to): &(usize, usize)| judges[from - 1].begin_append(NODES[to - 1]))
                .collect();
            assert_eq!(run(judges, 6, &[], disks).await[0], expected, "{late:?}");
            drop(pending);
            run(judges, 15, &[], disks).await;
            assert_eq!(judges[0].slow_links().len(), if expected == Unfit { 2 } else { 0 }, "{late:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_port_is_blocked_only_if_most_other_nodes_say_so() {
        let judges = &mut NODES.map(FitnessJudge::new);
        for (witness, expected) in [(1, Fit), (2, Impaired)] {
            judges[witness].unreached_ports = vec![ClientPort { node: NODES[0], number: 9092 }];
            assert_eq!(run(judges, 1, &[], [None; 3]).await, [expected, Fit, Fit]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn nobody_gives_way_to_disks_that_hang_too() {
        let judges = &mut NODES.map(FitnessJudge::new);
        run(judges, 3, &[], [HUNG; 3]).await;
        assert!(judges.iter().all(|judge| judge.resigned_at.is_none() && !judge.is_out_of_touch()));
    }

    #[test]
    fn three_syncs_in_a_row_do_not_make_a_slow_disk_a_hung_one() {
        let commit = Duration::from_secs(3);
        let after = |syncs: u32| DiskFault::of(DiskDelay { stalled: syncs * commit, commit, is_slow: true });
        assert_eq!([after(3), after(4)], [Some(DiskFault::Slow(commit)), Some(DiskFault::Hung(4 * commit))]);
    }
}
