//! Refuses a node with an empty data directory while another process with its id is running. Otherwise, a copied
//! configuration would make the cluster give up the data of a healthy node.

use std::time::Duration;

use highwater_controller::{MetadataCommand, codec};
use highwater_types::ErrorCode;
use tokio::time::timeout;

use super::{CLIENT_LISTENER, Cluster};
use crate::error::BrokerError;

/// Time that the registered process has to answer. Replacing a machine that is switched off takes this much longer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

impl Cluster {
    /// Checks that a command does not replace a node that is running.
    ///
    /// # Errors
    /// Returns `NODE_REMOVED`, which ends the newcomer with an exit code after which service managers do not restart it.
    pub(super) async fn refuse_duplicate_node_id(&self, command: &[u8]) -> Result<(), BrokerError> {
        let Ok(MetadataCommand::RegisterNode { node: newcomer, .. }) = codec::decode_command(command) else {
            return Ok(());
        };
        let (image, id) = (self.image(), newcomer.id);
        // The metadata itself refuses a data directory that was replaced earlier, and says when.
        let is_retired = image.retired().find(id, newcomer.incarnation).is_some();
        let known = image.node(id).filter(|known| known.incarnation != newcomer.incarnation && !is_retired);
        let Some(address) = known.and_then(|known| known.addresses.get(CLIENT_LISTENER)) else { return Ok(()) };
        // The newcomer may have the same address, and answer pings there. But it gives no report before it has joined.
        let answers = id == self.node()
            || timeout(ANSWER_TIMEOUT, self.remote.report(id, address))
                .await
                .is_ok_and(|report| report.is_ok());
        if !answers {
            return Ok(());
        }
        tracing::warn!(node = %id, "refused a second process with the id of a running node");
        let message = format!(
            "node {id} is already running at {address}, with another data directory. Give this process an id of its own \
             (node.id) and an empty data directory, or stop the other one if you want to replace it"
        );
        Err(BrokerError::new(ErrorCode::NodeRemoved, message))
    }
}
