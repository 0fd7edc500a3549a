//! Disk faults and power loss.

use std::time::Duration;

use highwater_crash::TestError;
use highwater_crash::faults::failed_sync::FailingSyncs;
use highwater_crash::faults::full_disk::Ballast;
use highwater_types::exit_code;
use rand::RngExt as _;
use rand::rngs::SmallRng;
use tokio::time::Instant;

use crate::cluster::{Cluster, NODES, POLL_INTERVAL};

/// Timeout for a node to exit after its syncs start to fail.
const END_TIMEOUT: Duration = Duration::from_secs(30);
/// Free space left on a full disk, unless it is filled to the last block.
const FREE_BYTES: u64 = 1 << 20;

/// Cuts power to all nodes almost simultaneously.
pub(super) async fn power_of_all(cluster: &mut Cluster) -> Result<String, TestError> {
    std::thread::scope(|threads| {
        let cuts: Vec<_> =
            cluster.machines.iter().map(|machine| threads.spawn(|| machine.disk.cut_power())).collect();
        cuts.into_iter().try_for_each(|cut| cut.join().unwrap_or(Ok(())))
    })?;
    for id in NODES {
        cluster.machine(id).kill()?;
    }
    for id in NODES {
        cluster.machine(id).disk.power_on()?;
    }
    cluster.start_all()?;
    Ok("the power of all nodes was cut".to_owned())
}

/// Cuts power to one node, and restarts the node after a delay.
pub(super) async fn power_of_one(
    cluster: &mut Cluster,
    id: u8,
    duration: Duration,
) -> Result<String, TestError> {
    let duration = duration.min(Duration::from_secs(4));
    let machine = cluster.machine(id);
    machine.disk.cut_power()?;
    machine.kill()?;
    machine.disk.power_on()?;
    cluster.wait(duration).await?;
    cluster.machine(id).start()?;
    Ok(format!("the power of node {id} was cut, for {duration:.1?}"))
}

/// Fills a node's disk, and sometimes kills the node while the disk is full.
pub(super) async fn full(
    cluster: &mut Cluster,
    id: u8,
    duration: Duration,
    random: &mut SmallRng,
) -> Result<String, TestError> {
    let (to_the_last_block, is_killed) = (random.random_bool(0.5), random.random_bool(0.5));
    let ballast = Ballast::leaving(cluster.machine(id).disk.mounted_at(), FREE_BYTES)?;
    if to_the_last_block {
        ballast.take_all()?;
    }
    cluster.wait(duration / 2).await?;
    if is_killed {
        cluster.machine(id).kill()?;
        cluster.machine(id).start()?;
    }
    cluster.wait(duration / 2).await?;
    drop(ballast);
    let block = if to_the_last_block { " to the last block" } else { "" };
    let killed = if is_killed { ", and the node was killed meanwhile" } else { "" };
    Ok(format!("the disk of node {id} was full{block} for {duration:.1?}{killed}"))
}

/// Makes a node's syncs fail, and checks that the node exits with the exit code for a failed disk. Then cuts
/// the power, which discards all unsynced data, and restarts the node.
pub(super) async fn failed_sync(
    cluster: &mut Cluster,
    id: u8,
    random: &mut SmallRng,
) -> Result<String, TestError> {
    let from = random.random_range(1..12);
    let machine = cluster.machine(id);
    machine.is_supervised = false;
    let failing = FailingSyncs::attach(&machine.node, from)?;
    let deadline = Instant::now() + END_TIMEOUT;
    let status = loop {
        if let Some(status) = cluster.machine(id).node.take_exit_status()? {
            break status;
        }
        if Instant::now() >= deadline {
            return Err(TestError::Broken(format!("node {id} keeps running although its syncs fail")));
        }
        cluster.wait(POLL_INTERVAL).await?;
    };
    drop(failing);
    let machine = cluster.machine(id);
    if status.code() != Some(exit_code::DISK_FAILED) {
        let log = machine.node.log_tail();
        return Err(TestError::Broken(format!("node {id} ended with {status} after a failed sync:\n{log}")));
    }
    machine.disk.cut_power()?;
    machine.disk.power_on()?;
    machine.start()?;
    Ok(format!("the syncs of node {id} failed from number {from} on; the node ended, and its power was cut"))
}
