//! What the console and RabbitMQ's tools see of a cluster's activity: metrics of the last day, the lag of groups, the
//! lengths and rates of queues, and connections.
//!
//! ```text
//! sampler ─▶ history ─▶ queries ◀─ other_nodes
//!   rates ─▶ report ─▶ activity ◀─┘
//! ```
//!
//! Each node samples only what it leads or coordinates. The node that a client asks adds up the parts, and applies the
//! client's rights. In `activity`, its caller applies them. Nothing is written to disk.

mod activity;
mod diagnostics;
mod history;
mod other_nodes;
mod queries;
mod queue_activity;
mod rates;
mod report;
mod sampler;

use std::sync::{Arc, OnceLock};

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

pub use highwater_consumer_groups::share::QueueLength;
pub use highwater_proto::internal::v1::{AmqpChannel, AmqpConnection, AmqpConsumer, NodeFigures};

pub use self::activity::{ExchangeActivity, Flow};
use self::history::History;
pub use self::queue_activity::QueueActivity;
use self::rates::Baselines;

/// The monitor of one node.
pub struct Monitor {
    broker: Arc<Broker>,
    engine: QueueEngine,
    forwarding: Forwarding,
    connections: OpenConnections,
    memory_bytes_max: u64,
    baselines: Mutex<Baselines>,
    /// `None` on a node that takes no samples.
    samples: Mutex<Option<Samples>>,
    /// Unset while the node starts.
    diagnostics: OnceLock<Box<diagnostics::Source>>,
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
    /// Creates a monitor, which measures the rates of queues until `stopping` is cancelled.
    pub fn new(
        broker: Arc<Broker>,
        engine: QueueEngine,
        forwarding: Forwarding,
        connections: OpenConnections,
        memory_bytes_max: u64,
        stopping: CancellationToken,
    ) -> Arc<Self> {
        let (baselines, samples, diagnostics) =
            (Mutex::new(Baselines::new()), Mutex::default(), OnceLock::new());
        let monitor = Arc::new(Self {
            broker,
            engine,
            forwarding,
            connections,
            memory_bytes_max,
            baselines,
            samples,
            diagnostics,
        });
        tokio::spawn(stopping.run_until_cancelled_owned(rates::run(Arc::clone(&monitor))));
        monitor
    }

    /// Takes samples until `stopping` is cancelled. The session must have the node's own rights.
    pub fn start_sampling(self: &Arc<Self>, session: Session, stopping: CancellationToken) {
        *self.samples.lock() = Some(Samples::default());
        tokio::spawn(stopping.run_until_cancelled_owned(sampler::run(Arc::clone(self), session)));
    }

    /// Returns the id of this node.
    pub fn node(&self) -> NodeId {
        let (_, node) = self.broker.cluster().identity();
        node
    }
}
