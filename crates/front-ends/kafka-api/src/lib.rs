//! The front end for Kafka's clients: translates their requests for a session, and errors to Kafka's codes.
//!
//! ```text
//! connection: frames in, responses out, in order ─▶ Handler: one function per API ─▶ Session
//! ```
//!
//! Kafka clients find leaders and coordinators themselves, so their requests are never forwarded. As in Kafka, a topic or
//! group that the client may not use fails without the others. [`highwater_kafka_wire`] encodes and decodes the messages.

mod acls;
mod alter_configs;
mod alter_replica_log_dirs;
mod api_versions;
mod authorized_operations;
mod auto_create_topic;
mod broker_ids;
mod caller;
mod classic_groups;
mod client_quotas;
mod config_entry;
mod connection;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod create_partitions;
mod create_topics;
mod decode_request;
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
mod former_member;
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
mod produce_rounds;
mod rejected_producers;
mod rejection;
mod request_stats;
mod response_writer;
mod scram_credentials;
mod share_acknowledge;
mod share_fetch;
mod share_group_describe;
mod share_group_heartbeat;
mod share_group_offsets;
mod share_members;
mod share_session;
mod throttle;
mod topic_configs;
mod topic_pattern;
mod transaction_admin;
mod transactions;
mod txn_offset_commit;

use std::path::PathBuf;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use highwater_gateway::{Gateway, KafkaListener};
use highwater_listener::{Budgets, Incoming, serve_each};
use highwater_queues::QueueEngine;
use tokio_util::sync::CancellationToken;

use self::broker_ids::BrokerIds;
use self::config_entry::ConfigEntry;
use self::handler::Handler;
use self::node_configs::node_configs;

pub use self::node_configs::NodeSettings;
pub use self::request_stats::RequestStats;

/// Kafka listener settings.
#[derive(Debug, Clone)]
pub struct KafkaOptions {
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
    /// Returns the options of one listener. Clients are told which settings differ from `defaults`.
    pub fn new(listener: KafkaListener, config: &NodeSettings, defaults: &NodeSettings) -> Self {
        Self {
            listener,
            auto_create_topics: config.auto_create_topics,
            allows_plaintext_passwords: config.allows_plaintext_passwords,
            ids: BrokerIds::of(config),
            data: config.data.clone(),
            node_configs: node_configs(config, defaults),
        }
    }
}

/// Serves connections until the node shuts down. Then completes the requests in progress.
pub fn serve(
    gateway: Gateway,
    engine: QueueEngine,
    options: KafkaOptions,
    budgets: Budgets,
    stats: Arc<RequestStats>,
    incoming: Incoming,
    stopping: CancellationToken,
) -> BoxFuture<'static, ()> {
    let handler = Arc::new(Handler::new(gateway, engine, options, stats));
    Box::pin(serve_each(incoming, stopping.clone(), move |connection| {
        connection::serve(connection, Arc::clone(&handler), budgets.clone(), stopping.clone())
    }))
}
