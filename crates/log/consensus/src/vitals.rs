//! What nodes tell each other about their disks, clocks and links, with each ping and its answer.
//!
//! Vitals are gathered and judged on the thread for pings, and never wait for the disk. A node therefore gives way even
//! if everything else in it hangs.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_storage::directory::old_copy::JournalMark;
use highwater_types::{Incarnation, NodeId, ProcessEpoch, TimestampMs};

use crate::fitness::{DiskFault, Fitness, Link};
use crate::liveness::SUPPORT;
use crate::{ClockFault, RaftHost};

/// A node's report on itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Vitals {
    /// Incarnation of the data directory, to which `durable_lsn` belongs.
    pub incarnation: Incarnation,
    /// No later process of this incarnation may have a shorter journal (R23).
    pub durable_lsn: u64,
    /// What the machine's own clock says.
    pub machine_time: TimestampMs,
    /// The node's time, if it goes back to a majority.
    pub agreed_time: Option<TimestampMs>,
    /// How long the node has lately had to wait for its disk.
    pub disk_wait: Duration,
    /// How long its appends have lately had to wait for two or more followers.
    pub replication_wait: Duration,
    /// Whether the node should lead.
    pub fitness: Fitness,
    /// Nodes that answer its pings.
    pub reached: Vec<NodeId>,
    /// Nodes that do not. A node that it has only just learned of is in neither list.
    pub unreached: Vec<NodeId>,
    /// Ports of running nodes to which it cannot connect.
    pub unreached_ports: Vec<ClientPort>,
}

/// A port on which a node serves clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientPort {
    /// The node that listens.
    pub node: NodeId,
    /// As the node advertises it.
    pub number: u16,
}

/// What only half works on a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MachineFaults {
    /// `None` if the disk keeps up.
    pub disk: Option<DiskFault>,
    /// `None` if the clock agrees with the others.
    pub clock: Option<ClockFault>,
    /// Broken links from and to nodes that are alive.
    pub links: Vec<Link>,
    /// Links from this node that carry pings in time, but not records.
    pub slow_links: Vec<Link>,
    /// This node's ports for clients to which most other nodes cannot connect.
    pub blocked_ports: Vec<u16>,
}

impl RaftHost {
    /// Returns what only half works on this node.
    pub fn faults(&self) -> MachineFaults {
        let (disk, clock) = (DiskFault::of(self.store().disk_delay()), self.clock.fault());
        let judge = self.liveness().judge.read();
        MachineFaults {
            disk,
            clock,
            links: judge.broken_links(),
            slow_links: judge.slow_links(),
            blocked_ports: judge.blocked_ports(),
        }
    }

    /// Tells the other nodes, with each further ping, to which of their ports this node cannot connect.
    pub fn report_unreached_ports(&self, ports: Vec<ClientPort>) {
        self.liveness().judge.write().unreached_ports = ports;
    }

    /// Lets this node hand its leaderships over, and get none back, until the given time.
    pub fn leave_until(&self, until: tokio::time::Instant) {
        self.liveness().judge.write().leaves_until = Some(until);
    }

    /// Returns the clocks that the node's next process should know, once the node trusts a time.
    pub fn last_time(&self) -> Option<highwater_storage::directory::last_time::LastTime> {
        self.clock.last_time()
    }

    /// Returns whether a node should lead, as far as this one can tell.
    pub fn fitness(&self, node: NodeId) -> Fitness {
        // A node that answers pings but sends none could start an election, and never win it.
        let is_mute = node != self.node() && self.liveness().support_for(node).is_none();
        if is_mute { Fitness::Unfit } else { self.liveness().judge.read().fitness_of(node) }
    }

    /// Returns whether what this node knows of leaders may be outdated for good, so that clients should ask another
    /// one.
    pub fn is_out_of_touch(&self) -> bool {
        self.liveness().judge.read().is_out_of_touch()
    }

    pub(crate) fn vitals(&self) -> Vitals {
        let (store, judge) = (self.store(), self.liveness().judge.read());
        let (delay, (reached, unreached)) = (store.disk_delay(), judge.reach());
        Vitals {
            incarnation: self.member().incarnation,
            durable_lsn: store.durable_lsn(),
            machine_time: self.clock.machine_time(),
            agreed_time: self.clock.agreed(),
            disk_wait: delay.wait(),
            replication_wait: judge.replication_wait(),
            fitness: if store.quarantine().is_some() { Fitness::Unfit } else { judge.fitness_of(self.node()) },
            reached,
            unreached,
            unreached_ports: judge.unreached_ports.clone(),
        }
    }

    pub(crate) fn hear_vitals(&self, node: NodeId, epoch: ProcessEpoch, vitals: Option<Vitals>) {
        if let Some(Vitals { incarnation, durable_lsn: lsn, .. }) = vitals {
            self.store().peer_journals().note(node, JournalMark { incarnation, epoch, lsn });
        }
        self.liveness().judge.write().hear(node, vitals);
    }

    /// Called once in each round of pings.
    pub(crate) fn judge_vitals(&self, peers: &BTreeSet<NodeId>) {
        self.clock.compare(peers);
        let delay = self.store().disk_delay();
        let disk = DiskFault::of(delay);
        let mut judge = self.liveness().judge.write();
        judge.disk_wait = delay.wait();
        let before = judge.fitness_of(self.node());
        judge.decide(peers, disk);
        let (after, is_dispensable) = (judge.fitness_of(self.node()), judge.is_dispensable());
        drop(judge);
        if is_dispensable && matches!(disk, Some(DiskFault::Hung(_))) {
            // This node stores nothing. Leaders that count on it would keep their producers waiting.
            self.withhold_support(SUPPORT);
        }
        if before != after {
            tracing::info!(?before, ?after, "this node's fitness to lead has changed");
            self.notify_change();
        }
    }
}

#[cfg(test)]
impl Vitals {
    pub(crate) fn of_healthy_node() -> Self {
        Self {
            incarnation: Incarnation(1),
            durable_lsn: 0,
            machine_time: TimestampMs(0),
            agreed_time: None,
            disk_wait: Duration::ZERO,
            replication_wait: Duration::ZERO,
            fitness: Fitness::Fit,
            reached: Vec::new(),
            unreached: Vec::new(),
            unreached_ports: Vec::new(),
        }
    }
}
