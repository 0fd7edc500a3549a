//! Users, access rules, quotas and revoked certificates of the cluster.

use std::sync::Arc;

use highwater_access::{AccessRule, AccountChange, Authority, Quota, QuotaEntity, ScramCredential};
use highwater_controller::{AccessRecords, MetadataCommand};
use highwater_types::{ErrorCode, NodeId, TimestampMs};

use super::Cluster;
use crate::error::BrokerError;

/// Keeps a command small, even if all its patterns have the greatest length.
const ACCOUNT_CHANGES_PER_COMMAND_MAX: usize = 64;

impl Cluster {
    /// Returns the users, access rules and quotas in this node's metadata.
    pub fn access(&self) -> Arc<AccessRecords> {
        Arc::clone(self.image().access())
    }

    /// Returns whether the node is in the cluster's metadata.
    pub fn has_node(&self, node: NodeId) -> bool {
        self.image().node(node).is_some()
    }

    /// Checks that a node's certificate was issued after the node was last removed from the cluster. `issued_at` is `None`
    /// if the node has no certificate.
    ///
    /// # Errors
    /// Returns `NODE_REMOVED` if the certificate is older.
    pub fn check_node_certificate(
        &self,
        node: NodeId,
        issued_at: Option<TimestampMs>,
    ) -> Result<(), BrokerError> {
        let removed_at = self.known.removed_at(node);
        match issued_at.zip(removed_at) {
            Some((issued_at, removed_at)) if issued_at < removed_at => {
                let message = format!(
                    "node {node} was removed at {}, which ended the validity of its certificate, issued at {}. To let it \
                     join again, give it a new one (`highwater cluster prepare --renew`) and an empty data directory",
                    removed_at.date(),
                    issued_at.date()
                );
                Err(BrokerError::new(ErrorCode::NodeRemoved, message))
            }
            _ => Ok(()),
        }
    }

    /// Revokes a node's certificates from before its removal, if it was removed and is about to join again with a new one.
    /// Until it is a member, all nodes reject the old ones because of the removal.
    ///
    /// # Errors
    /// Returns an error if the metadata cannot be changed.
    pub(super) async fn revoke_before_rejoin(&self, node: NodeId) -> Result<(), BrokerError> {
        let removed_at = self.known.removed_at(node);
        match removed_at.filter(|_| !self.has_node(node)) {
            Some(removed_at) => {
                self.revoke_certificates(&AccessRecords::revoked_node(node), removed_at).await.map(drop)
            }
            None => Ok(()),
        }
    }

    /// Like [`Cluster::access`], but returns `None` without taking a lock if there are no quotas.
    pub fn access_with_quotas(&self) -> Option<Arc<AccessRecords>> {
        self.metadata.has_quotas().then(|| self.access())
    }

    /// Changes a quota, as described in [`Quota::changed`]. If `validate_only` is set, validates the change
    /// without applying it. Returns the metadata version that includes the change.
    ///
    /// # Errors
    /// Returns an error if the name is invalid, or if the metadata cannot be changed.
    pub async fn change_quota(
        &self,
        entity: QuotaEntity,
        change: Quota,
        validate_only: bool,
    ) -> Result<u64, BrokerError> {
        let command = MetadataCommand::ChangeQuota { entity, change };
        if validate_only {
            self.check(&command)?;
            return Ok(self.version());
        }
        Ok(self.propose(&command).await?.version.0)
    }

    /// Revokes all of a user's certificates that were issued before the given time. Returns the metadata
    /// version that includes the change.
    ///
    /// # Errors
    /// Returns an error if the name is invalid, or if the metadata cannot be changed.
    pub async fn revoke_certificates(
        &self,
        user: &str,
        issued_before: TimestampMs,
    ) -> Result<u64, BrokerError> {
        let (user, at) = (user.to_owned(), self.clock.now());
        let command = MetadataCommand::RevokeCertificates { user, issued_before, at };
        Ok(self.propose(&command).await?.version.0)
    }

    /// Sets the credentials of a user, or deletes the user if `credentials` is empty. Returns the metadata
    /// version that includes the change.
    ///
    /// # Errors
    /// Returns an error if the name is invalid, or if the metadata cannot be changed.
    pub async fn set_user(&self, name: &str, credentials: Vec<ScramCredential>) -> Result<u64, BrokerError> {
        let command = MetadataCommand::SetUser { name: name.to_owned(), credentials };
        Ok(self.propose(&command).await?.version.0)
    }

    /// Changes RabbitMQ's accounts in order. On return, all reachable nodes know the changes.
    ///
    /// # Errors
    /// Returns an error if a change is refused, or if the metadata cannot be changed. Earlier changes may remain.
    pub async fn change_accounts(&self, changes: &[AccountChange], by: Authority) -> Result<(), BrokerError> {
        for changes in changes.chunks(ACCOUNT_CHANGES_PER_COMMAND_MAX) {
            self.propose(&MetadataCommand::ChangeAccounts { changes: changes.to_vec(), by }).await?;
        }
        self.wait_for_other_nodes().await;
        Ok(())
    }

    /// Removes access rules and adds others. Returns the metadata version that includes the change.
    ///
    /// # Errors
    /// Returns an error if a rule is invalid, or if the metadata cannot be changed.
    pub async fn change_access_rules(
        &self,
        add: Vec<AccessRule>,
        remove: Vec<AccessRule>,
    ) -> Result<u64, BrokerError> {
        Ok(self.propose(&MetadataCommand::ChangeAccessRules { add, remove }).await?.version.0)
    }
}
