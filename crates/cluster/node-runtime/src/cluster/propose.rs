//! Proposes metadata changes from any node: sends the command to the metadata leader, and returns once the
//! local image reflects the change.

use std::time::Duration;

use bytes::Bytes;
use highwater_controller::{MetadataCommand, MetadataResponse, codec};
use highwater_types::{ClusterId, ErrorCode, NodeId, TimestampMs, limits};
use tokio::time::{sleep, timeout};

use super::{CLIENT_LISTENER, Cluster};
use crate::error::{BrokerError, LeaderHint};
use crate::remote::RemoteProposed;

/// Timeout for a proposal, including retries.
const DEADLINE: Duration = Duration::from_millis(limits::ADMIN_TIMEOUT_MS);
/// Delay before the next attempt if no leader is known or reachable.
const RETRY_AFTER: Duration = Duration::from_millis(100);

impl Cluster {
    /// Commits a metadata command within the deadline for admin requests. On return, this node's image
    /// reflects the command.
    ///
    /// A retry may commit the command twice. The second commit has no effect, except that
    /// `AllocateProducerIds` wastes a block.
    pub async fn propose(&self, command: &MetadataCommand) -> Result<MetadataResponse, BrokerError> {
        self.check_bucket(command)?;
        self.propose_until_shown(command, Some(DEADLINE)).await
    }

    /// Commits a command that removes this node from the cluster. Does not wait for the local image to
    /// reflect the change, because a removed node receives no further metadata.
    pub async fn propose_own_removal(
        &self,
        command: &MetadataCommand,
    ) -> Result<MetadataResponse, BrokerError> {
        self.propose_until_shown(command, None).await
    }

    /// Like [`Cluster::propose`], but proposes the command again if the local image does not reflect it within
    /// `shown_within`. If `shown_within` is `None`, does not wait for the image.
    pub(super) async fn propose_until_shown(
        &self,
        command: &MetadataCommand,
        shown_within: Option<Duration>,
    ) -> Result<MetadataResponse, BrokerError> {
        let mut last = None;
        let proposed = timeout(DEADLINE, self.propose_until_answered(command, shown_within, &mut last));
        proposed.await.unwrap_or_else(|_| {
            let ms = limits::ADMIN_TIMEOUT_MS;
            let why = last.map(|error: BrokerError| format!(" ({error})")).unwrap_or_default();
            let message = format!(
                "the cluster did not confirm the change within {ms} ms{why}. A change needs a majority of the \
                 nodes: `highwater cluster status` shows which nodes are down. The change may still take place"
            );
            Err(BrokerError::new(ErrorCode::Timeout, message))
        })
    }

    async fn propose_until_answered(
        &self,
        command: &MetadataCommand,
        shown_within: Option<Duration>,
        last: &mut Option<BrokerError>,
    ) -> Result<MetadataResponse, BrokerError> {
        let encoded = command.encode();
        let mut hint = None;
        let mut attempt = 0;
        loop {
            let error = match self.propose_once(&encoded, shown_within, hint.take(), attempt).await {
                Err(error) if self.is_retried(&error) => error,
                outcome => return outcome,
            };
            attempt += 1;
            hint = error.leader.clone();
            let pauses = hint.is_none();
            *last = Some(error);
            if pauses {
                tokio::select! {
                    () = self.stopping.cancelled() => return Err(BrokerError::stopping()),
                    () = sleep(RETRY_AFTER) => {}
                }
            }
        }
    }

    /// Returns true if the command should be proposed again. This is the case if it may not have reached a
    /// leader, or if its outcome is unknown. A read-only node never reaches a leader.
    fn is_retried(&self, error: &BrokerError) -> bool {
        let may_be_undecided = matches!(
            error.code,
            ErrorCode::NotLeader | ErrorCode::LeaderNotAvailable | ErrorCode::Unavailable | ErrorCode::Timeout
        );
        may_be_undecided && !self.stopping.is_cancelled() && !self.metadata_group.is_quarantined()
    }

    async fn propose_once(
        &self,
        command: &Bytes,
        shown_within: Option<Duration>,
        hint: Option<LeaderHint>,
        attempt: usize,
    ) -> Result<MetadataResponse, BrokerError> {
        let status = self.metadata_group.status();
        if status.is_leader || status.quarantined.is_some() {
            let proposed = self.metadata.propose(&self.metadata_group, command.clone()).await?;
            return self.metadata.read_response(&proposed);
        }
        let image = self.image();
        let led_by = || {
            let leader = image.node(status.leader?)?;
            leader.addresses.get(CLIENT_LISTENER).cloned()
        };
        let address = hint.map(|hint| hint.address).or_else(led_by).or_else(|| self.some_other_node(attempt));
        let Some(address) = address else {
            let message = "nobody leads the cluster's metadata now";
            return Err(BrokerError::new(ErrorCode::LeaderNotAvailable, message));
        };
        // A call to a machine that has lost its power takes seconds to fail. A new leader is elected much sooner.
        let proposed = tokio::select! {
            biased;
            proposed = self.remote.propose(&address, self.id, command.clone()) => proposed?,
            () = self.leader_failed(status.leader) => {
                return Err(BrokerError::new(ErrorCode::LeaderNotAvailable, "the leader of the cluster's metadata has failed"));
            }
        };
        // A rejected command changed nothing, so there is no change to wait for.
        let response = self
            .metadata
            .read_response(&proposed.response)
            .map_err(|refusal| refusal.with_metadata_version(proposed.metadata_version))?;
        let Some(shown_within) = shown_within else { return Ok(response) };
        let mut images = self.metadata.watch();
        let shown = images.wait_for(|image| image.version().0 >= proposed.metadata_version);
        // `wait_for` cannot fail, because the sender lives as long as `self`. Stop waiting when the node is
        // shutting down, because it might not receive any more metadata.
        let is_shown = tokio::select! {
            biased;
            shown = timeout(shown_within, shown) => shown.is_ok(),
            () = self.stopping.cancelled() => false,
        };
        if !is_shown {
            let message = format!("the change is committed at {address}, but this node does not show it yet");
            return Err(BrokerError::new(ErrorCode::Unavailable, message));
        }
        Ok(response)
    }

