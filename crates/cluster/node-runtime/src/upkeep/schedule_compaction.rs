//! Lets the partitions that this node leads decide whether they are due for compaction, or for the erasure of keys.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::periodic_maintenance::has_current_settings;
use crate::cluster::Cluster;
use crate::replicas::LocalReplicas;

pub(super) async fn schedule_compaction(cluster: Arc<Cluster>, replicas: Arc<LocalReplicas>, every: Duration) {
    let (host, started) = (replicas.host(), Instant::now());
    loop {
        sleep(every).await;
        for partition in
            replicas.partitions().into_iter().filter(|partition| has_current_settings(&cluster, partition))
        {
            let silence = |node| host.last_heard(node).unwrap_or_else(|| started.elapsed());
            for scheduled in [partition.schedule_compaction(silence).await, partition.schedule_erasure().await]
            {
                match scheduled {
                    Ok(true) => host.cleaner_wanted().notify_one(),
                    Ok(false) => {}
                    Err(error) => {
                        tracing::debug!(partition = %partition.id(), %error, "compaction is not scheduled yet")
                    }
                }
            }
        }
    }
}
