//! Runs all Raft groups of a node: starts and stops them, takes checkpoints and purges logs.

mod grant_vote;
mod request_handler;
mod seed_group;
mod start_group;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_storage::{LogError, Store};
use highwater_types::{Clock, Gather as _, NodeId, ProcessEpoch, RaftGroupId, Random};
use parking_lot::{Mutex, RwLock};
pub use seed_group::Seed;
pub(crate) use seed_group::founding_term;
pub use start_group::InitialState;
use tokio::sync::{Notify, watch};

use crate::catch_up_memory::CatchUpMemory;
use crate::cluster_clock::ClusterClock;
use crate::driver::{self, Driver};
use crate::election_metrics::ElectionMetrics;
use crate::error::{ConsensusError, RefusedRequest};
use crate::group_changes::GroupChanges;
use crate::incarnation_generator::IncarnationGenerator;
use crate::liveness::{self, Liveness, Ping, Pong};
use crate::message::Member;
use crate::raft_group::RaftGroup;
use crate::throttle::Throttle;
use crate::transport::Transport;

/// Timeout for a stopped group to finish applying entries.
const APPLY_DEADLINE: Duration = Duration::from_secs(10);

/// Dependencies of a [`RaftHost`], injected so that a simulation can replace them.
pub struct HostParts {
    /// This node and the incarnation of its data directory.
    pub member: Member,
    /// Epoch of the current process.
    pub epoch: ProcessEpoch,
    /// The store that holds the groups' logs.
    pub store: Arc<Store>,
    /// The machine's wall clock.
    pub clock: Arc<dyn Clock>,
    /// Random number source for elections.
    pub random: Arc<dyn Random>,
    /// Transport for requests to other nodes.
    pub transport: Arc<dyn Transport>,
}

/// Runs the Raft groups of one node on top of its store.
pub struct RaftHost {
    parts: HostParts,
    liveness: Arc<Liveness>,
    driver: Arc<Driver>,
    pub(crate) clock: Arc<ClusterClock>,
    /// `None` until the metadata is known. Before that, a node must not believe that it is alone.
    peers: Mutex<Option<BTreeSet<NodeId>>>,
    groups: RwLock<BTreeMap<RaftGroupId, RaftGroup>>,
    failure: watch::Sender<Option<String>>,
    changes: watch::Sender<GroupChanges>,
    pub(crate) catch_up: Arc<Throttle>,
    catch_up_memory: Arc<CatchUpMemory>,
    incarnations: Arc<IncarnationGenerator>,
    elections: Arc<ElectionMetrics>,
    cleaner_wanted: Notify,
}

impl RaftHost {
    /// Creates a host without groups and spawns its driver task. The task finishes when the host is dropped.
    pub fn new(parts: HostParts) -> Arc<Self> {
        let host = Arc::new(Self {
            liveness: Arc::new(Liveness::new(parts.member.node, parts.epoch)),
            clock: Arc::new(ClusterClock::new(Arc::clone(&parts.clock), parts.store.last_time())),
            driver: Arc::default(),
            peers: Mutex::default(),
            incarnations: Arc::new(IncarnationGenerator::new(parts.epoch)),
            parts,
            groups: RwLock::default(),
            failure: watch::Sender::new(None),
            changes: watch::Sender::default(),
            catch_up: Arc::new(Throttle::new(0)),
            catch_up_memory: Arc::new(CatchUpMemory::unlimited()),
            elections: Arc::default(),
            cleaner_wanted: Notify::new(),
        });
        tokio::spawn(driver::drive(Arc::downgrade(&host)));
        tokio::spawn(driver::wake_quiet_groups(Arc::downgrade(&host)));
        host
    }

    /// Returns this node's id.
    pub fn node(&self) -> NodeId {
        self.parts.member.node
    }

    /// Returns this node and the incarnation of its data directory.
    pub fn member(&self) -> Member {
        self.parts.member
    }

    /// Returns the clock that a majority of the nodes agrees with. Everything that expires or becomes due must use it
    /// (R24).
    pub fn clock(&self) -> Arc<dyn Clock> {
        self.clock.clone()
    }

