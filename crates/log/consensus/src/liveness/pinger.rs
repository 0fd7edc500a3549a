//! Pings the other nodes. When a node dies, reconnects or restarts, wakes all groups that it is a member of.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_types::{NodeId, ProcessEpoch};
use tokio::time::{Instant, sleep};

use super::{PING_INTERVAL, SupportRun};
use crate::leader_lease::LEASE;
use crate::raft_host::RaftHost;

/// Every this many rounds, pings are padded. That is about once a second.
const PADDED_EVERY: u32 = 13;

/// Support between this node and another node, as of the last round of pings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Support {
    given: Option<ProcessEpoch>,
    received: Option<SupportRun>,
}

/// Pings the other nodes until the host is dropped. Should run on its own thread, so that a busy node does
/// not look dead.
pub(crate) async fn ping_nodes(host: Weak<RaftHost>) {
    let mut known: BTreeMap<NodeId, Support> = BTreeMap::new();
    for round in (0..PADDED_EVERY).cycle() {
        let Some(host) = host.upgrade() else { return };
        let peers: BTreeSet<NodeId> =
            host.known_peers().inspect(|peers| host.judge_vitals(peers)).unwrap_or_default();
        for peer in &peers {
            let found = Support {
                given: host.liveness().support_for(*peer),
                received: host.liveness().support_from(*peer, Duration::ZERO),
            };
            if known.insert(*peer, found) != Some(found) {
                host.driver().wake_groups_with(*peer);
            }
            tokio::spawn(ping(host.clone(), *peer, round == 0));
        }
        known.retain(|peer, _| peers.contains(peer));
        drop(host);
        sleep(PING_INTERVAL).await;
    }
}

async fn ping(host: Arc<RaftHost>, peer: NodeId, is_padded: bool) {
    let (mut ping, asked_at) = (host.liveness().ping(peer), Instant::now());
    ping.is_padded |= is_padded;
    ping.vitals = Some(host.vitals());
    let sent_at_us = ping.sent_at_us;
    let Ok(mut pong) = host.transport().ping(peer, ping, LEASE).await else { return };
    // The promise counts from the echoed time, so a wrong echo could extend it.
    if pong.sent_at_us != sent_at_us {
        return;
    }
    if let Some(vitals) = &pong.vitals {
        host.clock.hear(peer, vitals, asked_at);
    }
    host.hear_vitals(peer, pong.epoch, pong.vitals.take());
    // The peer has just started to support this node. Until now, leaders on this node did not count the peer's
    // replicas as live, so these replicas may be missing a heartbeat. Wake the groups here, because the loop in
    // `ping_nodes` does not notice a loss of support that ends before its next round.
    if host.liveness().receive_pong(peer, pong) {
        host.driver().wake_groups_with(peer);
    }
}
