//! The lengths and rates of many queues, from one report of each node. The caller checks rights.
//!
//! The leader of a queue knows where its log ends, and the coordinator knows what is finished. If their reports do not
//! settle the length, both are asked about that queue alone. A length is never guessed.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, stream};
use highwater_gateway::BrokerError;
use highwater_gateway::leader_calls::RETRY_INTERVAL;
use highwater_proto::internal::v1;
use highwater_routing::Queue;
use highwater_types::{ErrorCode, NodeId, TimestampMs};
use tokio::time::{Instant, sleep, timeout_at};

use crate::activity::Reports;
use crate::{Flow, Monitor, QueueLength};

/// Leaves time to ask about single queues if a node hangs.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// Flower waits two seconds for its list.
const LIST_TIMEOUT: Duration = Duration::from_millis(1500);
/// KEDA waits three seconds for its queue. This outlasts most elections.
const QUEUE_TIMEOUT: Duration = Duration::from_millis(2500);
/// These calls share their connections with those of clients.
const ASKED_AT_ONCE_MAX: usize = 128;

/// The state of a queue in the whole cluster.
pub struct QueueActivity {
    /// An error if the leader or the coordinator does not answer. All messages of a stream count as waiting.
    pub length: Result<QueueLength, BrokerError>,
    /// Timestamp of the oldest waiting message, if the queue's upkeep has seen it.
    pub oldest: Option<TimestampMs>,
    /// The node that leads the log.
    pub leader: Option<NodeId>,
    /// The nodes with a replica of the log.
    pub replicas: Vec<NodeId>,
    /// Those of them that are up.
    pub online: Vec<NodeId>,
    /// Messages that were stored.
    pub published: Flow,
    /// Deliveries, with or without an acknowledgement.
    pub delivered: Flow,
    /// Acknowledgements, without rejections.
    pub acknowledged: Flow,
    /// Deliveries of messages that a consumer may have received before.
    pub redelivered: Flow,
    /// Id of the single active consumer, or empty. `None` without an answer of the coordinator.
    pub(crate) active_consumer: Option<String>,
}

impl Monitor {
    /// Returns the activity of queues, in their order. Takes at most 1.5 s, or 2.5 s for a single queue.
    pub fn queues<'a>(&'a self, queues: &'a [Arc<Queue>]) -> BoxFuture<'a, Vec<QueueActivity>> {
        let names = queues.iter().map(|queue| v1::HostedName {
            virtual_host: queue.host.to_string(),
            name: queue.name.to_string(),
            topic_id: queue.topic.0.as_bytes().to_vec().into(),
        });
        let request = v1::ActivityRequest { queues: names.collect(), ..Default::default() };
        Box::pin(async move {
            let deadline = match queues {
                [] => return Vec::new(),
                [_] => Instant::now() + QUEUE_TIMEOUT,
                _ => Instant::now() + LIST_TIMEOUT,
            };
            loop {
                let reports = self.reports(&request, REPORT_TIMEOUT).await;
                let mut all: Vec<_> = queues
                    .iter()
                    .enumerate()
                    .map(|(index, queue)| self.merge(queue, &reports, index))
                    .collect();
                // After a timeout, the remaining lengths stay unknown.
                let _ = timeout_at(deadline, self.ask_for_lengths(&request.queues, &mut all)).await;
                let may_improve = matches!(&all[..], [only] if only.length.as_ref().is_err_and(|error| error.code.is_retriable()));
                if !may_improve || Instant::now() + RETRY_INTERVAL + REPORT_TIMEOUT > deadline {
                    return all;
                }
                sleep(RETRY_INTERVAL).await;
            }
        })
    }

