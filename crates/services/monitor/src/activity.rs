//! Adds up the reports of all nodes on exchanges, AMQP connections and the nodes themselves. The caller checks rights.
//!
//! A node that counts as down is left out, because it has no clients, or is sending them away. If any other node does
//! not answer, sums are unknown.

use std::collections::HashMap;
use std::ops::Add;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use highwater_gateway::forward::Within;
use highwater_gateway::leader_calls::Effect;
use highwater_gateway::{BrokerError, StopCheck};
use highwater_proto::internal::v1;
use highwater_routing::HostName;
use highwater_types::{ErrorCode, NodeId};
use tokio::time::timeout;

use crate::Monitor;
use crate::other_nodes::TIMEOUT;

/// Messages that pass a point.
#[derive(Debug, Clone, Copy)]
pub struct Flow {
    /// What the nodes that answer have counted since they started.
    pub total: u64,
    /// The mean of the last seconds. `None` if a node that may have a share does not answer.
    pub per_second: Option<f64>,
}

/// What clients publish to an exchange.
pub struct ExchangeActivity {
    /// The messages.
    pub received: Flow,
    /// Their copies for queues.
    pub routed: Flow,
}

/// The answers to one request.
pub(crate) struct Reports {
    /// Of every node, in the order of their ids.
    pub(crate) by_node: Vec<(NodeId, Option<v1::ActivityReport>)>,
    /// A node without an answer that may have clients.
    silent: Option<NodeId>,
}

impl Flow {
    /// No message has passed.
    pub const ZERO: Self = Self { total: 0, per_second: Some(0.0) };
}

impl Add for Flow {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        let per_second = self.per_second.zip(other.per_second).map(|(a, b)| a + b);
        Self { total: self.total.saturating_add(other.total), per_second }
    }
}

impl Reports {
    pub(crate) fn is_complete(&self) -> bool {
        self.silent.is_none()
    }

    /// Adds up one counter of each report. `is_complete` states whether the other nodes have no share.
    pub(crate) fn sum(
        &self,
        is_complete: bool,
        count: &dyn Fn(&v1::ActivityReport) -> Option<v1::MessageCount>,
    ) -> Flow {
        let counts = self.by_node.iter().filter_map(|(_, report)| count(report.as_ref()?));
        let flows = counts.map(|count| Flow { total: count.total, per_second: Some(count.per_second) });
        flows.fold(Flow { total: 0, per_second: is_complete.then_some(0.0) }, Flow::add)
    }
}

