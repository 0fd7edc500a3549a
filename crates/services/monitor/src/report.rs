//! This node's part of the activity, and the service through which other nodes ask for it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::QueueOnTopic;
use highwater_consumer_groups::share::QueueState;
use highwater_gateway::grpc_server;
use highwater_proto::internal::v1;
use highwater_proto::internal::v1::activity_service_server::{ActivityService, ActivityServiceServer};
use highwater_queues::QueueKey;
use highwater_routing::Queue;
use highwater_system::os;
use highwater_types::{TimestampMs, limits};
use tokio::time::timeout;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use crate::Monitor;

/// A shard without a quorum does not answer. The rest of the report must still arrive in time.
const SHARDS_TIMEOUT: Duration = Duration::from_millis(700);

impl Monitor {
    /// Adds the `ActivityService` to the services that a node offers to the other nodes.
    pub fn add_activity_service(self: &Arc<Self>, routes: Routes) -> Routes {
        routes.add_service(grpc_server!(ActivityServiceServer, Reports(Arc::clone(self)), only_for_nodes))
    }

    pub(crate) async fn own_report(&self, request: &v1::ActivityRequest) -> v1::ActivityReport {
        let mut report = v1::ActivityReport::default();
        if !request.queues.is_empty() {
            report.queues = self.queue_parts(&request.queues).await;
        }
        if !request.exchanges.is_empty() {
            report.exchanges = self.exchange_parts(&request.exchanges);
        }
        if request.connections {
            report.connections = self.own_amqp_connections();
        }
        if request.figures {
            report.figures = Some(self.own_figures().await);
        }
        report
    }

    pub(crate) fn close_own_connection(&self, request: &v1::CloseConnectionRequest) {
        let mut listed = self.connections.all().into_iter().filter_map(|open| open.info.amqp());
        if let Some(listing) = listed.find(|listing| listing.opened.name == request.name) {
            listing.close(&request.reason);
        }
    }

    /// Returns `None` if the queue was deleted, or if this node does not know it yet.
    pub(crate) fn find_queue(&self, name: &v1::HostedName) -> Option<QueueOnTopic> {
        let found = self.broker.queues().in_host(&name.virtual_host.as_str().into()).known_queue(&name.name)?;
        (found.queue.topic.0.as_bytes()[..] == name.topic_id[..]).then_some(found)
    }

    async fn queue_parts(&self, names: &[v1::HostedName]) -> Vec<v1::QueuePart> {
        let found: Vec<_> = names.iter().map(|name| self.find_queue(name)).collect();
        let queues: Vec<_> = found.iter().flatten().map(|found| Arc::clone(&found.queue)).collect();
        let states = timeout(SHARDS_TIMEOUT, self.broker.groups().queue_states(&queues)).await;
        let states: HashMap<_, _> = states.unwrap_or_default().into_iter().collect();
        let (oldest, baseline) =
            (self.engine.oldest_messages().all(), Arc::clone(&self.baselines.lock().older));
        let part = |found: QueueOnTopic| {
            let queue = &found.queue;
            let [published, delivered, acknowledged, redelivered] =
                baseline.compare(baseline.queues.get(&QueueKey::of(queue)), self.engine.queue_counts(queue));
            let state = states.get(&queue.topic).filter(|_| !queue.is_stream());
            v1::QueuePart {
                log: self.led_log(queue),
                coordinated: state.map(|state| coordinated(state, oldest.get(&queue.topic))),
                stream_consumers: if queue.is_stream() { self.engine.own_stream_consumers(found) } else { 0 },
                published,
                delivered,
                acknowledged,
                redelivered,
            }
        };
        found.into_iter().map(|found| found.map(part).unwrap_or_default()).collect()
    }

    fn led_log(&self, queue: &Queue) -> Option<v1::LedLog> {
        let (start, ends) = self.broker.partitions().led_log(queue.partition())?;
        Some(v1::LedLog { start: start.0, end: ends.last_stable.offset().0, gapless: !ends.may_have_gaps() })
    }

    fn exchange_parts(&self, names: &[v1::HostedName]) -> Vec<v1::ExchangePart> {
        let (counted, baseline) = (self.engine.counted_exchanges(), Arc::clone(&self.baselines.lock().older));
        let parts = names.iter().map(|name| {
            let key = (name.virtual_host.as_str().into(), name.name.as_str().into());
            let [received, routed] =
                baseline.compare(baseline.exchanges.get(&key), counted.get(&key).copied().unwrap_or_default());
            v1::ExchangePart { received, routed }
        });
        parts.collect()
    }

    fn own_amqp_connections(&self) -> Vec<v1::AmqpConnection> {
        let described = self.connections.all().into_iter().filter_map(|open| {
            let listing = open.info.amqp()?;
            let (node_id, sent_bytes) = (self.node().0, open.info.sent_bytes() as u64);
            Some(v1::AmqpConnection {
                node_id,
                sent_bytes,
                channels: listing.channels(),
                ..listing.opened.clone()
            })
        });
        described.collect()
    }

    async fn own_figures(&self) -> v1::NodeFigures {
        let (report, process) = (self.broker.admin().node_report().await, os::process_usage().ok());
        let process = process.as_ref();
        v1::NodeFigures {
            uptime_ms: report.uptime.as_millis().try_into().unwrap_or(u64::MAX),
            memory_bytes: process.and_then(|process| process.anonymous_bytes).unwrap_or_default(),
            memory_bytes_max: self.memory_bytes_max,
            is_memory_short: report.faults.iter().any(|fault| fault.kind == "memory_short"),
            disk_free_bytes: report.disk_free_bytes,
            disk_reserve_bytes: limits::DISK_RESERVE_BYTES,
            is_disk_full: !report.takes_records(),
            files: process.map_or(0, |process| process.files),
            files_max: process.map_or(0, |process| process.files_max),
            connections: self.connections.all().len() as u64,
            processors: std::thread::available_parallelism().map_or(1, |cores| cores.get() as u32),
            process_id: std::process::id(),
        }
    }
}

fn coordinated(
    QueueState { length, counted, active }: &QueueState,
    oldest: Option<&TimestampMs>,
) -> v1::CoordinatedQueue {
    v1::CoordinatedQueue {
        floor: counted.as_ref().map(|counted| counted.start.0),
        end: counted.as_ref().map_or(0, |counted| counted.end.0),
        waiting: length.waiting,
        held: length.held,
        consumers: length.consumers,
        active_consumer: active.as_ref().map(|id| id.as_str().to_owned()).unwrap_or_default(),
        oldest_ms: oldest.filter(|_| length.waiting > 0).map(|oldest| oldest.0),
    }
}

/// Implements the `ActivityService`. Only nodes can call it.
struct Reports(Arc<Monitor>);

#[highwater_macros::grpc_service]
impl ActivityService for Reports {
    async fn report_activity(
        &self,
        request: Request<v1::ActivityRequest>,
    ) -> Result<Response<v1::ActivityReport>, Status> {
        Ok(Response::new(self.0.own_report(request.get_ref()).await))
    }

    async fn close_connection(
        &self,
        request: Request<v1::CloseConnectionRequest>,
    ) -> Result<Response<v1::CloseConnectionResponse>, Status> {
        self.0.close_own_connection(request.get_ref());
        Ok(Response::new(v1::CloseConnectionResponse {}))
    }
}
