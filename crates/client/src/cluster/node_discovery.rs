//! Keeps the addresses of the nodes current. A stream to one healthy node needs no metadata, so a worker could otherwise
//! outlive every machine that it knows.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;

/// Shorter than it takes to replace two machines in turn.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);

impl Cluster {
    /// Starts the task, which ends with the client.
    pub(crate) fn with_node_discovery(self) -> Arc<Self> {
        let cluster = Arc::new(self);
        if cluster.connections.socket().is_none()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(discover(Arc::downgrade(&cluster)));
        }
        cluster
    }
}

async fn discover(cluster: Weak<Cluster>) {
    loop {
        sleep(DISCOVERY_INTERVAL).await;
        let Some(cluster) = cluster.upgrade() else { return };
        // A client that has never needed the nodes stays with its configured servers.
        if cluster.cache.read().has_nodes() {
            // The calls of the client report an outage.
            let _ = timeout(DISCOVERY_INTERVAL, cluster.describe_cluster()).await;
        }
    }
}
