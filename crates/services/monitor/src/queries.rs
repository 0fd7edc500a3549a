//! The calls of the `MonitorService`. Each merges the parts of all nodes, and returns only what its client may see.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use highwater_gateway::admin::{AdminCall, AnyUser, Call, Reply};
use highwater_gateway::forward::Origin;
use highwater_gateway::{BrokerError, Session, to};
use highwater_proto::v1::{self, ErrorDetail, Metric};
use highwater_routing::HostName;
use highwater_types::ErrorCode;
use tokio::time::Instant;

use crate::history::{Period, TICK_MS, combine, queue_name};
use crate::sampler::QUEUE_TRAFFIC;
use crate::{Monitor, Samples};

/// Series, lags or connections in one response. Keeps it at about a megabyte.
const LISTED_MAX: usize = 1000;

/// Returns the requested series.
impl AdminCall<Monitor> for v1::GetMetricHistoryRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right, Monitor>) -> Reply<Self> {
        let monitor = call.service;
        let count = self.metrics.len() * self.names.len();
        if count > LISTED_MAX {
            let message = format!("the request selects {count} series: ask for at most {LISTED_MAX} at a time");
            return Err(BrokerError::invalid_request(message));
        }
        let mut sum = monitor.own_history(call.session, &self);
        let parts = monitor.ask_others(call.session.origin(), &self, &mut sum.errors);
        for part in parts.await {
            add_series(&mut sum.series, &part.series);
            sum.errors.extend(part.errors);
        }
        Ok(sum)
    }
}

/// Returns the lags of the last sample.
impl AdminCall<Monitor> for v1::ListLagsRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right, Monitor>) -> Reply<Self> {
        let monitor = call.service;
        let topics: HashSet<_> = self.topics.iter().collect();
        let mut lags = Vec::new();
        let is_selected = |lag: &&v1::TopicLag| topics.is_empty() || topics.contains(&lag.topic);
        let mut errors =
            monitor.read_samples(|samples| lags.extend(samples.lags.iter().filter(is_selected).cloned()));
        let parts = monitor.ask_others(call.session.origin(), &self, &mut errors);
        for part in parts.await {
            lags.extend(part.lags);
            errors.extend(part.errors);
        }
        let rights = call.session.rights();
        lags.retain(|lag| rights.lists_group(&lag.group) && rights.lists_topic(&lag.topic));
        // A group that has moved is also in the last sample of its old coordinator.
        let mut seen = HashSet::new();
        lags.retain(|lag| seen.insert((lag.group.clone(), lag.topic.clone())));
        let total = lags.len().try_into().unwrap_or(u32::MAX);
        // Another node needs all of them, because its client may not see the highest.
        if call.session.origin() != Origin::Node {
            lags.sort_unstable_by(|a, b| (b.lag, &a.group, &a.topic).cmp(&(a.lag, &b.group, &b.topic)));
            lags.truncate(LISTED_MAX);
        }
        Ok(v1::ListLagsResponse { lags, total, errors })
    }
}

/// Returns the connections of clients.
impl AdminCall<Monitor> for v1::ListConnectionsRequest {
    type Right = to::DescribeCluster;

    async fn run(self, call: &Call<'_, Self::Right, Monitor>) -> Reply<Self> {
        let monitor = call.service;
        let mut connections = monitor.own_connections(&self.contains);
        let mut total = connections.len() as u32;
        let mut errors = Vec::new();
        let parts = monitor.ask_others(call.session.origin(), &self, &mut errors);
        for part in parts.await {
            connections.extend(part.connections);
            total = total.saturating_add(part.total);
        }
        connections.sort_unstable_by_key(|open| Reverse(open.age_ms));
        connections.truncate(LISTED_MAX);
        Ok(v1::ListConnectionsResponse { connections, total, errors })
    }
}

