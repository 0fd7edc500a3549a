//! Puts the gateway, the queue engine and the front ends on top of a running broker.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use highwater_broker::{Broker, ByteBudget, KafkaListener, OutboundBudget};
use highwater_gateway::Gateway;
use highwater_gateway::access::{Access, Rights};
use highwater_gateway::forward::{Forwarding, Origin};
use highwater_gateway::inbound_budget::InboundBudget;
use highwater_grpc_api::{Backends, CallStats, Grpc};
use highwater_http_api::HttpApi;
use highwater_kafka_api::{KafkaOptions, NodeSettings, RequestStats};
use highwater_listener::connection_limit::Slots;
use highwater_listener::open_connections::OpenConnections;
use highwater_listener::{Budgets, Incoming};
use highwater_management::Management;
use highwater_management_api::ManagementApi;
use highwater_monitor::Monitor;
use highwater_queues::{QueueEngine, add_coordinator_service};
use highwater_readers::Readers;
use highwater_registry::Registry;
use highwater_tls::NodeTls;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::bootstrap::Bootstrap;
use crate::cluster_service::Cluster;
use crate::config::{KAFKA_PORT, NodeConfig};
use crate::error::StartError;
use crate::http::Readiness;
use crate::memory_plan::MemoryPlan;
use crate::metrics::ListenerStats;

/// What the front ends of a node share.
pub(crate) struct FrontEnds {
    broker: Arc<Broker>,
    pub(crate) gateway: Gateway,
    readers: Readers,
    pub(crate) engine: QueueEngine,
    pub(crate) management: Management,
    registry: Registry,
    pub(crate) monitor: Arc<Monitor>,
    budgets: Budgets,
    plan: MemoryPlan,
    grpc_stats: Arc<CallStats>,
    kafka_stats: Arc<RequestStats>,
    stopping: CancellationToken,
}

impl FrontEnds {
    pub(crate) fn new(
        broker: Arc<Broker>,
        forwarding: Forwarding,
        connections: OpenConnections,
        config: &NodeConfig,
        tls: Option<highwater_tls::NodeTls>,
        stopping: CancellationToken,
    ) -> Self {
        let (oidc, audience_claim) = (config.oidc.clone(), config.oidc_audience_claim.clone());
        let access = Access::new(Arc::clone(&broker), config.login(), oidc, audience_claim, stopping.clone())
            .with_tls(tls);
        let gateway = Gateway::new(Arc::clone(&broker), access, forwarding.clone());
        let readers = Readers::new(Arc::clone(&broker), forwarding.clone());
        let plan = MemoryPlan::of(config);
        let queues = OutboundBudget::new(plan.queues_bytes);
        let engine = QueueEngine::new(
            Arc::clone(&broker),
            gateway.clone(),
            forwarding.clone(),
            queues.clone(),
            stopping.clone(),
        );
        let management = Management::new(Arc::clone(&broker), engine.clone());
        let registry = Registry::new(Arc::clone(&broker), forwarding.clone(), plan.schemas, stopping.clone());
        let monitor = Monitor::new(
            Arc::clone(&broker),
            engine.clone(),
            forwarding,
            connections,
            plan.memory_bytes as u64,
            stopping.clone(),
        );
        let own_session = gateway.session(Rights::of_node(), Origin::Client);
        if config.http_api {
            monitor.start_sampling(own_session.clone(), stopping.clone());
        }
        tokio::spawn(stopping.clone().run_until_cancelled_owned(own_session.watch_groups()));
        let (grpc_stats, kafka_stats) = (CallStats::new(config.node, config.slow_call), Arc::default());

        let budgets = Budgets {
            inbound: InboundBudget::new(plan.inbound_bytes),
            decoded: InboundBudget::new(plan.decoded_bytes),
            outbound: broker.partitions().outbound().clone(),
            http_bodies: InboundBudget::new(plan.http_bytes),
            http_parsed: InboundBudget::new(plan.http_bytes),
            queues,
        };
        let watched = budgets.clone();
        broker.admin().set_memory_shortage(move || watched.shortage());
        Self {
            broker,
            gateway,
            readers,
            engine,
            management,
            registry,
            monitor,
            budgets,
            plan,
            grpc_stats,
            kafka_stats,
            stopping,
        }
    }

