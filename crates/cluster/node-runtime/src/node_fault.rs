//! Puts into words what only half works on a node. The status, the log and the metrics all use this.

use std::time::Duration;

use highwater_consensus::{ClockFault, ClockReference, DiskFault, Link, MachineFaults};
use highwater_types::NodeId;
use highwater_types::wording::span;

const DISK_HUNG: &str = "disk_hung";
const DISK_SLOW: &str = "disk_slow";
const DISK_FULL: &str = "disk_full";
const CLOCK_WRONG: &str = "clock_wrong";
const LINK_BROKEN: &str = "link_broken";
const LINK_SLOW: &str = "link_slow";
const PORT_BLOCKED: &str = "port_blocked";
const MEMORY_SHORT: &str = "memory_short";
const ERASURE_FAILING: &str = "erasure_failing";

/// A fault of a node that still runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeFault {
    /// One of [`NodeFault::KINDS`], `disk_full` or `erasure_failing`, unless it comes from a later version.
    pub kind: String,
    /// The cause, with the node.
    pub message: String,
    /// What the cluster does about it, and what the operator should do.
    pub next: String,
}

impl NodeFault {
    /// The kinds that the metrics count.
    pub const KINDS: [&str; 7] =
        [DISK_HUNG, DISK_SLOW, CLOCK_WRONG, LINK_BROKEN, LINK_SLOW, PORT_BLOCKED, MEMORY_SHORT];

    fn new(kind: &str, message: String, next: impl Into<String>) -> Self {
        Self { kind: kind.to_owned(), message, next: next.into() }
    }

    /// Describes each fault that a node has found in its machine.
    pub fn all(node: NodeId, faults: MachineFaults) -> Vec<Self> {
        let disk = faults.disk.map(|fault| Self::disk(node, fault));
        let clock = faults.clock.map(|fault| Self::clock(node, fault));
        let broken_links = faults.links.into_iter().map(Self::link);
        let slow_links = faults.slow_links.into_iter().map(Self::slow_link);
        let ports = faults.blocked_ports.into_iter().map(|port| Self::blocked_port(node, port));
        disk.into_iter().chain(clock).chain(broken_links).chain(slow_links).chain(ports).collect()
    }

    /// Describes that a node cannot remove erased records from the files of a partition.
    pub fn failing_erasure(node: NodeId, partition: &str, failure: &str) -> Self {
        Self::new(
            ERASURE_FAILING,
            format!("node {node} still has erased records of {partition}: {failure}"),
            "the node tries again; it needs free disk space for one segment, plus 64 MiB",
        )
    }

    fn disk(node: NodeId, fault: DiskFault) -> Self {
        match fault {
            DiskFault::Hung(time) => Self::new(
                DISK_HUNG,
                format!("the disk of node {node} hangs: it has not answered for {}", span(time)),
                "other nodes lead its partitions where they can; check the volume and the kernel's log",
            ),
            DiskFault::Slow(time) => Self::new(
                DISK_SLOW,
                format!("the disk of node {node} is slow: a sync takes {} ms", time.as_millis()),
                "nodes with much faster disks take over its partitions; check the volume's limits, and what \
                 else uses it",
            ),
        }
    }

    fn clock(node: NodeId, ClockFault { ahead_ms, reference }: ClockFault) -> Self {
        let distance = span(Duration::from_millis(ahead_ms.unsigned_abs()));
        let side = if ahead_ms > 0 { "ahead of" } else { "behind" };
        let (other, next) = match reference {
            ClockReference::Majority => (
                "the cluster's time".to_owned(),
                "the node uses the cluster's time; correct its clock, and check NTP".to_owned(),
            ),
            ClockReference::BeforeJump(left) => (
                "its time before a jump".to_owned(),
                format!(
                    "data expires by the old time for another {}: correct the clock before that, or just wait \
                     if the new time is right",
                    span(left)
                ),
            ),
            ClockReference::Node(other) => (
                format!("that of node {other}"),
                "retention by time waits until a majority of the clocks agree: correct the wrong one, and \
                 check NTP"
                    .to_owned(),
            ),
        };
        Self::new(CLOCK_WRONG, format!("the clock of node {node} is {distance} {side} {other}"), next)
    }

    /// Describes a link that carries nothing.
    pub fn link(Link { from, to }: Link) -> Self {
        Self::new(
            LINK_BROKEN,
            format!("node {from} cannot reach node {to}, although both are running"),
            format!(
                "one of them gives up its leaderships; check firewalls, routes and the MTU on the link from \
                 node {from} to the peer port of node {to}"
            ),
        )
    }

    fn slow_link(Link { from, to }: Link) -> Self {
        Self::new(
            LINK_SLOW,
            format!("the link from node {from} to node {to} is slow: records wait for seconds"),
            "a node that alone has two such links gives up its leaderships; check the bandwidth, packet loss \
             and the CPU of both nodes",
        )
    }

    fn blocked_port(node: NodeId, port: u16) -> Self {
        Self::new(
            PORT_BLOCKED,
            format!("the other nodes cannot connect to port {port} of node {node}, where it serves clients"),
            "other nodes take over its partitions; check its firewall and its advertised address",
        )
    }

    /// The other figures of a node's report describe only the disk of its data directory.
    pub fn full_journal_disk(node: NodeId) -> Self {
        Self::new(
            DISK_FULL,
            format!("the journal's disk of node {node} is full"),
            "free some space on the disk of data.journal_dir, and it continues by itself",
        )
    }

    /// Describes a disk that has free space, but no room for more files. `setting` names its directory.
    pub fn no_inodes(node: NodeId, setting: &str) -> Self {
        Self::new(
            DISK_FULL,
            format!("the disk of node {node} has run out of inodes, and counts as full"),
            format!(
                "delete files on the file system of {setting} until `df -i` shows a few hundred free inodes"
            ),
        )
    }

    /// Describes a budget of memory that has made clients wait.
    pub fn memory(node: NodeId, purpose: &str) -> Self {
        Self::new(
            MEMORY_SHORT,
            format!("node {node} is short of memory for {purpose}"),
            "give the node more memory, or let clients use smaller requests; its log names the frozen clients",
        )
    }
}
