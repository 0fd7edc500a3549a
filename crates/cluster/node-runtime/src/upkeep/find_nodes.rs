//! Asks the seeds for the addresses of the other nodes while one of them is unreachable.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::cluster::Cluster;

/// Time before the first question. Nodes whose addresses are right have connected by then.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Time between two questions while a node stays away. Usually it is just down.
const PAUSE_MAX: Duration = Duration::from_secs(8);

/// Looks for unreachable nodes until the future is dropped.
pub(super) async fn find_nodes(cluster: Arc<Cluster>) {
    let (mut pause, mut missed) = (PAUSE_MIN, 0);
    loop {
        sleep(pause).await;
        let missing = cluster.image().nodes().filter(|node| !cluster.is_reachable(node.id)).count();
        if missing > 0 {
            cluster.ask_seeds().await;
        }
        pause = if missing > 0 && missing == missed { (pause * 2).min(PAUSE_MAX) } else { PAUSE_MIN };
        missed = missing;
    }
}
