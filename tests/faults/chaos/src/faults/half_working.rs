//! Faults with which a machine half works. Each lasts until its [`ProgressCheck`] has passed or failed.

use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use highwater_crash::TestError;
use highwater_crash::node::Node;

use super::links::others;
use super::progress::{Cause, ProgressCheck};
use crate::cluster::Cluster;
use crate::network::{Cuts, Party};

/// Longer than any check.
const HUNG_SYNC: Duration = Duration::from_secs(600);
/// Twice the duration from which a node calls its disk slow.
const SLOW_SYNC: Duration = Duration::from_millis(800);

pub(super) async fn hung_disk(cluster: &mut Cluster, check: &ProgressCheck<'_>) -> Result<String, TestError> {
    let _delayed = DelayedSyncs::attach(&cluster.machine(check.id).node, HUNG_SYNC)?;
    let took = check.run(cluster, Cause::Own("disk_hung")).await?;
    Ok(format!("the journal of node {} hung for {took:.1?}", check.id))
}

pub(super) async fn slow_disk(cluster: &mut Cluster, check: &ProgressCheck<'_>) -> Result<String, TestError> {
    let _delayed = DelayedSyncs::attach(&cluster.machine(check.id).node, SLOW_SYNC)?;
    let took = check.run(cluster, Cause::Own("disk_slow")).await?;
    Ok(format!("the journal of node {} was slow for {took:.1?}", check.id))
}

pub(super) async fn no_dial_out(cluster: &mut Cluster, check: &ProgressCheck<'_>) -> Result<String, TestError> {
    let cuts = Cuts { dialed_by: [Party::Node(check.id)].into(), ..Cuts::default() };
    for other in others(check.id, false) {
        cluster.network.cut(other, &cuts)?;
    }
    with_cuts(cluster, check, Cuts::default(), Cause::Link, "could not dial the others").await
}

pub(super) async fn no_dial_in(cluster: &mut Cluster, check: &ProgressCheck<'_>) -> Result<String, TestError> {
    let cuts = Cuts { dialed_by: others(check.id, false).into_iter().collect(), ..Cuts::default() };
    with_cuts(cluster, check, cuts, Cause::Link, "could not be dialed by the others").await
}

pub(super) async fn large_packets(
    cluster: &mut Cluster,
    check: &ProgressCheck<'_>,
) -> Result<String, TestError> {
    let cuts = Cuts { large_from: [Party::Node(check.id)].into(), ..Cuts::default() };
    for other in others(check.id, false) {
        cluster.network.cut(other, &cuts)?;
    }
    let cuts = Cuts { large_from: others(check.id, false).into_iter().collect(), ..Cuts::default() };
    with_cuts(cluster, check, cuts, Cause::Link, "lost large packets to and from the others").await
}

pub(super) async fn client_ports(
    cluster: &mut Cluster,
    check: &ProgressCheck<'_>,
) -> Result<String, TestError> {
    let cuts = Cuts { blocks_client_ports: true, ..Cuts::default() };
    with_cuts(cluster, check, cuts, Cause::Own("port_blocked"), "had its client ports blocked").await
}

pub(super) async fn link(
    cluster: &mut Cluster,
    check: &ProgressCheck<'_>,
    other: u8,
) -> Result<String, TestError> {
    let what = format!("was cut off from node {other}");
    with_cuts(cluster, check, Cuts::between([Party::Node(other)]), Cause::Link, &what).await
}

pub(super) async fn cut_off(cluster: &mut Cluster, check: &ProgressCheck<'_>) -> Result<String, TestError> {
    let cuts = Cuts::between(others(check.id, false));
    with_cuts(cluster, check, cuts, Cause::CutOff, "reached only clients").await
}

/// Applies the node's own cuts, runs the checks, and removes the cuts of all nodes.
async fn with_cuts(
    cluster: &mut Cluster,
    check: &ProgressCheck<'_>,
    cuts: Cuts,
    cause: Cause,
    what: &str,
) -> Result<String, TestError> {
    cluster.network.cut(Party::Node(check.id), &cuts)?;
    let took = check.run(cluster, cause).await;
    cluster.network.heal()?;
    Ok(format!("node {} {what} for {:.1?}", check.id, took?))
}

pub(super) async fn year_ahead(cluster: &mut Cluster, check: &ProgressCheck<'_>) -> Result<String, TestError> {
    cluster.machine(check.id).set_clock("+1y")?;
    let took = check.run(cluster, Cause::Own("clock_wrong")).await;
    cluster.machine(check.id).set_clock("+0d")?;
    Ok(format!("the clock of node {} was a year ahead for {:.1?}", check.id, took?))
}

/// An strace process that delays the syncs of a node's journal. The delay ends with strace, however the run ends. A
/// frozen file system would outlive a killed run, and keep its node from exiting.
struct DelayedSyncs(Child);

impl DelayedSyncs {
    fn attach(node: &Node, delay: Duration) -> Result<Self, TestError> {
        // Tracing all threads would slow down the whole node.
        let threads = fs::read_dir(format!("/proc/{}/task", node.process_id()?));
        let journal = threads
            .map_err(TestError::io("listing a node's threads"))?
            .flatten()
            .find(|thread| fs::read_to_string(thread.path().join("comm")).is_ok_and(|name| name == "journal\n"))
            .ok_or_else(|| TestError::Broken("the node has no thread named journal".to_owned()))?;
        Command::new("strace")
            .args(["-o", "/dev/null", "-e", "trace=fdatasync,fsync", "-e"])
            .arg(format!("inject=fdatasync,fsync:delay_enter={}", delay.as_micros()))
            .arg("-p")
            .arg(journal.file_name())
            .stdin(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map(Self)
            .map_err(TestError::io("attaching strace"))
    }
}

impl Drop for DelayedSyncs {
    fn drop(&mut self) {
        // An error means that strace has already exited along with the node.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