    fn merge(&self, queue: &Queue, reports: &Reports, index: usize) -> QueueActivity {
        let parts = reports
            .by_node
            .iter()
            .filter_map(|(node, report)| Some((*node, report.as_ref()?.queues.get(index)?)));
        // During a change, two nodes can claim a role. The newer one knows more of the log.
        let led =
            parts.clone().filter_map(|(node, part)| Some((node, part.log?))).max_by_key(|(_, log)| log.end);
        let coordinated =
            parts.clone().filter_map(|(_, part)| part.coordinated.as_ref()).max_by_key(|state| state.end);
        let length = led.and_then(|(_, log)| match queue.is_stream() {
            true => {
                let consumers = parts.map(|(_, part)| u64::from(part.stream_consumers)).sum();
                Some(QueueLength { waiting: log.end.max(log.start).abs_diff(log.start), held: 0, consumers })
            }
            false => length(log, coordinated?),
        });
        let (replicas, is_complete) =
            (self.broker.partitions().replica_nodes(queue.partition()), reports.is_complete());
        QueueActivity {
            length: length.ok_or_else(|| {
                let message = "the queue's leader or coordinator did not answer in time; try again";
                BrokerError::new(ErrorCode::LeaderNotAvailable, message)
            }),
            oldest: coordinated.and_then(|state| state.oldest_ms).map(TimestampMs),
            leader: led.map(|(node, _)| node),
            online: replicas.iter().copied().filter(|node| self.broker.cluster().is_reachable(*node)).collect(),
            replicas,
            // Only the leader stores messages.
            published: reports.sum(is_complete || led.is_some(), &|report| report.queues.get(index)?.published),
            delivered: reports.sum(is_complete, &|report| report.queues.get(index)?.delivered),
            acknowledged: reports.sum(is_complete, &|report| report.queues.get(index)?.acknowledged),
            redelivered: reports.sum(is_complete, &|report| report.queues.get(index)?.redelivered),
            active_consumer: coordinated.map(|state| state.active_consumer.clone()),
        }
    }

    /// Asks for each length that is still unknown.
    async fn ask_for_lengths(&self, names: &[v1::HostedName], all: &mut [QueueActivity]) {
        let mut asked: Vec<BoxFuture<'_, ()>> = Vec::new();
        for (name, activity) in names.iter().zip(all).filter(|(_, activity)| activity.length.is_err()) {
            asked.push(Box::pin(async move {
                activity.length = match self.find_queue(name) {
                    Some(found) => self.engine.ask_for_length(found).await,
                    None => Err(BrokerError::new(ErrorCode::UnknownQueue, "the queue has just been deleted")),
                };
            }));
        }
        let done: BoxFuture<'_, ()> =
            Box::pin(stream::iter(asked).buffer_unordered(ASKED_AT_ONCE_MAX).collect());
        done.await;
    }
}

/// Returns `None` if the coordinator first has to look at the log: it may have gaps, or have lost its start or its end.
fn length(log: v1::LedLog, state: &v1::CoordinatedQueue) -> Option<QueueLength> {
    let (floor, counted_end) = state.floor.map_or((log.start, log.start), |floor| (floor, state.end));
    let waiting = state.waiting.saturating_add(log.end.abs_diff(counted_end));
    let is_exact = log.start <= floor && counted_end <= log.end && (log.gapless || waiting == 0);
    is_exact.then_some(QueueLength { waiting, held: state.held, consumers: state.consumers })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_that_the_coordinator_has_not_seen_count_unless_the_log_has_changed_otherwise() {
        let waiting = |start, end, gapless, state| {
            length(v1::LedLog { start, end, gapless }, state).map(|found| found.waiting)
        };
        let unread = v1::CoordinatedQueue::default();
        let read = v1::CoordinatedQueue { floor: Some(10), end: 20, waiting: 4, held: 2, ..Default::default() };
        assert_eq!(waiting(3, 8, true, &unread), Some(5));
        assert_eq!(waiting(0, 25, true, &read), Some(9));
        assert_eq!(waiting(0, 25, false, &read), None, "markers of transactions are no messages");
        assert_eq!(waiting(15, 25, true, &read), None, "retention has deleted messages");
        assert_eq!(waiting(0, 18, true, &read), None, "a new leader has lost the end");
    }
}