impl Monitor {
    /// Returns the activity of exchanges, in their order.
    pub fn exchanges<'a>(
        &'a self,
        exchanges: &'a [(HostName, Arc<str>)],
    ) -> BoxFuture<'a, Vec<ExchangeActivity>> {
        let names = exchanges.iter().map(|(host, name)| v1::HostedName {
            virtual_host: host.to_string(),
            name: name.to_string(),
            ..Default::default()
        });
        let request = v1::ActivityRequest { exchanges: names.collect(), ..Default::default() };
        Box::pin(async move {
            let reports = self.reports(&request, TIMEOUT).await;
            let activity = |index: usize| ExchangeActivity {
                received: reports.sum(reports.is_complete(), &|report| report.exchanges.get(index)?.received),
                routed: reports.sum(reports.is_complete(), &|report| report.exchanges.get(index)?.routed),
            };
            (0..exchanges.len()).map(activity).collect()
        })
    }

    /// Returns the open AMQP connections of the cluster, with their channels and consumers.
    ///
    /// # Errors
    /// Returns `UNAVAILABLE` instead of an incomplete list.
    pub fn amqp_connections(&self) -> BoxFuture<'_, Result<Vec<v1::AmqpConnection>, BrokerError>> {
        Box::pin(async move {
            let request = v1::ActivityRequest { connections: true, ..Default::default() };
            let Reports { by_node, silent } = self.reports(&request, TIMEOUT).await;
            if let Some(node) = silent {
                return Err(no_answer(node));
            }
            let mut connections: Vec<_> = by_node
                .into_iter()
                .filter_map(|(_, report)| report)
                .flat_map(|report| report.connections)
                .collect();
            self.mark_active_consumers(&mut connections).await;
            Ok(connections)
        })
    }

    /// Closes a connection with `CONNECTION_FORCED`, if it is still open.
    ///
    /// # Errors
    /// Returns `UNAVAILABLE` if its node does not answer.
    pub fn close_connection<'a>(
        &'a self,
        connection: &'a v1::AmqpConnection,
        reason: &'a str,
    ) -> BoxFuture<'a, Result<(), BrokerError>> {
        Box::pin(async move {
            let node = NodeId(connection.node_id);
            let request =
                v1::CloseConnectionRequest { name: connection.name.clone(), reason: reason.to_owned() };
            if node == self.node() {
                self.close_own_connection(&request);
                return Ok(());
            }
            let other = self.broker.cluster().reachable_node(node).ok_or_else(|| no_answer(node))?;
            let closed = self.forwarding.call(&other, Effect::Once, request, Within::work(TIMEOUT)).await;
            closed.map(drop).map_err(|_| no_answer(node))
        })
    }

    /// Returns all nodes in the order of their ids, each with its figures if it answers.
    pub fn nodes(&self) -> BoxFuture<'_, Vec<(NodeId, Option<v1::NodeFigures>)>> {
        Box::pin(async move {
            let reports =
                self.reports(&v1::ActivityRequest { figures: true, ..Default::default() }, TIMEOUT).await;
            reports
                .by_node
                .into_iter()
                .map(|(node, report)| (node, report.and_then(|report| report.figures)))
                .collect()
        })
    }

    /// Returns what would lose its majority if this node stopped.
    pub fn stop_check(&self) -> BoxFuture<'_, Result<StopCheck, BrokerError>> {
        Box::pin(async move { Ok(self.broker.admin().describe_node(self.node()).await?.stop_check) })
    }

    /// Only the coordinator of a queue knows its single active consumer.
    async fn mark_active_consumers(&self, connections: &mut [v1::AmqpConnection]) {
        let mut by_queue: HashMap<(HostName, String), Vec<&mut v1::AmqpConsumer>> = HashMap::new();
        for v1::AmqpConnection { virtual_host, channels, .. } in connections {
            let consumers = channels.iter_mut().flat_map(|channel| &mut channel.consumers);
            for consumer in consumers.filter(|consumer| consumer.is_single) {
                by_queue
                    .entry((virtual_host.as_str().into(), consumer.queue.clone()))
                    .or_default()
                    .push(consumer);
            }
        }
        let (mut queues, mut candidates) = (Vec::new(), Vec::new());
        for ((host, name), consumers) in by_queue {
            if let Some(found) = self.broker.queues().in_host(&host).known_queue(&name) {
                queues.push(found.queue);
                candidates.push(consumers);
            }
        }
        for (activity, consumers) in self.queues(&queues).await.into_iter().zip(candidates) {
            for consumer in consumers {
                consumer.is_active = activity.active_consumer.as_ref().map(|id| *id == consumer.consumer_id);
            }
        }
    }

    pub(crate) async fn reports(&self, request: &v1::ActivityRequest, within: Duration) -> Reports {
        let cluster = self.broker.cluster();
        let nodes = cluster.describe().map(|described| described.nodes).unwrap_or_default();
        let mut asked = Vec::new();
        for (node, _) in nodes {
            asked.push(
                async move { (node, timeout(within, self.report_of(node, request)).await.ok().flatten()) },
            );
        }
        let by_node = join_all(asked).await;
        let missing: Vec<_> =
            by_node.iter().filter(|(_, report)| report.is_none()).map(|(node, _)| *node).collect();
        // Without a majority, it may be this node that is cut off.
        let is_minority = 2 * missing.len() >= by_node.len();
        let silent = missing.into_iter().find(|node| is_minority || cluster.is_reachable(*node));
        Reports { by_node, silent }
    }

    async fn report_of(&self, node: NodeId, request: &v1::ActivityRequest) -> Option<v1::ActivityReport> {
        if node == self.node() {
            return Some(self.own_report(request).await);
        }
        self.ask(node, request.clone()).await.ok()
    }
}

fn no_answer(node: NodeId) -> BrokerError {
    let message = format!("node {node} does not answer; try again, or see `highwater cluster status`");
    BrokerError::new(ErrorCode::Unavailable, message)
}
