//! Decides which nodes are allowed to connect to this node, and stops this node if the cluster no longer
//! accepts it.

use std::sync::Arc;

use highwater_broker::{KnownNodes, NodeMembership};
use highwater_peer::{Admission, NotAdmitted, PeerIdentity, RefusalCode};
use highwater_storage::Store;
use highwater_storage::directory::RecoveryRecord;
use highwater_storage::directory::old_copy::{self, JournalMark};
use highwater_storage::disk::blocking;
use highwater_types::ClusterId;
use tokio::sync::watch;

use crate::error::NodeFailure;

/// Admits other nodes according to the cluster metadata.
pub(super) struct PeerAdmission {
    cluster: ClusterId,
    /// Ids that the cluster had before `highwater recover --unsafe` was run on this node.
    was: Vec<ClusterId>,
    /// Nodes known from the cluster metadata.
    known: KnownNodes,
    store: Arc<Store>,
    /// Reports the failure that stops this node.
    report: watch::Sender<Option<NodeFailure>>,
}

impl PeerAdmission {
    pub(super) fn new(
        cluster: ClusterId,
        recovery: Option<&RecoveryRecord>,
        known: KnownNodes,
        store: Arc<Store>,
        report: watch::Sender<Option<NodeFailure>>,
    ) -> Self {
        let was = recovery.map(|recovery| recovery.was.clone()).unwrap_or_default();
        Self { cluster, was, known, store, report }
    }

    fn check_journal(&self, peer: &PeerIdentity) -> Result<(), NotAdmitted> {
        let Some(lsn) = peer.recovered_lsn else { return Ok(()) };
        let recovered = JournalMark { incarnation: peer.incarnation, epoch: peer.process, lsn };
        match self.store.peer_journals().lost_commits(peer.node, recovered) {
            0 => Ok(()),
            commits => Err(NotAdmitted::OldCopy { node: peer.node, commits }),
        }
    }

    fn stop_as_old_copy(&self, reason: String) {
        let (disk, report) = (Arc::clone(self.store.disk()), self.report.clone());
        tokio::spawn(async move {
            let marked = Arc::clone(&disk);
            if let Err(error) = blocking(&*disk, move || old_copy::mark(&*marked)).await {
                tracing::warn!(%error, "the data directory could not be marked as an old copy");
            }
            report.send_replace(Some(NodeFailure::OldCopy { reason }));
        });
    }
}

impl Admission for PeerAdmission {
    /// Rejects removed nodes, and nodes whose data directory has been replaced or is an old copy (R23).
    fn check(&self, peer: &PeerIdentity) -> Result<(), NotAdmitted> {
        let (node, found) = (peer.node, peer.incarnation);
        match self.known.membership(node, found) {
            NodeMembership::Member => self.check_journal(peer),
            NodeMembership::Removed => Err(NotAdmitted::Removed { node }),
            NodeMembership::Replaced { by: known } => Err(NotAdmitted::StaleIncarnation { node, known, found }),
        }
    }

    fn check_stranger(&self, peer: &PeerIdentity) -> Result<(), NotAdmitted> {
        if self.was.contains(&peer.cluster) {
            let PeerIdentity { node, cluster: was, .. } = *peer;
            return Err(NotAdmitted::LeftBehind { node, was, cluster: self.cluster });
        }
        Ok(())
    }

    /// Stops this node if the cluster no longer accepts it. From then on, its metadata is stale. After
    /// `highwater recover --unsafe`, the nodes left behind could even form a majority of the old cluster. They
    /// would then accept records that the new cluster never receives.
    fn refused(&self, code: RefusalCode, reason: &str) {
        if code == RefusalCode::OldCopy {
            self.stop_as_old_copy(reason.to_owned());
        } else if matches!(code, RefusalCode::Removed | RefusalCode::StaleIncarnation | RefusalCode::LeftBehind)
        {
            let reason = reason.to_owned();
            self.report.send_replace(Some(NodeFailure::ShutOut { reason }));
        }
    }
}