    /// Waits until another node leads the metadata, and its earlier leader is unreachable. Cancel-safe.
    async fn leader_failed(&self, leader: Option<NodeId>) {
        let mut statuses = self.metadata_group.watch();
        let replaced = statuses.wait_for(|status| {
            leader.zip(status.leader).is_some_and(|(before, now)| before != now && !self.is_reachable(before))
        });
        if replaced.await.is_err() {
            std::future::pending().await
        }
    }

    /// Returns the address of another node that might know the leader. Successive attempts cycle through all
    /// known nodes and seeds.
    fn some_other_node(&self, attempt: usize) -> Option<String> {
        let image = self.image();
        let known = image.nodes().filter(|node| node.id != self.own.id);
        let addresses: Vec<String> = known
            .filter_map(|node| node.addresses.get(CLIENT_LISTENER).cloned())
            .chain(self.seeds.iter().cloned())
            .collect();
        addresses.get(attempt % addresses.len().max(1)).cloned()
    }

    /// Checks that a command registers a node. If the sender has a certificate, the command must register the node
    /// that the certificate names. A certificate that was issued before this node was removed from the cluster is no
    /// longer accepted, even once the node has joined again.
    ///
    /// # Errors
    /// Returns `NODE_REMOVED` if the certificate is too old, and `ACCESS_DENIED` for any other command. Also returns the
    /// errors of [`Cluster::receive_proposal`].
    pub async fn admit_registration(
        &self,
        cluster: ClusterId,
        node: Option<NodeId>,
        issued_at: Option<TimestampMs>,
        command: &[u8],
    ) -> Result<(), BrokerError> {
        let id = match codec::decode_command(command) {
            Ok(MetadataCommand::RegisterNode { node: registered, .. })
                if node.is_none_or(|node| node == registered.id) =>
            {
                registered.id
            }
            _ => {
                let message =
                    "a node may only join the cluster here; it proposes other changes on the peer port";
                return Err(BrokerError::new(ErrorCode::AccessDenied, message));
            }
        };
        self.check_node_certificate(id, issued_at)?;
        self.check_leads_metadata(cluster)?;
        match issued_at {
            Some(_) => self.revoke_before_rejoin(id).await,
            None => Ok(()),
        }
    }

    /// Commits a command received from another node. This node must be the metadata leader.
    ///
    /// # Errors
    /// Returns `NOT_LEADER`, with a leader hint, if another node is the metadata leader. Returns `UNAVAILABLE`
    /// if the sender belongs to another cluster.
    pub async fn receive_proposal(
        &self,
        cluster: ClusterId,
        command: Bytes,
    ) -> Result<RemoteProposed, BrokerError> {
        self.check_leads_metadata(cluster)?;

        let response = self.metadata.propose(&self.metadata_group, command).await?;
        Ok(RemoteProposed { response, metadata_version: self.version() })
    }

    /// Checks that the sender of a call belongs to the same cluster.
    pub(super) fn check_cluster(&self, cluster: ClusterId) -> Result<(), BrokerError> {
        if cluster == self.id {
            return Ok(());
        }
        let message = format!(
            "the sender belongs to cluster {cluster}, this node to cluster {}: one of them has the wrong address",
            self.id
        );
        // `UNAVAILABLE` makes the sender try the other addresses it knows, which might belong to the right cluster.
        Err(BrokerError::new(ErrorCode::Unavailable, message))
    }

    /// Checks that this node is the metadata leader and that the sender belongs to the same cluster.
    ///
    /// # Errors
    /// Returns the same errors as [`Cluster::receive_proposal`].
    pub fn check_leads_metadata(&self, cluster: ClusterId) -> Result<(), BrokerError> {
        self.check_cluster(cluster)?;
        let status = self.metadata_group.status();
        if !status.is_leader {
            let code = match status.leader {
                Some(_) => ErrorCode::NotLeader,
                None => ErrorCode::LeaderNotAvailable,
            };
            let mut error = BrokerError::new(code, "this node does not lead the cluster's metadata");
            error.leader = status.leader.and_then(|leader| self.hint(leader));
            return Err(error);
        }
        Ok(())
    }

    /// Proposes a command and returns the metadata version that reflects it. With `check_only`, only
    /// validates the command.
    pub async fn check_or_propose(
        &self,
        command: &MetadataCommand,
        check_only: bool,
    ) -> Result<u64, BrokerError> {
        if check_only {
            self.check(command)?;
            return Ok(self.version());
        }
        Ok(self.propose(command).await?.version.0)
    }
}
