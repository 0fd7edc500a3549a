//! A node's metrics in Prometheus text format. They are listed in `docs/reference/metrics.md`, and a test compares
//! that list with a running node. The names and meanings of released metrics never change.
//!
//! This module counts nothing itself. On each request to `/metrics`, it reads the plain counters of the other
//! layers, which therefore do not depend on Prometheus. Labels contain only values of low cardinality, such as
//! topics and groups. Only the metrics for corruption and group lag have a partition label.

mod bucket;
mod calls;
mod certificate;
mod cluster;
mod damage;
mod family;
mod groups;
mod journal;
mod logins;
mod machine;
mod memory;
mod process;
mod queues;
mod quotas;
mod replication;
mod requests;
mod topics;
mod transactions;

use std::sync::Arc;

use highwater_broker::Broker;
use highwater_gateway::Session;
use highwater_gateway::access::LoginStats;
use highwater_gateway::quotas::QuotaStats;
use highwater_grpc_api::CallStats;
use highwater_kafka_api::RequestStats;
use highwater_listener::Budgets;
use highwater_listener::connection_limit::Slots;
use highwater_queues::QueueEngine;
use highwater_types::TimestampMs;

/// Counters and budgets maintained by the listeners.
#[derive(Clone)]
pub(crate) struct ListenerStats {
    pub(crate) calls: Arc<CallStats>,
    pub(crate) kafka: Arc<RequestStats>,
    pub(crate) quotas: Arc<QuotaStats>,
    pub(crate) logins: Arc<LoginStats>,
    pub(crate) budgets: Budgets,
    /// Connection slots by listener.
    pub(crate) connections: Vec<(&'static str, Slots)>,
}

/// Returns only the process metrics. Used before the node has started and after it has stopped.
pub(crate) fn of_process() -> String {
    family::text(process::families(false))
}

/// Returns the metrics of a running node. `expires_at` is the expiry time of its certificate.
pub(crate) async fn of(
    broker: &Broker,
    session: &Session,
    listeners: &ListenerStats,
    engine: &QueueEngine,
    expires_at: Option<TimestampMs>,
    is_ready: bool,
) -> String {
    let work = broker.request_metrics();
    let in_flight = (work.in_flight_bytes, work.in_flight_bytes_max);
    let mut families = process::families(is_ready);
    families.push(cluster::info(broker));
    families.extend(certificate::families(expires_at));
    families.extend(topics::families(broker.admin().topic_metrics()));
    families.extend(requests::families(work));
    families.extend(memory::families(&listeners.budgets, in_flight));
    families.extend(machine::families(&broker.admin().faults(), broker.admin().worker_delays()));
    families.extend(journal::families(broker.admin().store_metrics()));
    families.extend(replication::families(&broker.admin().replication_metrics().await));
    families.extend(calls::families(&listeners.calls, &listeners.kafka, &listeners.connections));
    families.extend(quotas::families(&listeners.quotas));
    families.extend(logins::families(&listeners.logins));
    families.extend(damage::families(&broker.admin().damage_metrics(), &broker.admin().damaged_partitions()));
    families.extend(groups::families(&session.group_metrics().await));
    families.extend(transactions::families(
        broker.transactions().list_local(highwater_broker::TransactionFilter::Unfinished).await,
        broker.clock().now(),
    ));
    families.extend(bucket::families(broker.backups().local_status().as_ref()));
    let queues = broker.groups().queue_metrics().await;
    families.extend(queues::families(&queues, &engine.oldest_messages().all(), broker.clock().now()));
    families.push(queues::blocked(broker));
    families.extend(queues::streams(engine).await);
    families.extend(queues::traffic(engine));
    family::text(families)
}
