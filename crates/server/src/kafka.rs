//! The Kafka listener: serves clients that speak Kafka's protocol.
//!
//! ```text
//! connection: frames in, responses out, in order ─▶ Handler: one function per API ─▶ broker
//! ```
//!
//! Kafka clients find leaders and coordinators themselves, so this listener never forwards a request.
//! [`highwater_kafka`] encodes and decodes the messages. The modules here translate them for the broker and map
//! its errors to Kafka's codes.

mod acls;
mod alter_configs;
mod alter_replica_log_dirs;
mod api_versions;
mod authorize;
mod authorized_operations;
mod auto_create_topic;
mod broker_ids;
mod classic_groups;
mod client_quotas;
mod config_entry;
mod connection;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod create_partitions;
mod create_topics;
mod delete_records;
mod delete_topics;
mod describe_cluster;
mod describe_configs;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
mod describe_share_group_offsets;
mod describe_topic_partitions;
mod dynamic_configs;
mod elect_leaders;
mod errors;
mod fetch;
mod fetch_session;
mod find_coordinator;
mod frame_reader;
mod get_telemetry_subscriptions;
mod group_admin;
mod group_members;
mod handler;
mod in_progress;
mod init_producer_id;
mod leader_hint;
mod list_config_resources;
mod list_offsets;
mod login;
mod metadata;
mod node_configs;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod partition_reassignments;
mod produce;
mod rejected_producers;
mod rejection;
mod request_stats;
mod response_writer;
mod scram_credentials;
mod share_acknowledge;
mod share_fetch;
mod share_group_describe;
mod share_group_heartbeat;
mod share_members;
mod share_session;
mod throttle;
mod topic_configs;
mod topic_pattern;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::{Stream, StreamExt as _};
use highwater_broker::{Broker, ByteBudget, KafkaListener};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::access::Access;
use crate::config::NodeConfig;
use crate::listener::connection::{ClientStream, Connection};
use crate::listener::inbound_budget::InboundBudget;
use crate::queues::QueueEngine;
use broker_ids::BrokerIds;
use config_entry::ConfigEntry;
use handler::Handler;
use node_configs::node_configs;

pub(crate) use request_stats::RequestStats;

/// Kafka listener settings.
#[derive(Debug, Clone)]
pub(crate) struct KafkaOptions {
    listener: KafkaListener,
    /// Whether a metadata request for an unknown topic creates the topic.
    auto_create_topics: bool,
    /// Whether clients may send passwords and tokens without TLS.
    allows_plaintext_passwords: bool,
    ids: BrokerIds,
    /// Data directory of the node.
    data: PathBuf,
    /// Configuration of the node, as reported to Kafka clients.
    node_configs: Vec<ConfigEntry>,
}

impl KafkaOptions {
    /// Returns the listener's settings for a node. `listening` is the address of its usual listener.
    pub(crate) fn of(config: &NodeConfig, listener: KafkaListener, listening: SocketAddr) -> Self {
        Self {
            listener,
            auto_create_topics: config.auto_create_topics,
            allows_plaintext_passwords: config.allows_plaintext_passwords,
            ids: BrokerIds::of(config),
            data: config.data.clone(),
            node_configs: node_configs(config, listening),
        }
    }
}

/// What the listener needs from the node.
#[derive(Clone)]
pub(crate) struct Services {
    pub(crate) broker: Arc<Broker>,
    pub(crate) access: Access,
    pub(crate) engine: QueueEngine,
}

/// Budgets shared with the node's other listeners.
#[derive(Clone)]
pub(crate) struct Budgets {
    /// Memory for requests that are being received.
    pub(crate) inbound: InboundBudget,
    /// Memory for responses that clients have not received yet.
    pub(crate) outbound: ByteBudget,
}

/// Serves connections until the node shuts down. Then completes the requests in progress.
pub(crate) async fn serve<IO: ClientStream>(
    services: Services,
    options: KafkaOptions,
    budgets: Budgets,
    stats: Arc<RequestStats>,
    incoming: impl Stream<Item = io::Result<Connection<IO>>> + Send,
    stopping: CancellationToken,
) {
    let handler = Arc::new(Handler::new(services, options, stats));
    let connections = TaskTracker::new();
    let mut incoming = std::pin::pin!(incoming.take_until(stopping.clone().cancelled_owned()));
    while let Some(accepted) = incoming.next().await {
        // Skip connections that could not be accepted. The listener has already logged the reason.
        let Ok(connection) = accepted else { continue };
        let (handler, budgets, stopping) = (Arc::clone(&handler), budgets.clone(), stopping.clone());
        connections.spawn(connection::serve(connection, handler, budgets, stopping));
    }
    connections.close();
    connections.wait().await;
}
