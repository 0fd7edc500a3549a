//! Decides whether a process with an empty data directory may take over the id of a node. That retires the old directory for
//! good, although the cause may be a copied configuration or a disk that was not mounted.
//!
//! | The node with the old directory | The newcomer |
//! | --- | --- |
//! | answers | is refused |
//! | is silent, and every partition has a majority in sync without it | joins |
//! | is silent otherwise | waits for an operator's consent |

use std::time::Duration;

use highwater_controller::{MetadataCommand, NodeRecord, codec};
use highwater_node_runtime::cluster::{CLIENT_LISTENER, find_node};
use highwater_node_runtime::error::BrokerError;
use highwater_types::{ClusterId, ErrorCode, Incarnation, NodeId};
use tokio::time::timeout;

use super::Admin;
use super::discard_damaged_data::{examples, partitions_needing};

/// Time that the registered process has to answer. Replacing a machine that is switched off takes this much longer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

impl Admin {
    /// Checks that a command from another node does not retire a data directory that is still needed.
    ///
    /// # Errors
    /// Returns `THROTTLED` if the sender has to wait. Returns `NODE_REMOVED` if the node is running, which ends the newcomer with
    /// an exit code after which service managers do not restart it.
    pub async fn check_newcomer(&self, cluster: ClusterId, command: &[u8]) -> Result<(), BrokerError> {
        let Ok(MetadataCommand::RegisterNode { node: newcomer, .. }) = codec::decode_command(command) else {
            return Ok(());
        };
        self.cluster.check_leads_metadata(cluster)?;
        let is_current = self.cluster.metadata_group().status().is_serving;
        let (image, id) = (self.cluster.image(), newcomer.id);
        // The metadata itself refuses a data directory that was replaced earlier, and says when.
        let is_retired = image.retired().find(id, newcomer.incarnation).is_some();
        let known = match image.node(id) {
            Some(known) if known.incarnation == newcomer.incarnation || is_retired => return Ok(()),
            _ if !is_current => {
                let message = "the leader of the cluster's metadata may not know all nodes yet";
                return Err(BrokerError::new(ErrorCode::LeaderNotAvailable, message));
            }
            Some(known) => known,
            None => return Ok(()),
        };
        if let Some(address) = self.running_at(known).await {
            tracing::warn!(node = %id, "refused a second process with the id of a running node");
            let message = format!(
                "node {id} is already running at {address}, with another data directory. Give this process an id of its own \
                 (node.id) and an empty data directory, or stop the other one if you want to replace it"
            );
            return Err(BrokerError::new(ErrorCode::NodeRemoved, message));
        }
        if known.may_be_replaced {
            return Ok(());
        }
        let needing = partitions_needing(&self.collect_reports().await, id);
        if needing.is_empty() {
            return Ok(());
        }
        let message = format!(
            "node {id} has a new data directory and waits, because the old one is needed by {} of its partitions ({}). If its disk is not \
             mounted, stop this process and start it with that disk. If the data is gone for good, run `highwater node \
             replace {id}`",
            needing.len(),
            examples(&needing)
        );
        Err(BrokerError::new(ErrorCode::Throttled, message))
    }

    /// Records an operator's consent that an empty data directory replaces that of a silent node. Returns the metadata version
    /// that reflects it.
    ///
    /// # Errors
    /// Returns an error if the node does not exist, answers, or has another incarnation.
    pub async fn allow_replacement(
        &self,
        node: NodeId,
        incarnation: Option<Incarnation>,
    ) -> Result<u64, BrokerError> {
        self.cluster.refresh().await?;
        let image = self.cluster.image();
        let known = find_node(&image, node)?;
        let incarnation = incarnation.unwrap_or(known.incarnation);
        // A retry finds that the newcomer has joined.
        if image.retired().find(node, incarnation).is_some() {
            return Ok(image.version().0);
        }
        if let Some(address) = self.running_at(known).await {
            return Err(BrokerError::invalid_request(format!(
                "node {node} is running at {address} with its data, so there is nothing to replace"
            )));
        }
        Ok(self.cluster.propose(&MetadataCommand::AllowReplacement { node, incarnation }).await?.version.0)
    }

    /// Returns the address of a node if it runs. A newcomer may have the same address, but gives no report before it has joined.
    async fn running_at<'a>(&self, node: &'a NodeRecord) -> Option<&'a String> {
        let address = node.addresses.get(CLIENT_LISTENER)?;
        let answers = node.id == self.cluster.node()
            || timeout(ANSWER_TIMEOUT, self.remote.report(node.id, address))
                .await
                .is_ok_and(|report| report.is_ok());
        answers.then_some(address)
    }
}
