//! Connects this node to all other nodes in the cluster, and tracks which partitions they lead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use highwater_types::{Gather as _, NodeId};
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::cluster::{CLIENT_LISTENER, Cluster, PEER_LISTENER};
use crate::leaders::Leaders;
use crate::remote::Remote;
use crate::replicas::LocalReplicas;

/// Delay before reconnecting to a node.
const RECONNECT_AFTER: Duration = Duration::from_millis(500);

/// Keeps this node connected to all nodes in the metadata until the broker stops.
pub(super) async fn connect_to_nodes(
    cluster: Arc<Cluster>,
    leaders: Arc<Leaders>,
    replicas: Arc<LocalReplicas>,
    remote: Arc<dyn Remote>,
    stopping: CancellationToken,
) {
    let mut images = cluster.watch();
    let mut followed: BTreeMap<NodeId, (BTreeMap<String, String>, JoinHandle<()>)> = BTreeMap::new();
    loop {
        let nodes: BTreeMap<NodeId, BTreeMap<String, String>> = {
            let image = images.borrow_and_update();
            let others = image.nodes().filter(|node| node.id != cluster.node());
            others.map(|node| (node.id, node.addresses.clone())).collect()
        };
        replicas.host().set_peers(nodes.keys().copied().gather::<BTreeSet<NodeId>>());
        followed.retain(|node, (addresses, following)| {
            let stays = nodes.get(node) == Some(addresses);
            if !stays {
                following.abort();
            }
            if !nodes.contains_key(node) {
                remote.remove_peer(*node);
                leaders.forget(*node);
            }
            stays
        });
        for (node, addresses) in nodes {
            if followed.contains_key(&node) {
                continue;
            }
            if let Some(address) = addresses.get(PEER_LISTENER) {
                cluster.set_peer_address(node, address);
            }
            let address = addresses.get(CLIENT_LISTENER).cloned();
            let following = follow_leaders(Arc::clone(&leaders), Arc::clone(&remote), node, address);
            followed.insert(node, (addresses, tokio::spawn(following)));
        }
        let changed = tokio::select! {
            () = stopping.cancelled() => false,
            changed = images.changed() => changed.is_ok(),
        };
        if !changed {
            break;
        }
    }
    followed.into_values().for_each(|(_, following)| following.abort());
}

/// Tracks which partitions a node leads. Reconnects to the node when the connection breaks.
async fn follow_leaders(leaders: Arc<Leaders>, remote: Arc<dyn Remote>, node: NodeId, address: Option<String>) {
    let Some(address) = address else { return };
    loop {
        if let Ok(mut updates) = remote.follow_leaders(&address).await {
            while let Some(update) = updates.next().await {
                leaders.apply_report(node, &update);
            }
        }
        sleep(RECONNECT_AFTER).await;
    }
}
