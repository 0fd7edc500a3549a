//! Decides whether a node is allowed to discard its corrupt data and rejoin the cluster as a new member.
//!
//! If a journal or checkpoint is corrupt, a vote or an acknowledged record might have been lost. The node must
//! therefore not continue as the same member. It asks the cluster whether all of its records and votes also
//! exist on other nodes. If so, the node sets its data aside and rejoins as a new member, with a new
//! incarnation. Otherwise, it keeps the data, which might be the only copy.

use std::time::Duration;

use highwater_storage::OpenError;
use highwater_storage::directory::{DataDirectory, Identity};
use highwater_types::{Clock, Random};
use tokio::time::{sleep, timeout};

use super::{ATTEMPTS_PER_LOG_LINE, SEED_RETRY_INTERVAL};
use crate::cluster_client::{Channels, ask_to_discard};
use crate::config::NodeConfig;
use crate::error::StartError;

/// Maximum time that a starting node waits for permission to discard its data. The wait gives the other nodes
/// time to start. After the timeout, the node continues with what is intact.
const DISCARD_CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// Asks the other nodes whether this node is allowed to discard its data.
pub(super) struct DiscardCheck {
    identity: Identity,
    addresses: Vec<String>,
}

impl DiscardCheck {
    /// Creates the check for the node that owns `directory`.
    pub(super) fn new(config: &NodeConfig, directory: &DataDirectory) -> Self {
        let told = directory.seeds().iter().cloned();
        let addresses = config.addresses_to_join().into_iter().chain(told).collect();
        Self { identity: directory.identity(), addresses }
    }

    pub(super) fn has_peers(&self) -> bool {
        !self.addresses.is_empty()
    }

    /// Queries the other nodes repeatedly, for at most [`DISCARD_CHECK_TIMEOUT`]. Returns whether this node is
    /// allowed to discard its data.
    pub(super) async fn is_discardable_at_start(&self, channels: &Channels) -> bool {
        if !self.has_peers() {
            return false;
        }
        let asked = timeout(DISCARD_CHECK_TIMEOUT, self.wait_until_discardable(channels)).await;
        if asked.is_err() {
            tracing::error!(
                "the cluster still needs the data of this node, or could not decide in time; the node keeps \
                 its data, and takes no writes for what is damaged"
            );
        }
        asked.is_ok()
    }

    /// Waits until another node permits this node to discard its data. Waits forever if there are no other
    /// nodes to ask.
    pub(super) async fn wait_until_discardable(&self, channels: &Channels) {
        let Identity { cluster, node, incarnation, .. } = self.identity;
        if !self.has_peers() {
            return std::future::pending().await;
        }
        let mut attempt = 0_u32;
        loop {
            for address in &self.addresses {
                match ask_to_discard(channels, address, cluster, node, incarnation).await {
                    Ok(()) => return,
                    Err(error) if attempt.is_multiple_of(ATTEMPTS_PER_LOG_LINE) => {
                        tracing::warn!(address, %error, "the cluster may still need this node's data");
                    }
                    Err(_) => {}
                }
            }
            attempt = attempt.wrapping_add(1);
            sleep(SEED_RETRY_INTERVAL).await;
        }
    }
}

/// Sets the node's data aside and gives the directory a new incarnation. All data files must be closed.
pub(super) fn set_aside(
    mut directory: DataDirectory,
    clock: &dyn Clock,
    random: &dyn Random,
) -> Result<DataDirectory, StartError> {
    let doing = "setting damaged data aside";
    let aside =
        directory.replace_incarnation(clock, random).map_err(|source| OpenError::Io { doing, source })?;
    tracing::error!(
        aside = %aside.display(),
        "the cluster does not need the damaged data of this node, so it was set aside; the node rejoins as \
         a new member and copies its replicas from other nodes; delete the old data once all partitions are in \
         sync"
    );
    Ok(directory)
}
