//! Probes the client ports of the other nodes over TCP, and sends this node's clients away if its own are blocked.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use highwater_broker::{Broker, Cluster};
use highwater_listener::open_connections::OpenConnections;
use tokio::net::TcpStream;
use tokio::time::sleep;

const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Meanwhile, this node hands over its partitions, so that its clients find the new leaders.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// Runs until the future is dropped.
pub(super) async fn watch(broker: Arc<Broker>, connections: OpenConnections) {
    let cluster = broker.cluster();
    let probes =
        cluster.probe_client_ports(|address| TcpStream::connect(address).map(|opened| opened.is_ok()).boxed());
    tokio::join!(probes, send_clients_away(cluster, &connections));
}

/// Kafka's clients wait for up to a minute on a silent connection before they look for another leader. A firewall that
/// drops what they send usually lets the end of the connection reach them.
async fn send_clients_away(cluster: &Cluster, connections: &OpenConnections) {
    let mut was_blocked = false;
    loop {
        sleep(LOOK_INTERVAL).await;
        let is_blocked = cluster.has_blocked_port();
        // Only once: a client that connects afterwards is not behind that firewall.
        if is_blocked && !was_blocked {
            connections.close_silent("kafka", SILENCE_MAX).await;
        }
        was_blocked = is_blocked;
    }
}
