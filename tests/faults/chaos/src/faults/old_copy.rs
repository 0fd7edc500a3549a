//! A node that returns with an old copy of its data directory. It must exit, say why, and rejoin as a new member.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use highwater_client::v1::GetClusterStatusResponse;
use highwater_crash::TestError;
use highwater_crash::command::run;

use super::operator::wait_until_safe;
use super::progress::ProgressCheck;
use crate::cluster::{Cluster, POLL_INTERVAL};

/// Peers notice a copy only if it lacks more than about a second of writes.
const AGE_MIN: Duration = Duration::from_secs(3);
/// Where a node sets its data aside, within its data directory.
const SET_ASIDE: &str = "quarantine";

pub(super) async fn restore(cluster: &mut Cluster, check: &ProgressCheck<'_>) -> Result<String, TestError> {
    let id = check.id;
    let before = incarnation(&check.status("the nodes", |_| true).await?, id);
    let machine = cluster.machine(id);
    let (data, old) = (machine.node.data().to_owned(), machine.disk.mounted_at().with_file_name("old-copy"));
    machine.kill()?;
    copy(&data, &old, "--sparse=always")?;
    machine.start()?;
    // Another node may stop only once this one replicates again.
    wait_until_safe(cluster, check.witness()).await?;
    cluster.wait(check.duration.max(AGE_MIN)).await?;

    let machine = cluster.machine(id);
    machine.kill()?;
    remove(&data)?;
    // The node relies on the blocks of its preallocated files when its disk is full.
    copy(&old, &data, "--sparse=never")?;
    remove(&old)?;
    machine.expected_ends = Some(Vec::new());
    machine.start()?;
    let what = format!("node {id} as a new member");
    let rejoined = check.status(&what, |status| incarnation(status, id).is_some_and(|now| Some(now) != before));
    let outcome = tokio::select! {
        checked = async { tokio::try_join!(check.writes(), rejoined) } => checked.map(drop),
        failed = supervise(cluster) => failed,
    };
    let ends = cluster.machine(id).expected_ends.take().unwrap_or_default();
    outcome?;
    if !ends.iter().any(|log| log.contains("old copy")) {
        return Err(TestError::Broken(format!("node {id} did not name the old copy:\n{}", ends.join("\n"))));
    }
    // The next fault may lose another node.
    wait_until_safe(cluster, check.witness()).await?;
    // Delete the old data, as the node's log advises. It contains values that the run erases later.
    run(Command::new("find").arg(data.join(SET_ASIDE)).args(["-mindepth", "1", "-delete"]))?;
    Ok(format!("node {id} came back with an old copy of its data, was refused, and rejoined"))
}

/// Restarts exited nodes. Returns only on an error.
async fn supervise(cluster: &mut Cluster) -> Result<(), TestError> {
    loop {
        cluster.wait(POLL_INTERVAL).await?;
    }
}

fn incarnation(status: &GetClusterStatusResponse, id: u8) -> Option<String> {
    status.nodes.iter().find(|node| node.node_id == u64::from(id)).map(|node| node.incarnation.clone())
}

fn copy(from: &Path, to: &Path, sparse: &str) -> Result<(), TestError> {
    run(Command::new("cp").args(["--archive", sparse]).args([from, to])).map(drop)
}

fn remove(directory: &Path) -> Result<(), TestError> {
    fs::remove_dir_all(directory).map_err(TestError::io("removing a data directory"))
}
