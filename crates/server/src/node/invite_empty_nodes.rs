//! Lets the metadata leader tell a member with an empty disk where its cluster is. After years, the seeds in that
//! member's configuration may all be gone.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_broker::Broker;
use highwater_proto::internal::v1::Invitation;
use tokio::time::sleep;

use crate::cluster_client::{Channels, identify};

const INVITATION_INTERVAL: Duration = Duration::from_secs(2);

/// Runs until the future is dropped.
pub(super) async fn run(broker: Arc<Broker>, channels: Arc<Channels>) {
    let cluster = broker.cluster();
    loop {
        sleep(INVITATION_INTERVAL).await;
        let Ok(described) = cluster.describe() else { continue };
        let own = described.answering_node;
        let leader = described.nodes.iter().find(|(node, _)| *node == own && described.controller == Some(own));
        let Some((_, seed)) = leader else { continue };
        let silent = described.nodes.iter().filter(|(node, _)| *node != own && !cluster.is_reachable(*node));
        let invitations = silent.map(|(node, address)| {
            let invitation = Invitation { node_id: node.0, address: address.clone(), seed: seed.clone() };
            identify(&channels, address, Some(invitation))
        });
        // Most silent nodes are simply down, so a failure means nothing.
        join_all(invitations).await;
    }
}