    /// Builds the gRPC server, with the services for clients and for other nodes.
    pub(crate) async fn grpc(
        &self,
        bootstrap: Arc<Bootstrap>,
        console_url: Option<Arc<str>>,
    ) -> Result<Grpc, StartError> {
        let Self { broker, gateway, engine, budgets, grpc_stats, stopping, .. } = self;
        let cluster = Cluster {
            broker: Some(Arc::clone(broker)),
            gateway: Some(gateway.clone()),
            readers: Some(self.readers.clone()),
            bootstrap,
            stopping: stopping.clone(),
        };
        let for_nodes =
            self.monitor.add_activity_service(add_coordinator_service(cluster.into_routes(), engine));
        let (stats, stopping) = (Arc::clone(grpc_stats), stopping.clone());
        let backends = Backends {
            gateway: gateway.clone(),
            readers: self.readers.clone(),
            engine: engine.clone(),
            management: self.management.clone(),
            registry: self.registry.clone(),
            monitor: Arc::clone(&self.monitor),
            console_url,
            multiplexed: ByteBudget::new(self.plan.multiplexed_bytes),
        };
        Ok(Grpc::build(backends, for_nodes, budgets.clone(), stats, stopping).await?)
    }

    pub(crate) fn management_api(
        &self,
        listeners: Vec<(&'static str, SocketAddr)>,
        tls: Option<NodeTls>,
        readiness: Readiness,
        amqp_slots: Option<Slots>,
    ) -> Arc<ManagementApi> {
        Arc::new(ManagementApi {
            management: self.management.clone(),
            engine: self.engine.clone(),
            monitor: Arc::clone(&self.monitor),
            clock: Arc::clone(self.broker.clock()),
            listeners,
            certificate_expiry: Box::new(move || tls.as_ref().map(NodeTls::expires_at)),
            is_at_connection_limit: Box::new(move || {
                amqp_slots.as_ref().is_some_and(|slots| slots.taken() >= slots.max())
            }),
            is_ready: Box::new(move || readiness.is_ready()),
        })
    }

    pub(crate) fn http_api(
        &self,
        config: &NodeConfig,
        grpc: &Grpc,
        management: Arc<ManagementApi>,
    ) -> Arc<HttpApi> {
        let (services, hosts) = (Box::new(grpc.in_process()), config.http_hosts.clone());
        HttpApi::new(
            self.gateway.clone(),
            self.readers.clone(),
            self.registry.clone(),
            services,
            Box::new(move |request, session| Arc::clone(&management).respond(request, session)),
            Box::new(grpc.tracker()),
            self.budgets.clone(),
            self.plan.http_taken_bytes,
            hosts,
            self.stopping.clone(),
        )
    }

    /// Serves Kafka's clients on one listener. `listening` is the address of the usual listener.
    pub(crate) fn serve_kafka(
        &self,
        config: &NodeConfig,
        listener: KafkaListener,
        listening: SocketAddr,
        incoming: Incoming,
    ) -> JoinHandle<()> {
        let Self { gateway, engine, budgets, kafka_stats, stopping, .. } = self;
        let defaults =
            kafka_settings(&NodeConfig::local(PathBuf::new()), (Ipv4Addr::UNSPECIFIED, KAFKA_PORT).into());
        let options = KafkaOptions::new(listener, &kafka_settings(config, listening), &defaults);
        let (gateway, engine, stats) = (gateway.clone(), engine.clone(), Arc::clone(kafka_stats));
        tokio::spawn(highwater_kafka_api::serve(
            gateway,
            engine,
            options,
            budgets.clone(),
            stats,
            incoming,
            stopping.clone(),
        ))
    }

    pub(crate) fn serve_amqp(&self, incoming: Incoming) -> JoinHandle<()> {
        let (gateway, engine, inbound) =
            (self.gateway.clone(), self.engine.clone(), self.budgets.inbound.clone());
        tokio::spawn(highwater_amqp_api::serve(
            gateway,
            engine,
            inbound,
            self.plan.amqp_transactions_bytes,
            incoming,
            self.stopping.clone(),
        ))
    }

    /// Returns the counters for the metrics. `connections` contains the slots of each listener.
    pub(crate) fn stats(&self, connections: Vec<(&'static str, Slots)>) -> ListenerStats {
        let (access, budgets) = (self.gateway.access(), self.budgets.clone());
        let (calls, kafka) = (Arc::clone(&self.grpc_stats), Arc::clone(&self.kafka_stats));
        ListenerStats {
            calls,
            kafka,
            quotas: access.quotas().stats(),
            logins: access.stats(),
            budgets,
            connections,
        }
    }
}

fn kafka_settings(config: &NodeConfig, listening: SocketAddr) -> NodeSettings {
    NodeSettings {
        node: config.node,
        listening,
        advertised_kafka: config.advertised_kafka.clone(),
        kafka_external: config.kafka_external,
        advertised_kafka_external: config.advertised_kafka_external.clone(),
        has_certificate: config.tls.certificate.is_some(),
        data: config.data.clone(),
        rack: config.rack.clone(),
        auto_create_topics: config.auto_create_topics,
        allows_plaintext_passwords: config.allows_plaintext_passwords,
        broker_ids_from_zero: config.broker_ids_from_zero,
        connections_max: config.connections_max,
        default_partitions: config.default_partitions,
        default_replication_factor: config.default_replication_factor,
        group_shards: config.group_shards,
        groups: config.groups.clone(),
    }
}