    /// Returns the limit on the memory with which followers catch up.
    pub fn catch_up_memory(&self) -> &CatchUpMemory {
        &self.catch_up_memory
    }

    pub(crate) fn incarnations(&self) -> &IncarnationGenerator {
        &self.incarnations
    }

    /// Returns a receiver that is notified when:
    /// - the status of a group changes
    /// - another replica requests to rejoin a group
    /// - this node, as a group's leader, loses or regains majority support
    pub fn changes(&self) -> watch::Receiver<GroupChanges> {
        self.changes.subscribe()
    }

    pub(crate) fn notify_change_of(&self, group: RaftGroupId) {
        self.changes.send_modify(|changes| changes.note(group));
    }

    pub(crate) fn notify_change(&self) {
        self.changes.send_modify(GroupChanges::note_all);
    }

    /// Returns the signal that somebody waits for this node's compaction.
    pub fn cleaner_wanted(&self) -> &Notify {
        &self.cleaner_wanted
    }

    /// Returns counters for leader elections and leader changes in this node's groups.
    pub fn elections(&self) -> &ElectionMetrics {
        &self.elections
    }

    /// Returns whether `node` currently supports this node. If so, `node` is alive and both nodes can hear
    /// each other.
    pub fn is_reachable(&self, node: NodeId) -> bool {
        self.liveness.support_from(node, Duration::ZERO).is_some()
    }

    /// Returns for how long `node` has not been reachable, which is zero if it is.
    pub fn unreachable_for(&self, node: NodeId) -> Duration {
        self.liveness.unsupported_for(node)
    }

    /// Returns a number that grows whenever a node becomes reachable.
    pub fn reconnections(&self) -> u64 {
        self.liveness.gain_count()
    }

    /// Returns the epoch of the process that runs on `node`, or `None` if the two nodes cannot hear each other.
    pub fn process_epoch(&self, node: NodeId) -> Option<ProcessEpoch> {
        if node == self.node() { Some(self.parts.epoch) } else { self.liveness.support_for(node) }
    }

    /// Supports no other node for a while, so that they count this node as unreachable.
    pub fn withhold_support(&self, time: Duration) {
        self.liveness.withhold(time);
    }

    /// Replaces the list of the other nodes in the cluster.
    pub fn set_peers(&self, peers: BTreeSet<NodeId>) {
        self.clock.compare(&peers);
        *self.peers.lock() = Some(peers);
    }

