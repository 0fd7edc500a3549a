//! Network faults.

use std::time::Duration;

use highwater_crash::TestError;
use rand::RngExt as _;
use rand::rngs::SmallRng;
use tokio::time::Instant;

use super::other_node;
use crate::cluster::{Cluster, NODES};
use crate::network::{Cuts, Party};

/// How long a flapping network stays up or down each time, in milliseconds.
const FLAP_MS: std::ops::Range<u64> = 50..1500;
const LOSS_PERCENT: std::ops::Range<u32> = 5..40;

/// Returns all nodes except `id`, plus the clients if `clients` is true.
pub(super) fn others(id: u8, clients: bool) -> Vec<Party> {
    let nodes = NODES.into_iter().filter(|other| *other != id).map(Party::Node);
    nodes.chain(clients.then_some(Party::Clients)).collect()
}

/// Isolates a node from the other nodes, and sometimes also from the clients.
pub(super) async fn isolate(
    cluster: &mut Cluster,
    id: u8,
    duration: Duration,
    random: &mut SmallRng,
) -> Result<String, TestError> {
    let clients = random.random();
    cluster.network.cut(Party::Node(id), &Cuts::between(others(id, clients)))?;
    cluster.wait(duration).await?;
    cluster.network.heal()?;
    let parties = if clients { "nodes and all clients" } else { "nodes, but not from clients" };
    Ok(format!("node {id} was cut off from the other {parties} for {duration:.1?}"))
}

/// Blocks either a node's incoming or its outgoing traffic. This affects its traffic with one other node or
/// with all of them, and sometimes also with the clients.
pub(super) async fn one_way(
    cluster: &mut Cluster,
    id: u8,
    duration: Duration,
    random: &mut SmallRng,
) -> Result<String, TestError> {
    let (is_incoming, is_single) = (random.random_bool(0.5), random.random_bool(0.3));
    let parties: Vec<Party> =
        if is_single { vec![Party::Node(other_node(id, random))] } else { others(id, random.random()) };
    let set = parties.iter().copied().collect();
    let cuts =
        if is_incoming { Cuts { from: set, ..Cuts::default() } } else { Cuts { to: set, ..Cuts::default() } };
    cluster.network.cut(Party::Node(id), &cuts)?;
    cluster.wait(duration).await?;
    cluster.network.heal()?;
    let what = if is_incoming { "received nothing from" } else { "could send nothing to" };
    let names: Vec<String> = parties.iter().map(Party::to_string).collect();
    Ok(format!("node {id} {what} {} for {duration:.1?}", names.join(", ")))
}

/// Cuts the link between two nodes. Both can still reach the third.
pub(super) async fn link(
    cluster: &mut Cluster,
    id: u8,
    duration: Duration,
    random: &mut SmallRng,
) -> Result<String, TestError> {
    let other = other_node(id, random);
    cluster.network.cut(Party::Node(id), &Cuts::between([Party::Node(other)]))?;
    cluster.wait(duration).await?;
    cluster.network.heal()?;
    Ok(format!("nodes {id} and {other} were cut off from each other for {duration:.1?}"))
}

/// Repeatedly isolates a node for short periods.
pub(super) async fn flap(
    cluster: &mut Cluster,
    id: u8,
    duration: Duration,
    random: &mut SmallRng,
) -> Result<String, TestError> {
    let until = Instant::now() + duration;
    let cuts = Cuts::between(others(id, random.random()));
    let mut times = 0;
    while Instant::now() < until {
        cluster.network.cut(Party::Node(id), &cuts)?;
        cluster.wait(Duration::from_millis(random.random_range(FLAP_MS))).await?;
        cluster.network.heal()?;
        cluster.wait(Duration::from_millis(random.random_range(FLAP_MS))).await?;
        times += 1;
    }
    Ok(format!("node {id} was cut off {times} times in {duration:.1?}"))
}

/// Drops a percentage of all packets sent to nodes.
pub(super) async fn loss(
    cluster: &mut Cluster,
    duration: Duration,
    random: &mut SmallRng,
) -> Result<String, TestError> {
    let loss_percent = random.random_range(LOSS_PERCENT);
    for id in NODES {
        cluster.network.cut(Party::Node(id), &Cuts { loss_percent, ..Cuts::default() })?;
    }
    cluster.wait(duration).await?;
    cluster.network.heal()?;
    Ok(format!("{loss_percent} % of all packets to nodes were lost for {duration:.1?}"))
}
