//! Injects and ends the scheduled faults.

mod disks;
mod half_working;
mod links;
mod old_copy;
mod operator;
mod processes;
mod progress;

use highwater_crash::TestError;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::cluster::{Cluster, NODES};
use crate::group::SESSION_TIMEOUT;
use crate::run_state::RunState;
use crate::schedule::{Fault, FaultKind, Target};
use crate::time_limits::TimeLimits;
use progress::ProgressCheck;

/// Returns the node that a fault targets.
pub async fn target_node(cluster: &Cluster, fault: &Fault) -> u8 {
    let node = match fault.target {
        Target::Node(id) => Some(id),
        Target::Coordinator => cluster.coordinator().await,
        Target::LeaderOf(partition) => cluster.leader(partition).await,
    };
    // Without a leader or coordinator, any node will do.
    node.unwrap_or(NODES[0])
}

/// Injects a fault into a node, ends the fault, and returns a description of what happened. The cluster might
/// still be recovering when this function returns.
///
/// # Errors
/// Returns an error if the fault cannot be injected, or if a node behaves in a way that the fault does not
/// explain.
pub async fn run(
    cluster: &mut Cluster,
    id: u8,
    fault: &Fault,
    state: &RunState,
    limits: TimeLimits,
) -> Result<String, TestError> {
    let mut random = SmallRng::seed_from_u64(fault.seed);
    let (duration, random) = (fault.duration, &mut random);
    let check = ProgressCheck { clients: cluster.clients.clone(), id, duration, state, limits };
    if fault.kind.is_half_working() {
        check.wait_until_faultless().await?;
    }
    match fault.kind {
        FaultKind::Kill => processes::kill(cluster, id, duration, random).await,
        FaultKind::Pause => processes::pause(cluster, id, duration).await,
        FaultKind::Outages => processes::outages(cluster, random).await,
        FaultKind::Renew => processes::renew(cluster, duration).await,
        FaultKind::Rolling => processes::rolling(cluster, id).await,
        FaultKind::Clock => processes::clock(cluster, id, duration, random).await,
        FaultKind::Isolate => links::isolate(cluster, id, duration, random).await,
        FaultKind::OneWay => links::one_way(cluster, id, duration, random).await,
        FaultKind::Link => links::link(cluster, id, duration, random).await,
        FaultKind::Flap => links::flap(cluster, id, duration, random).await,
        FaultKind::Loss => links::loss(cluster, duration, random).await,
        FaultKind::Power => disks::power_of_all(cluster).await,
        FaultKind::PowerOfOne => disks::power_of_one(cluster, id, duration).await,
        FaultKind::FullDisk => disks::full(cluster, id, duration, random).await,
        FaultKind::FailedSync => disks::failed_sync(cluster, id, random).await,
        FaultKind::Operator => operator::believe_every_word(cluster, id).await,
        FaultKind::HungDisk => half_working::hung_disk(cluster, &check).await,
        FaultKind::SlowDisk => half_working::slow_disk(cluster, &check).await,
        FaultKind::NoDialOut => half_working::no_dial_out(cluster, &check).await,
        FaultKind::NoDialIn => half_working::no_dial_in(cluster, &check).await,
        FaultKind::ClientPorts => half_working::client_ports(cluster, &check).await,
        FaultKind::LargePackets => half_working::large_packets(cluster, &check).await,
        FaultKind::LastingLink => half_working::link(cluster, &check, other_node(id, random)).await,
        FaultKind::CutOff => half_working::cut_off(cluster, &check).await,
        FaultKind::YearAhead => half_working::year_ahead(cluster, &check).await,
        FaultKind::OldCopy => old_copy::restore(cluster, &check).await,
        FaultKind::Member => {
            // Long enough for the member's session to expire.
            cluster.wait(duration + SESSION_TIMEOUT).await?;
            Ok("no fault on any node".to_owned())
        }
    }
}

/// Returns a random node other than `id`.
fn other_node(id: u8, random: &mut SmallRng) -> u8 {
    let others: Vec<u8> = NODES.into_iter().filter(|other| *other != id).collect();
    others[random.random_range(0..others.len())]
}
