//! Describes the cluster and its nodes.

use highwater_controller::{MetadataError, Recovery};

use super::{CLIENT_LISTENER, Cluster, EXTERNAL_CLIENT_LISTENER};
use crate::error::BrokerError;
use crate::request::{ClusterDescription, ClusterRecovery};

impl Cluster {
    /// Returns the cluster's id, nodes and metadata leader.
    ///
    /// # Errors
    /// Returns an error if this node has no metadata yet.
    pub fn describe(&self) -> Result<ClusterDescription, BrokerError> {
        let image = self.image();
        let cluster = image.cluster().ok_or_else(|| {
            let error = MetadataError::NotBorn;
            BrokerError::new(error.code(), error.to_string())
        })?;
        let nodes = image
            .nodes()
            .map(|node| (node.id, node.addresses.get(CLIENT_LISTENER).cloned().unwrap_or_default()));
        let external = image.nodes().filter_map(|node| {
            Some((
                node.addresses.get(CLIENT_LISTENER)?.clone(),
                node.addresses.get(EXTERNAL_CLIENT_LISTENER)?.clone(),
            ))
        });
        Ok(ClusterDescription {
            external_addresses: external.collect(),
            cluster_id: cluster.id,
            nodes: nodes.collect(),
            controller: self.metadata_group.live_leader(),
            metadata_version: image.version().0,
            answering_node: self.own.id,
            recoveries: cluster.recoveries.iter().map(recovery).collect(),
        })
    }
}

fn recovery(recovery: &Recovery) -> ClusterRecovery {
    let Recovery { was, node, at } = *recovery;
    ClusterRecovery { was, node, at }
}
