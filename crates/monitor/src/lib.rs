//! What the console shows of a cluster's activity: metrics of the last day, the lag of groups, and connections.
//!
//! ```text
//! sampler ─▶ history ─▶ queries ◀─ other_nodes
//! ```
//!
//! Each node samples only what it leads or coordinates. The node that a client asks adds up the parts, and applies the
//! client's rights. Nothing is written to disk.

mod history;
mod other_nodes;
mod queries;
mod sampler;

use std::sync::Arc;

use highwater_broker::Broker;
use highwater_gateway::Session;
use highwater_gateway::forward::Forwarding;
use highwater_listener::open_connections::OpenConnections;
use highwater_proto::v1;
use highwater_queues::QueueEngine;
use highwater_types::NodeId;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::history::History;

/// The monitor of one node.
pub struct Monitor {
    broker: Arc<Broker>,
    engine: QueueEngine,
    forwarding: Forwarding,
    connections: OpenConnections,
    /// `None` on a node that takes no samples.
    samples: Mutex<Option<Samples>>,
}

#[derive(Default)]
struct Samples {
    history: History,
    /// At the last sample.
    lags: Vec<v1::TopicLag>,
    misses_lags: bool,
    read_at: Option<Instant>,
}

impl Monitor {
    /// Creates a monitor that has no task yet.
    pub fn new(
        broker: Arc<Broker>,
        engine: QueueEngine,
        forwarding: Forwarding,
        connections: OpenConnections,
    ) -> Arc<Self> {
        Arc::new(Self { broker, engine, forwarding, connections, samples: Mutex::default() })
    }

    /// Takes samples until `stopping` is cancelled. The session must have the node's own rights.
    pub fn start_sampling(self: &Arc<Self>, session: Session, stopping: CancellationToken) {
        *self.samples.lock() = Some(Samples::default());
        tokio::spawn(stopping.run_until_cancelled_owned(sampler::run(Arc::clone(self), session)));
    }

    fn node(&self) -> NodeId {
        let (_, node) = self.broker.cluster().identity();
        node
    }
}
