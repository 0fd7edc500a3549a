//! Process and clock faults.

use std::time::Duration;

use highwater_crash::TestError;
use rand::RngExt as _;
use rand::rngs::SmallRng;
use tokio::time::Instant;

use crate::cluster::{Cluster, NODES, POLL_INTERVAL};

/// Timeout for a node to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for a restarted node to become ready while the other two are running.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// Clock jumps. Forward jumps are shorter than a day, because the cluster forgets idempotent producers after
/// a day of inactivity, as documented.
const JUMPS: [&str; 6] = ["-1y", "-12h", "-5m", "+30s", "+2h", "+12h"];

/// Kills a node with `kill -9`, and restarts it immediately or after a delay.
pub(super) async fn kill(
    cluster: &mut Cluster,
    id: u8,
    duration: Duration,
    random: &mut SmallRng,
) -> Result<String, TestError> {
    let downtime = if random.random_bool(0.5) { Duration::ZERO } else { duration.min(Duration::from_secs(4)) };
    cluster.machine(id).kill()?;
    cluster.wait(downtime).await?;
    cluster.machine(id).start()?;
    Ok(format!("node {id} was killed and started again after {downtime:.1?}"))
}

/// Pauses a node with SIGSTOP, then resumes it with SIGCONT.
pub(super) async fn pause(cluster: &mut Cluster, id: u8, duration: Duration) -> Result<String, TestError> {
    cluster.machine(id).node.signal("STOP")?;
    cluster.wait(duration).await?;
    cluster.machine(id).node.signal("CONT")?;
    Ok(format!("node {id} was paused for {duration:.1?}"))
}

/// Takes the majority away for just long enough that leaders refuse some of a producer's requests in flight.
pub(super) async fn outages(cluster: &mut Cluster, random: &mut SmallRng) -> Result<String, TestError> {
    const OUTAGES: usize = 6;
    for _ in 0..OUTAGES {
        let spared = NODES[random.random_range(0..NODES.len())];
        for signal in ["STOP", "CONT"] {
            for id in NODES.into_iter().filter(|id| *id != spared) {
                cluster.machine(id).node.signal(signal)?;
            }
            cluster.wait(Duration::from_millis(random.random_range(2000..3000))).await?;
        }
    }
    Ok(format!("two nodes were paused {OUTAGES} times"))
}

/// Restarts the nodes one at a time, starting with `first`. Waits for the cluster to be ready before stopping
/// the next node.
pub(super) async fn rolling(cluster: &mut Cluster, first: u8) -> Result<String, TestError> {
    let order = NODES.into_iter().cycle().skip_while(|id| *id != first).take(NODES.len());
    for id in order {
        let machine = cluster.machine(id);
        machine.is_supervised = false;
        machine.node.signal("TERM")?;
        let deadline = Instant::now() + STOP_TIMEOUT;
        let status = loop {
            if let Some(status) = cluster.machine(id).node.take_exit_status()? {
                break status;
            }
            if Instant::now() >= deadline {
                let log = cluster.machine(id).node.log_tail();
                return Err(TestError::Broken(format!("node {id} did not stop:\n{log}")));
            }
            cluster.wait(POLL_INTERVAL).await?;
        };
        if !status.success() {
            let log = cluster.machine(id).node.log_tail();
            return Err(TestError::Broken(format!("node {id} was stopped and ended with {status}:\n{log}")));
        }
        cluster.machine(id).start()?;
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            cluster.wait(Duration::from_millis(50)).await?;
            let not_ready = cluster.not_ready().await;
            if not_ready.is_empty() {
                break;
            }
            if Instant::now() >= deadline {
                return Err(TestError::Broken(format!(
                    "after the restart of node {id}: {}",
                    not_ready.join("\n")
                )));
            }
        }
    }
    Ok(format!("the nodes were restarted one by one, from node {first} on"))
}

/// Replaces the certificates of all nodes while they run. For a while, some nodes use the new certificates and
/// others still use the old ones.
pub(super) async fn renew(cluster: &mut Cluster, duration: Duration) -> Result<String, TestError> {
    match &cluster.secrets {
        Some(secrets) => secrets.renew()?,
        None => return Err(TestError::Broken("this run has no certificates".to_owned())),
    }
    for id in NODES {
        cluster.machine(id).node.signal("HUP")?;
        cluster.wait(duration / 3).await?;
    }
    Ok("all nodes got new certificates".to_owned())
}

/// Makes a node's clock jump, and later resets it to the real time.
pub(super) async fn clock(
    cluster: &mut Cluster,
    id: u8,
    duration: Duration,
    random: &mut SmallRng,
) -> Result<String, TestError> {
    let jump = JUMPS[random.random_range(0..JUMPS.len())];
    cluster.machine(id).set_clock(jump)?;
    cluster.wait(duration).await?;
    cluster.machine(id).set_clock("+0d")?;
    Ok(format!("the clock of node {id} showed {jump} for {duration:.1?}"))
}
