//! Counts the consumers of streams. Each node knows its own, and asks the other nodes for theirs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_broker::{BrokerError, LeaderHint, QueueOnTopic};
use highwater_gateway::forward::Within;
use highwater_gateway::leader_calls::Effect;
use highwater_proto::internal::v1::CountStreamConsumersRequest;
use parking_lot::Mutex;

use crate::{QueueEngine, QueueTopic};

/// A node answers from its memory. One that hangs must not hold up declarations and metrics for long.
const TIMEOUT: Duration = Duration::from_millis(500);

/// The number of consumers on this node, for each stream that has some. Clones share the numbers.
#[derive(Clone, Default)]
pub(crate) struct ConsumerCounts(Arc<Mutex<BTreeMap<String, u32>>>);

/// Counts a consumer until this is dropped.
pub(super) struct CountedConsumer {
    counts: ConsumerCounts,
    key: String,
}

impl ConsumerCounts {
    pub(super) fn add(&self, stream: &QueueTopic) -> CountedConsumer {
        let key = key(stream);
        *self.0.lock().entry(key.clone()).or_default() += 1;
        CountedConsumer { counts: self.clone(), key }
    }

    pub(crate) fn answer(&self, request: &CountStreamConsumersRequest) -> Vec<u32> {
        let counts = self.0.lock();
        request.streams.iter().map(|key| counts.get(key).copied().unwrap_or_default()).collect()
    }
}

impl Drop for CountedConsumer {
    fn drop(&mut self) {
        let mut counts = self.counts.0.lock();
        match counts.get_mut(&self.key) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(counts.remove(&self.key)),
        }
    }
}

impl QueueEngine {
    /// Returns the number of consumers that a stream has on this node.
    pub fn own_stream_consumers(&self, stream: QueueOnTopic) -> u32 {
        self.0.stream_consumers.0.lock().get(&key(&stream.into())).copied().unwrap_or_default()
    }

    /// Returns the number of consumers of each stream, and whether all nodes that count as alive have answered.
    pub(super) async fn count_stream_consumers(&self, streams: &[QueueTopic]) -> (Vec<u32>, bool) {
        if streams.is_empty() {
            return (Vec::new(), true);
        }
        let request = CountStreamConsumersRequest { streams: streams.iter().map(key).collect() };
        let (mut totals, cluster) = (self.0.stream_consumers.answer(&request), self.0.broker.cluster());
        let Ok(described) = cluster.describe() else { return (totals, false) };
        let others = described.nodes.into_iter().filter_map(|(node, _)| cluster.reachable_node(node));
        let asked: Vec<_> = others.map(|node| self.ask_for_consumers(node, request.clone())).collect();
        let answers = join_all(asked).await;
        for answer in answers.iter().flatten() {
            totals.iter_mut().zip(answer).for_each(|(total, count)| *total = total.saturating_add(*count));
        }
        (totals, answers.iter().all(Result::is_ok))
    }

    async fn ask_for_consumers(
        &self,
        node: LeaderHint,
        request: CountStreamConsumersRequest,
    ) -> Result<Vec<u32>, BrokerError> {
        Ok(self.0.forwarding.call(&node, Effect::Read, request, Within::work(TIMEOUT)).await?.consumers)
    }
}

/// Several streams can read one topic, so its id is not enough.
fn key(topic: &QueueTopic) -> String {
    let (host, name) = topic.stream.as_ref().map_or(("", ""), |stream| (stream.host.as_str(), &*stream.name));
    format!("{}/{}/{host}/{name}", topic.id, host.len())
}
