//! Turns the counters of queues and exchanges into rates.
//!
//! A rate is the mean from the last reading but one until the moment of the question. It therefore covers one to two
//! intervals, and includes the newest message. The history cannot give that: not every node has one, and its last
//! sample can be minutes old.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::internal::v1::MessageCount;
use highwater_queues::{ExchangeCounts, QueueCounts, QueueKey};
use highwater_routing::HostName;
use tokio::time::{Instant, sleep};

use crate::Monitor;

/// RabbitMQ's rates cover five seconds too.
const INTERVAL: Duration = Duration::from_secs(5);
/// Above 2,500 queues, the interval grows, so that an idle node stays idle.
const INTERVAL_PER_QUEUE: Duration = Duration::from_millis(2);

/// The last two readings.
pub(crate) struct Baselines {
    pub(crate) older: Arc<Reading>,
    newer: Arc<Reading>,
}

/// The counters at one time, without those that were 0.
pub(crate) struct Reading {
    at: Instant,
    pub(crate) queues: HashMap<QueueKey, QueueCounts>,
    pub(crate) exchanges: HashMap<(HostName, Arc<str>), ExchangeCounts>,
}

impl Baselines {
    pub(crate) fn new() -> Self {
        let start = Arc::new(Reading { at: Instant::now(), queues: HashMap::new(), exchanges: HashMap::new() });
        Self { older: Arc::clone(&start), newer: start }
    }
}

impl Reading {
    /// Returns counters with their rates since this reading, in which they had the values `earlier`.
    pub(crate) fn compare<const N: usize>(
        &self,
        earlier: Option<&[u64; N]>,
        now: [u64; N],
    ) -> [Option<MessageCount>; N] {
        let seconds = self.at.elapsed().max(INTERVAL).as_secs_f64();
        std::array::from_fn(|index| {
            let (total, earlier) = (now[index], earlier.map_or(0, |earlier| earlier[index]));
            (total > 0).then(|| MessageCount { total, per_second: increase(earlier, total) as f64 / seconds })
        })
    }
}

/// What was created again counts from 0.
pub(crate) fn increase(earlier: u64, now: u64) -> u64 {
    now.checked_sub(earlier).unwrap_or(now)
}

pub(crate) async fn run(monitor: Arc<Monitor>) {
    let engine = &monitor.engine;
    loop {
        let count = monitor.broker.queues().hosts().queues().count();
        sleep(INTERVAL.max(INTERVAL_PER_QUEUE * u32::try_from(count).unwrap_or(u32::MAX))).await;
        engine.forget_deleted_counters();
        let queues = engine.counted_queues().into_iter().map(|(queue, counts)| (QueueKey::of(&queue), counts));
        let reading =
            Reading { at: Instant::now(), queues: queues.collect(), exchanges: engine.counted_exchanges() };
        let mut baselines = monitor.baselines.lock();
        baselines.older = std::mem::replace(&mut baselines.newer, Arc::new(reading));
    }
}