impl Monitor {
    fn own_history(
        &self,
        session: &Session,
        request: &v1::GetMetricHistoryRequest,
    ) -> v1::GetMetricHistoryResponse {
        let rights = session.rights();
        let (host, hosts) = (HostName::from(request.virtual_host.as_str()), self.broker.queues().hosts());
        let queues = hosts.get(&host).map(|host| self.engine.session(session.clone()).in_known_host(host));
        let is_visible = |(metric, name): &(Metric, &String)| match metric {
            _ if name.is_empty() => rights.may(to::DescribeCluster, ""),
            Metric::Lag => rights.lists_group(name),
            _ if is_of_queue(*metric) => queues.as_ref().is_some_and(|queues| queues.lists_queue(name)),
            _ => rights.lists_topic(name),
        };
        let selected =
            request.metrics().flat_map(|metric| request.names.iter().map(move |name| (metric, name)));
        let empty = |(metric, name): (Metric, &String)| v1::MetricSeries {
            metric: metric.into(),
            name: name.clone(),
            values: Vec::new(),
        };
        let mut series: Vec<_> = selected.filter(is_visible).map(empty).collect();
        let period = if request.whole_day { Period::Day } else { Period::Recent };
        let now = self.tick();
        let errors = self.read_samples(|samples| {
            for series in &mut series {
                let has_host = is_of_queue(series.metric()) && !series.name.is_empty();
                let name = if has_host { queue_name(&host, &series.name) } else { series.name.clone() };
                series.values = samples.history.read(&(series.metric(), name), period, now);
            }
        });
        let ticks = period.ticks_per_step();
        let step_ms = ticks as u32 * TICK_MS;
        let end_ms = (now / ticks) as i64 * i64::from(step_ms);
        v1::GetMetricHistoryResponse { series, end_ms, step_ms, errors }
    }

    /// Returns the connections to this node that have `wanted` in one of their texts.
    fn own_connections(&self, wanted: &str) -> Vec<v1::OpenConnection> {
        let own = self.connections.all().into_iter().map(|open| v1::OpenConnection {
            node_id: self.node().0,
            protocol: open.protocol.to_owned(),
            address: open.info.peer.map(|peer| peer.to_string()).unwrap_or_default(),
            user: open.info.user().unwrap_or_default(),
            client: open.info.client_name().to_owned(),
            virtual_host: open.info.amqp().map(|amqp| amqp.opened.virtual_host.clone()).unwrap_or_default(),
            is_encrypted: open.info.owner.is_encrypted(),
            age_ms: open.opened_at.elapsed().as_millis().try_into().unwrap_or(u64::MAX),
        });
        let is_wanted = |open: &v1::OpenConnection| {
            [&open.protocol, &open.address, &open.user, &open.client, &open.virtual_host]
                .iter()
                .any(|text| text.contains(wanted))
        };
        own.filter(is_wanted).collect()
    }

    /// Passes this node's samples to `read`, if it takes any. Returns an error for each part that they lack.
    fn read_samples(&self, read: impl FnOnce(&Samples)) -> Vec<ErrorDetail> {
        let Some(samples) = &mut *self.samples.lock() else {
            let node = self.node();
            let message =
                format!("the part of node {node} is missing, because it lacks the setting http.api = true");
            return vec![ErrorDetail::new(ErrorCode::InvalidRequest, message)];
        };
        samples.read_at = Some(Instant::now());
        read(samples);
        let message = "lags leave out partitions whose leader does not answer";
        Vec::from_iter(samples.misses_lags.then(|| ErrorDetail::new(ErrorCode::LeaderNotAvailable, message)))
    }
}

fn is_of_queue(metric: Metric) -> bool {
    matches!(metric, Metric::WaitingMessages | Metric::HeldMessages | Metric::OldestMessageMs)
        || QUEUE_TRAFFIC.contains(&metric)
}

/// Adds the series of another node to those with the same metric and name.
fn add_series(sums: &mut [v1::MetricSeries], part: &[v1::MetricSeries]) {
    let by_id: HashMap<_, _> =
        part.iter().map(|series| ((series.metric, series.name.as_str()), &series.values[..])).collect();
    for sum in sums {
        if let Some(values) = by_id.get(&(sum.metric, sum.name.as_str())) {
            add_values(sum.metric(), &mut sum.values, values);
        }
    }
}

/// Both series end now, whatever their nodes' clocks say. Drops the steps that only one of them has: a node that has
/// restarted has forgotten its share, and 0 in its place would show a drop that never happened.
fn add_values(metric: Metric, sum: &mut Vec<f32>, part: &[f32]) {
    sum.drain(..sum.len().saturating_sub(part.len()));
    for (sum, part) in sum.iter_mut().rev().zip(part.iter().rev()) {
        *sum = combine(metric, *sum, *part);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_begins_where_every_node_has_its_share() {
        let (long, short) = (vec![5.0, 5.0, 5.0], vec![1.0]);
        for (mut sum, part) in [(long.clone(), short.clone()), (short, long)] {
            add_values(Metric::ProducedRecords, &mut sum, &part);
            assert_eq!(sum, [6.0]);
        }
    }
}
