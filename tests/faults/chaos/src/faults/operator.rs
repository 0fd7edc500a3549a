//! An operator who believes every word of the cluster, and makes the usual slips.

use std::time::Duration;

use highwater_client::v1::AlterClusterSettingsRequest;
use highwater_crash::TestError;
use highwater_types::{NodeId, exit_code};
use tokio::time::Instant;

use crate::cluster::{Cluster, NODES, POLL_INTERVAL};

/// Timeout for each step.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// Starts a twin of a node. Then kills and restarts each node as soon as the cluster calls that safe, the last one without its
/// data. The balancer does not wait for the nodes to settle.
pub(super) async fn believe_every_word(cluster: &mut Cluster, id: u8) -> Result<String, TestError> {
    let set = [("balance.delay.ms".to_owned(), "0".to_owned())].into();
    cluster
        .clients
        .of_all()?
        .admin()
        .alter_cluster_settings(AlterClusterSettingsRequest { set, reset: Vec::new() })
        .await?;
    start_twin(cluster, id).await?;
    for next in NODES.into_iter().filter(|other| *other != id).chain([id]) {
        wait_until_safe(cluster, next).await?;
        let machine = cluster.machine(next);
        machine.kill()?;
        if next == id {
            std::fs::remove_dir_all(machine.node.data()).map_err(TestError::io("emptying a data directory"))?;
        }
        machine.start()?;
    }
    // The next fault may lose another node, which the cluster survives only once this one has its replicas again.
    wait_until_safe(cluster, id % 3 + 1).await?;
    Ok(format!(
        "node {id} got a twin; all nodes were killed once that was safe, and node {id} came back without its data"
    ))
}

async fn start_twin(cluster: &mut Cluster, id: u8) -> Result<(), TestError> {
    let mut twin = cluster.twin(id)?;
    twin.spawn()?;
    let deadline = Instant::now() + STEP_TIMEOUT;
    let mut status = None;
    while status.is_none() && Instant::now() < deadline {
        cluster.wait(POLL_INTERVAL).await?;
        status = twin.take_exit_status()?;
    }
    if status.and_then(|status| status.code()) != Some(exit_code::NODE_REMOVED) {
        return Err(TestError::Broken(format!(
            "the twin of node {id} was not refused ({status:?}):\n{}",
            twin.log_tail()
        )));
    }
    std::fs::remove_dir_all(twin.data()).map_err(TestError::io("removing the twin's data"))
}

pub(super) async fn wait_until_safe(cluster: &mut Cluster, id: u8) -> Result<(), TestError> {
    let (admin, deadline) = (cluster.clients.of_all()?.admin(), Instant::now() + STEP_TIMEOUT);
    loop {
        match admin.describe_node(NodeId(id.into())).await.map(|node| node.stop_check) {
            Ok(Some(check)) if check.may_stop => return Ok(()),
            answer if Instant::now() >= deadline => {
                return Err(TestError::Broken(format!("node {id} may never stop: {answer:?}")));
            }
            _ => cluster.wait(5 * POLL_INTERVAL).await?,
        }
    }
}
