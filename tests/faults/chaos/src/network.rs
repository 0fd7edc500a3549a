//! The network that connects the nodes and clients. Each node and each group member has its own network
//! namespace. A bridge connects them to the namespace of this process, where all other clients run.
//!
//! Faults are firewall rules in the namespace of one party, so each direction of a connection can be cut
//! separately.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fmt::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr};
use std::process::Command;

use highwater_crash::TestError;
use highwater_crash::command::{run, run_with_input};

use crate::cluster::NODES;
use crate::group::MEMBERS;

/// Address of the clients in this process.
const HERE: Ipv4Addr = address(254);
/// Address range of all clients, including the group members.
const CLIENTS: &str = "10.77.0.100-10.77.0.254";
/// Offset added to a member's number to form the last byte of its address.
const MEMBER_BASE: u8 = 100;
/// Firewall table for fault rules.
const TABLE: &str = "inet fault";
/// The gRPC port and the peer port, on which nodes call each other.
const NODE_PORTS: &str = "{ 7400, 7401 }";
/// The gRPC port and the Kafka port.
const CLIENT_PORTS: &str = "{ 7400, 9092 }";
/// Lets handshakes, votes and heartbeats pass.
const SMALL_PACKET_BYTES_MAX: u32 = 1000;

const fn address(host: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, host)
}

/// An endpoint or group of endpoints on the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party {
    /// A node, numbered from 1.
    Node(u8),
    /// A member of the consumer group, numbered from 1.
    Member(u8),
    /// All clients, including the members.
    Clients,
}

impl fmt::Display for Party {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(id) => write!(f, "node {id}"),
            Self::Member(id) => write!(f, "member {id}"),
            Self::Clients => f.write_str("all clients"),
        }
    }
}

impl Party {
    /// Returns the party's address, or an address range for [`Party::Clients`].
    pub fn address(self) -> String {
        match self {
            Self::Clients => CLIENTS.to_owned(),
            one => one.ip().to_string(),
        }
    }

    /// Returns the party's address. For [`Party::Clients`], this is the address of this process.
    pub fn ip(self) -> IpAddr {
        IpAddr::V4(match self {
            Self::Node(node) => address(node),
            Self::Member(member) => address(MEMBER_BASE + member),
            Self::Clients => HERE,
        })
    }

    /// Returns the name of the party's network namespace.
    fn namespace(self) -> String {
        match self {
            Self::Node(node) => format!("node-{node}"),
            Self::Member(member) => format!("member-{member}"),
            Self::Clients => "clients".to_owned(),
        }
    }
}

/// Network faults that affect one party.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cuts {
    /// Parties that this party cannot receive from.
    pub from: BTreeSet<Party>,
    /// Parties that this party cannot send to.
    pub to: BTreeSet<Party>,
    /// Percentage of incoming packets to drop.
    pub loss_percent: u32,
    /// Parties whose connections to this node carry nothing. Connections that this node opens still work.
    pub dialed_by: BTreeSet<Party>,
    /// Parties from which this party receives only small packets.
    pub large_from: BTreeSet<Party>,
    /// Whether nothing reaches this node's ports for clients.
    pub blocks_client_ports: bool,
}

impl Cuts {
    /// Cuts both directions between this party and the given parties.
    pub fn between(parties: impl IntoIterator<Item = Party>) -> Self {
        let from: BTreeSet<Party> = parties.into_iter().collect();
        Self { to: from.clone(), from, ..Self::default() }
    }

