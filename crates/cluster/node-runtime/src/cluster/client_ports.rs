//! Finds out whether clients can reach the other nodes, by connecting to the ports that these advertise.
//!
//! Many networks do not let nodes connect to each other's client ports at all. A port therefore counts as unreached
//! only while the same listener of another node accepts connections.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use highwater_consensus::ClientPort;
use highwater_controller::NodeRecord;
use highwater_types::address::{host_and_port, host_of};
use tokio::time::{Instant, sleep_until, timeout};

use super::{Cluster, PEER_LISTENER};

const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// TCP repeats a lost SYN after a second.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);
/// A node that shuts down closes its client ports first, and must not return on probation for that.
const FAILURES_MAX: u32 = 3;

struct Target<'a> {
    port: ClientPort,
    listener: &'a str,
    address: &'a str,
}

impl Cluster {
    /// Probes the other nodes until the future is dropped, and tells them the results. `accepts` returns whether a
    /// connection to an address can be opened.
    pub async fn probe_client_ports(&self, accepts: fn(&str) -> BoxFuture<'_, bool>) {
        let mut failures: BTreeMap<ClientPort, u32> = BTreeMap::new();
        loop {
            let (image, next_round) = (self.image(), Instant::now() + PROBE_INTERVAL);
            let others = image.nodes().filter(|node| node.id != self.node() && self.is_reachable(node.id));
            let targets: Vec<Target<'_>> = others.flat_map(targets_of).collect();
            let results =
                join_all(targets.iter().map(|target| timeout(PROBE_TIMEOUT, accepts(target.address)))).await;
            let (open, closed): (Vec<_>, Vec<_>) =
                targets.iter().zip(results).partition(|(_, result)| *result == Ok(true));
            let open: BTreeSet<&str> = open.into_iter().map(|(target, _)| target.listener).collect();
            failures = closed
                .into_iter()
                .filter(|(target, _)| open.contains(target.listener))
                .map(|(Target { port, .. }, _)| (*port, failures.get(port).map_or(1, |count| count + 1)))
                .collect();
            let unreached = failures.iter().filter(|(_, count)| **count >= FAILURES_MAX);
            self.host.report_unreached_ports(unreached.map(|(port, _)| *port).collect());
            sleep_until(next_round).await;
        }
    }

    /// Returns whether most other nodes cannot connect to one of this node's client ports.
    pub fn has_blocked_port(&self) -> bool {
        !self.host.faults().blocked_ports.is_empty()
    }
}

/// Leaves out addresses with another host than the peer address. Such a name may mean something else here than for
/// clients, as `localhost` does in a container.
fn targets_of(node: &NodeRecord) -> Vec<Target<'_>> {
    let peer_host = node.addresses.get(PEER_LISTENER).map(|address| host_of(address));
    let for_clients = node.addresses.iter().filter(|(listener, _)| *listener != PEER_LISTENER);
    let targets = for_clients.filter_map(|(listener, address)| {
        let (_, number) = host_and_port(address).filter(|(host, _)| Some(*host) == peer_host)?;
        Some(Target { port: ClientPort { node: node.id, number }, listener, address })
    });
    targets.collect()
}
