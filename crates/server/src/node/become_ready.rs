//! Reports a started node as ready once it has caught up. People and Kubernetes then stop the next node.
//!
//! The node stays ready if it loses its majority later. Otherwise, one outage would take all nodes out of their load balancer.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{Broker, CatchUp};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::http::{Health, Readiness};

/// Interval between two looks at the node's replicas.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Sets the node's health now, and keeps it up to date until the node is ready.
pub(super) fn become_ready(broker: &Arc<Broker>, readiness: &Readiness, stopping: &CancellationToken) {
    if let Some(reason) = broker.cluster().read_only() {
        return readiness.set(Health::ReadOnly(reason));
    }
    let (broker, readiness, mut progress) = (Arc::clone(broker), readiness.clone(), CatchUp::default());
    let mut is_ready = move || {
        let reason = broker.admin().reason_not_ready(&mut progress);
        let is_ready = reason.is_none();
        readiness.set(reason.map_or(Health::Ready, Health::Waiting));
        is_ready
    };
    if !is_ready() {
        tokio::spawn(stopping.clone().run_until_cancelled_owned(async move {
            while !is_ready() {
                sleep(LOOK_INTERVAL).await;
            }
            tracing::info!("this node has caught up, and is ready");
        }));
    }
}