    /// Returns `nft` rules that atomically replace the previous ones.
    fn rules(&self) -> String {
        let mut text = format!("table {TABLE} {{}}\ndelete table {TABLE}\ntable {TABLE} {{\n");
        text.push_str("chain in { type filter hook input priority 0;\n");
        for party in &self.from {
            // Writing to a `String` cannot fail.
            let _ = writeln!(text, "ip saddr {} drop", party.address());
        }
        for party in &self.dialed_by {
            let _ = writeln!(text, "ip saddr {} tcp dport {NODE_PORTS} drop", party.address());
        }
        for party in &self.large_from {
            let _ = writeln!(text, "ip saddr {} meta length > {SMALL_PACKET_BYTES_MAX} drop", party.address());
        }
        if self.blocks_client_ports {
            let _ = writeln!(text, "tcp dport {CLIENT_PORTS} drop");
        }
        if self.loss_percent > 0 {
            let _ = writeln!(text, "numgen random mod 100 < {} drop", self.loss_percent);
        }
        text.push_str("}\nchain out { type filter hook output priority 0;\n");
        for party in &self.to {
            let _ = writeln!(text, "ip daddr {} drop", party.address());
        }
        text.push_str("}\n}\n");
        text
    }
}

/// The network that connects the nodes and clients. It is removed along with the run's process namespace.
pub struct Network(());

impl Network {
    /// Creates the network namespaces and connects them.
    ///
    /// # Errors
    /// Returns an error if a namespace or a link cannot be created.
    pub fn create() -> Result<Self, TestError> {
        ip("link set lo up")?;
        ip("link add hub type bridge")?;
        ip(&format!("addr add {HERE}/24 dev hub"))?;
        ip("link set hub up")?;
        for party in NODES.map(Party::Node).into_iter().chain(MEMBERS.map(Party::Member)) {
            let (name, address) = (party.namespace(), party.address());
            ip(&format!("netns add {name}"))?;
            ip(&format!("link add to-{name} type veth peer name eth0 netns {name}"))?;
            ip(&format!("link set to-{name} master hub up"))?;
            ip(&format!("-n {name} addr add {address}/24 dev eth0"))?;
            ip(&format!("-n {name} link set eth0 up"))?;
            ip(&format!("-n {name} link set lo up"))?;
        }
        Ok(Self(()))
    }

    /// Returns a command prefix that runs a program in a party's network namespace. Unlike with
    /// `ip netns exec`, the program stays in the mount namespace of this process. Otherwise, file systems would
    /// be mounted in two namespaces and could not be unmounted.
    pub fn run_as(party: Party) -> Vec<OsString> {
        vec!["nsenter".into(), format!("--net=/run/netns/{}", party.namespace()).into()]
    }

    /// Replaces all network faults of a party.
    ///
    /// # Errors
    /// Returns an error if `nft` rejects the rules.
    pub fn cut(&self, party: Party, cuts: &Cuts) -> Result<(), TestError> {
        let mut command = nft(party, "-");
        let line = format!("{command:?}");
        let output = run_with_input(&mut command, &cuts.rules())?;
        if output.status.success() {
            return Ok(());
        }
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        Err(TestError::Command { command: line, status: output.status.to_string(), output: errors })
    }

    /// Removes all network faults from the nodes.
    ///
    /// # Errors
    /// Returns an error if `nft` rejects the rules.
    pub fn heal(&self) -> Result<(), TestError> {
        NODES.into_iter().try_for_each(|node| self.cut(Party::Node(node), &Cuts::default()))
    }
}

fn ip(arguments: &str) -> Result<(), TestError> {
    run(Command::new("ip").args(arguments.split(' '))).map(drop)
}

fn nft(party: Party, file: &str) -> Command {
    let mut command = Command::new("nsenter");
    command.args(Network::run_as(party).into_iter().skip(1)).args(["nft", "-f", file]);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_one_way_cut_drops_one_direction_and_replaces_earlier_cuts() {
        let cuts = Cuts { from: [Party::Node(2)].into(), ..Cuts::default() };
        let rules = cuts.rules();
        assert!(rules.contains("ip saddr 10.77.0.2 drop"), "{rules}");
        assert!(!rules.contains("daddr") && !rules.contains("numgen"), "{rules}");
        assert!(rules.contains("delete table"), "{rules}");
        assert!(Cuts::between([Party::Clients]).rules().contains("ip daddr 10.77.0.100-10.77.0.254 drop"));
    }
}
