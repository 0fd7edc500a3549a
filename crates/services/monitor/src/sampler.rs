//! Reads a node's counters, and decides how often. A sample takes time for each topic, group and queue, so the pause
//! grows with their number. Sampling then takes about the same small share of a core on a node of any size.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_gateway::Session;
use highwater_proto::v1::{self, Metric};
use highwater_queues::{QueueCounts, QueueKey};
use highwater_types::histogram::Distribution;
use tokio::time::{Instant, sleep};

use crate::Monitor;
use crate::history::{Sample, TICK_MS, combine, queue_name};
use crate::rates::increase;

/// For each topic, queue, group, and partition of a group. Up to 500 of them are sampled at every tick.
const PAUSE_PER_ITEM: Duration = Duration::from_millis(10);
/// The same, while somebody reads the samples.
const PAUSE_PER_ITEM_IF_READ: Duration = Duration::from_micros(500);
/// The console asks every five seconds.
const COUNTS_AS_READ_FOR: Duration = Duration::from_secs(30);
/// Each step of the day gets a sample.
const PAUSE_MAX: Duration = Duration::from_secs(5 * 60);
const TRAFFIC: [Metric; 4] =
    [Metric::ProducedRecords, Metric::ConsumedRecords, Metric::ProducedBytes, Metric::ConsumedBytes];
/// In the order of [`QueueCounts`].
pub(crate) const QUEUE_TRAFFIC: [Metric; 4] = [
    Metric::PublishedMessages,
    Metric::DeliveredMessages,
    Metric::AcknowledgedMessages,
    Metric::RedeliveredMessages,
];

/// The counters at the last sample.
struct Counters {
    read_at: Instant,
    /// By topic, in the order of `TRAFFIC`.
    traffic: HashMap<String, [u64; 4]>,
    queues: HashMap<QueueKey, QueueCounts>,
    produce_us: Distribution,
}

/// A sample that is being taken.
#[derive(Default)]
struct Draft {
    sample: Sample,
    items: usize,
    misses_lags: bool,
}

pub(crate) async fn run(monitor: Arc<Monitor>, session: Session) {
    let mut counters = Counters::new(Distribution::default());
    let mut items = 0;
    loop {
        sleep(monitor.until_middle_of_next_tick()).await;
        if counters.read_at.elapsed() < monitor.pause_for(items) {
            continue;
        }
        let tick = monitor.tick();
        let mut draft = Draft::default();
        counters.advance(&monitor, &mut draft);
        draft.add(Metric::DiskUsedPercent, "", monitor.broker.admin().disk_used_percent().await as f32);
        draft.add_queues(&monitor).await;
        let lags = draft.add_groups(&session).await;
        items = draft.items.try_into().unwrap_or(u32::MAX);
        if let Some(samples) = &mut *monitor.samples.lock() {
            samples.history.record(tick, &draft.sample);
            samples.lags = lags;
            samples.misses_lags = draft.misses_lags;
        }
    }
}

impl Monitor {
    pub(crate) fn tick(&self) -> usize {
        (self.broker.clock().now().0 / i64::from(TICK_MS)).try_into().unwrap_or_default()
    }

    /// In the middle of a tick, a timer that is a little early or late hits the same one.
    fn until_middle_of_next_tick(&self) -> Duration {
        let now_ms = self.broker.clock().now().0.unsigned_abs();
        let tick_ms = u64::from(TICK_MS);
        Duration::from_millis(tick_ms - now_ms % tick_ms + tick_ms / 2)
    }

    /// Returns the shortest time between two samples of this many items.
    fn pause_for(&self, items: u32) -> Duration {
        let read_at = self.samples.lock().as_ref().and_then(|samples| samples.read_at);
        let is_read = read_at.is_some_and(|at| at.elapsed() < COUNTS_AS_READ_FOR);
        let per_item = if is_read { PAUSE_PER_ITEM_IF_READ } else { PAUSE_PER_ITEM };
        (per_item * items).min(PAUSE_MAX)
    }
}

impl Counters {
    fn new(produce_us: Distribution) -> Self {
        Self { read_at: Instant::now(), traffic: HashMap::new(), queues: HashMap::new(), produce_us }
    }