    /// Exchanges pings with the other nodes until the host is dropped. Call this once. If possible, run the
    /// future on a dedicated thread, so that a node with busy CPUs does not look dead (R14).
    pub fn watch_nodes(self: &Arc<Self>) -> impl Future<Output = ()> + Send + 'static {
        liveness::ping_nodes(Arc::downgrade(self))
    }

    /// Responds to a ping from another node.
    ///
    /// # Errors
    /// Returns an error if a newer process on the same node has replaced the sender.
    pub fn receive_ping(&self, from: NodeId, mut ping: Ping) -> Result<Pong, RefusedRequest> {
        let refused =
            || RefusedRequest::Malformed { reason: format!("node {from} has been started again since") };
        let (epoch, vitals) = (ping.epoch, ping.vitals.take());
        let pong = self.liveness.receive_ping(from, ping).ok_or_else(refused)?;
        self.hear_vitals(from, epoch, vitals);
        Ok(Pong { vitals: Some(self.vitals()), ..pong })
    }

    /// Returns the groups with a member on one of these nodes. Visits all groups.
    pub(crate) fn groups_with(&self, nodes: &BTreeSet<NodeId>) -> Vec<RaftGroupId> {
        let has_member = |group: &RaftGroup| {
            let status = group.shared.status.borrow();
            status.voters.iter().flatten().chain(&*status.learners).any(|member| nodes.contains(member))
        };
        // A writer that waits for a long scan would block all further readers, among them the thread for pings.
        let groups: Vec<_> = self.groups.read().iter().map(|(id, group)| (*id, group.clone())).collect();
        groups.into_iter().filter(|(_, group)| has_member(group)).map(|(id, _)| id).collect()
    }

    pub(crate) fn liveness(&self) -> &Liveness {
        &self.liveness
    }

    pub(crate) fn driver(&self) -> &Arc<Driver> {
        &self.driver
    }

    pub(crate) fn transport(&self) -> &Arc<dyn Transport> {
        &self.parts.transport
    }

    pub(crate) fn peers(&self) -> BTreeSet<NodeId> {
        self.known_peers().unwrap_or_default()
    }

    pub(crate) fn known_peers(&self) -> Option<BTreeSet<NodeId>> {
        self.peers.lock().clone()
    }

    /// Returns the store that holds the groups' logs.
    pub fn store(&self) -> &Arc<Store> {
        &self.parts.store
    }

    /// Waits until a group's core fails, and returns the cause: a storage failure or a panic. The process must
    /// then exit. On restart, the group's log is applied again. Cancel-safe.
    pub async fn failed(&self) -> String {
        let mut failure = self.failure.subscribe();
        match failure.wait_for(Option::is_some).await.map(|reason| reason.clone()) {
            Ok(Some(reason)) => reason,
            // Unreachable: the sender lives as long as this host.
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }

    /// Returns the group, or `None` if it is not running on this node.
    pub fn group(&self, id: RaftGroupId) -> Option<RaftGroup> {
        self.groups.read().get(&id).cloned()
    }

    /// Stops a group but keeps its data. In-flight proposals may or may not take effect.
    pub async fn stop_group(&self, id: RaftGroupId) {
        let group = self.groups.write().remove(&id);
        if let Some(group) = group {
            stop(&group).await;
        }
    }

    /// Stops a group and durably deletes its data. Call this only after the topic's tombstone or the
    /// replica's move to another node has been committed (R10).
    ///
    /// # Errors
    /// Returns an error if the store fails. Safe to retry.
    pub async fn remove_group(&self, id: RaftGroupId) -> Result<(), ConsensusError> {
        self.stop_group(id).await;
        // With older metadata after a restart, the node would take the missing log for one that it has yet to create (R16).
        if let Some(metadata) = self.parts.store.group(RaftGroupId::Metadata) {
            metadata.sync().await.map_err(LogError::Journal)?;
        }
        Ok(self.parts.store.remove_group(id).await?)
    }

    /// Takes a checkpoint, then purges the logs as far as the checkpoint allows.
    ///
    /// # Errors
    /// Returns an error under the same conditions as [`Store::checkpoint`]. If the disk was full, retry
    /// later.
    pub async fn checkpoint(&self) -> Result<(), ConsensusError> {
        self.parts.store.checkpoint().await?;
        self.purge_logs().await;
        Ok(())
    }

    /// Purges the logs as far as the last checkpoint allows.
    pub async fn purge_logs(&self) {
        let groups: Vec<RaftGroup> = self.groups.read().values().cloned().collect();
        for group in groups {
            group.drop_needless_copy();
            if let Err(error) = group.purge().await {
                tracing::warn!(group = %group.id(), %error, "the group's log was not purged; the next checkpoint tries again");
            }
        }
    }

    /// Stops all groups, takes a final checkpoint and closes the store.
    ///
    /// # Errors
    /// Returns an error if the checkpoint fails. The next start then replays the journal.
    pub async fn shutdown(&self) -> Result<(), ConsensusError> {
        let ids: BTreeSet<RaftGroupId> = self.groups.read().keys().copied().gather();
        for id in ids {
            self.stop_group(id).await;
        }
        Ok(self.parts.store.close().await?)
    }
}

/// Shuts down a group's core and waits until it has stopped applying entries.
async fn stop(group: &RaftGroup) {
    group.shared.apply_retry.stop();
    if let Some(raft) = group.raft()
        && let Err(error) = raft.shutdown().await
    {
        tracing::warn!(group = %group.id(), %error, "the group's core did not shut down cleanly");
    }
    let mut applied_term = group.shared.applied_term.clone();
    let apply_ended = async {
        while applied_term.changed().await.is_ok() {}
        // An append that bypasses the core may still be writing to the log.
        drop(group.shared.fast_path.lock().await);
    };
    if tokio::time::timeout(APPLY_DEADLINE, apply_ended).await.is_err() {
        tracing::warn!(group = %group.id(), "the stopped group still applies entries after 10 s");
    }
}