    /// Adds what has happened since the last sample.
    fn advance(&mut self, monitor: &Monitor, draft: &mut Draft) {
        let produce_us = monitor.broker.request_metrics().produce_us;
        let before = std::mem::replace(self, Self::new(produce_us));
        let seconds = (self.read_at - before.read_at).as_secs_f32();
        for topic in monitor.broker.admin().topic_metrics() {
            let traffic = topic.traffic;
            let counts = [traffic.records_in, traffic.records_out, traffic.bytes_in, traffic.bytes_out];
            let earlier = before.traffic.get(&topic.topic).copied().unwrap_or_default();
            for ((metric, count), earlier) in TRAFFIC.into_iter().zip(counts).zip(earlier) {
                draft.add(metric, &topic.topic, increase(earlier, count) as f32 / seconds);
            }
            draft.add(Metric::StoredBytes, "", topic.log_bytes as f32);
            self.traffic.insert(topic.topic, counts);
        }
        for (queue, counts) in monitor.engine.counted_queues() {
            // A series outlasts its queue by a day, and most names of exclusive queues are used only once.
            let is_shared = queue.properties.exclusive_to.is_none();
            let name = if is_shared { queue_name(&queue.host, &queue.name) } else { String::new() };
            let key = QueueKey::of(&queue);
            let earlier = before.queues.get(&key).copied().unwrap_or_default();
            for ((metric, count), earlier) in QUEUE_TRAFFIC.into_iter().zip(counts).zip(earlier) {
                draft.add(metric, &name, increase(earlier, count) as f32 / seconds);
            }
            self.queues.insert(key, counts);
        }
        draft.items += self.traffic.len();
        for (metric, share) in [(Metric::ProduceP50Ms, 0.5), (Metric::ProduceP99Ms, 0.99)] {
            draft.add(metric, "", quantile_between(&before.produce_us, &self.produce_us, share) / 1000.0);
        }
    }
}

impl Draft {
    /// Adds a value to its series, and to that of the cluster.
    fn add(&mut self, metric: Metric, name: &str, value: f32) {
        if value > 0.0 {
            let sum = self.sample.entry((metric, name.to_owned())).or_default();
            *sum = combine(metric, *sum, value);
            if !name.is_empty() {
                self.add(metric, "", value);
            }
        }
    }

    async fn add_queues(&mut self, monitor: &Monitor) {
        let oldest = monitor.engine.oldest_messages().all();
        let now = monitor.broker.clock().now();
        // What a stream keeps is no backlog, so the cluster's series leaves it out.
        for (stream, length) in monitor.engine.stream_lengths().await {
            let id = (Metric::WaitingMessages, queue_name(&stream.host, &stream.name));
            self.sample.extend((length.waiting > 0).then_some((id, length.waiting as f32)));
        }
        for queue in monitor.broker.groups().queue_metrics().await {
            self.items += 1;
            let name = queue_name(&queue.host, &queue.queue);
            self.add(Metric::WaitingMessages, &name, queue.length.waiting as f32);
            self.add(Metric::HeldMessages, &name, queue.length.held as f32);
            if let Some(oldest) = oldest.get(&queue.topic).filter(|_| queue.length.waiting > 0) {
                self.add(Metric::OldestMessageMs, &name, now.0.saturating_sub(oldest.0) as f32);
            }
        }
    }

    async fn add_groups(&mut self, session: &Session) -> Vec<v1::TopicLag> {
        let groups = session.group_metrics().await;
        self.items += groups.members.len() + groups.partition_count();
        self.misses_lags = groups.misses_lags;
        let lags = groups.lags.into_iter().map(|of| v1::TopicLag {
            lag: of.total(),
            group: of.group,
            topic: of.topic,
        });
        let lags: Vec<_> = lags.collect();
        for lag in &lags {
            self.add(Metric::Lag, &lag.group, lag.lag as f32);
        }
        lags
    }
}

/// Estimates a quantile of the values between two snapshots, by interpolation as in Prometheus. 0 if there are none.
fn quantile_between(earlier: &Distribution, later: &Distribution, share: f32) -> f32 {
    let mut rank = (later.count() - earlier.count()) as f32 * share;
    let mut lower = 0.0;
    for (number, (upper, total)) in later.buckets.iter().enumerate() {
        let count = (total - earlier.buckets.get(number).map_or(0, |(_, total)| *total)) as f32;
        if rank <= count {
            return lower + (*upper as f32 - lower) * rank / count.max(1.0);
        }
        rank -= count;
        lower = *upper as f32;
    }
    lower
}

#[cfg(test)]
mod tests {
    use highwater_types::histogram::Histogram;

    use super::*;

    #[test]
    fn a_quantile_forgets_the_values_before_the_last_sample() {
        let histogram = Histogram::new(100);
        (0..1000).for_each(|_| histogram.record(1));
        let earlier = histogram.distribution();
        assert_eq!(quantile_between(&earlier, &earlier, 0.99), 0.0);
        (401..=800).for_each(|value| histogram.record(value));
        assert_eq!(quantile_between(&earlier, &histogram.distribution(), 0.5), 600.0);
    }
}
