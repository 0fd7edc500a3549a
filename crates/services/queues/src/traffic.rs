//! Counts the messages that pass through queues and exchanges on this node, with any protocol.
//!
//! Consumers and publishers keep their counters at hand, so a message costs an atomic addition and no lock.
//! [`QueueEngine::forget_deleted_counters`] frees the counters.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use highwater_routing::{HostId, HostName, Queue};
use highwater_types::{Offset, TopicId};
use parking_lot::Mutex;

use crate::QueueEngine;

/// Most publishers use a few exchanges. One with more of them has to look their counters up again.
const RECENT_EXCHANGES_MAX: usize = 8;

/// The messages of a queue that were published, delivered, acknowledged and redelivered, in this order.
pub type QueueCounts = [u64; 4];
/// The messages that an exchange has received from clients, and their copies for queues.
pub type ExchangeCounts = [u64; 2];

/// Tells a queue from an earlier one with its name, and from other streams on its topic.
#[derive(PartialEq, Eq, Hash)]
pub struct QueueKey(HostName, Arc<str>, TopicId);

impl QueueKey {
    /// Stays the same when the queue's settings change.
    pub fn of(queue: &Queue) -> Self {
        Self(queue.host.clone(), Arc::clone(&queue.name), queue.topic)
    }
}

type ExchangeKey = (HostId, Arc<str>);

/// All counters of a node.
#[derive(Default)]
pub(crate) struct Traffic {
    queues: Mutex<HashMap<QueueKey, Arc<QueueCounters>>>,
    exchanges: Mutex<HashMap<ExchangeKey, Arc<ExchangeCounters>>>,
}

/// The topic of a queue counts what is published.
#[derive(Debug, Default)]
pub(crate) struct QueueCounters {
    delivered: AtomicU64,
    acknowledged: AtomicU64,
    redelivered: AtomicU64,
    growth: Mutex<Growth>,
}

/// How much the partition of a read-only stream has grown while this node led it. Its topic counts other partitions too.
#[derive(Debug, Default)]
struct Growth {
    messages: u64,
    last_end: Option<Offset>,
}

#[derive(Default)]
struct ExchangeCounters {
    received: AtomicU64,
    routed: AtomicU64,
}

/// The counters of the exchanges that one publisher has used last.
#[derive(Default)]
pub(crate) struct RecentExchanges(Vec<(ExchangeKey, Arc<ExchangeCounters>)>);

impl QueueCounters {
    /// `repeated` says how many of the `messages` are redeliveries.
    pub(crate) fn count_delivered(&self, messages: usize, repeated: usize) {
        self.delivered.fetch_add(messages as u64, Relaxed);
        if repeated > 0 {
            self.redelivered.fetch_add(repeated as u64, Relaxed);
        }
    }

    pub(crate) fn count_acknowledged(&self, messages: usize) {
        self.acknowledged.fetch_add(messages as u64, Relaxed);
    }
}

impl RecentExchanges {
    /// Counts a message, unless its exchange does not exist.
    pub(crate) fn count(&mut self, engine: &QueueEngine, host: HostId, exchange: &str, copies: usize) {
        let known = self.0.iter().position(|((id, name), _)| *id == host && **name == *exchange);
        let Some(index) = known.or_else(|| self.add(engine, (host, exchange.into()))) else { return };
        let (_, counters) = &self.0[index];
        counters.received.fetch_add(1, Relaxed);
        counters.routed.fetch_add(copies as u64, Relaxed);
    }

    fn add(&mut self, engine: &QueueEngine, key: ExchangeKey) -> Option<usize> {
        engine.host_of_exchange(&key)?;
        let counters = Arc::clone(engine.0.traffic.exchanges.lock().entry(key.clone()).or_default());
        self.0.truncate(RECENT_EXCHANGES_MAX - 1);
        self.0.insert(0, (key, counters));
        Some(0)
    }
}

impl QueueEngine {
    /// Returns what this node has counted for a queue.
    pub fn queue_counts(&self, queue: &Queue) -> QueueCounts {
        let published = match queue.is_read_only() {
            true => self.growth_of(queue),
            false => self.0.broker.partitions().records_in(queue.partition()),
        };
        match self.0.traffic.queues.lock().get(&QueueKey::of(queue)).map(Arc::as_ref) {
            Some(QueueCounters { delivered, acknowledged, redelivered, .. }) => {
                [published, delivered.load(Relaxed), acknowledged.load(Relaxed), redelivered.load(Relaxed)]
            }
            None => [published, 0, 0, 0],
        }
    }

    /// Returns the queues for which this node has counted anything.
    pub fn counted_queues(&self) -> Vec<(Arc<Queue>, QueueCounts)> {
        let hosts = self.0.broker.queues().hosts();
        let all = hosts.queues().map(|queue| (Arc::clone(queue), self.queue_counts(queue)));
        all.filter(|(_, counts)| *counts != QueueCounts::default()).collect()
    }

    /// Returns the exchanges to which clients of this node have published, by host and name.
    pub fn counted_exchanges(&self) -> HashMap<(HostName, Arc<str>), ExchangeCounts> {
        let exchanges = self.0.traffic.exchanges.lock().clone();
        let counted = exchanges.into_iter().filter_map(|(key, counters)| {
            let counts = [counters.received.load(Relaxed), counters.routed.load(Relaxed)];
            Some(((self.host_of_exchange(&key)?, key.1), counts))
        });
        counted.collect()
    }

    /// Frees the counters of deleted queues and exchanges. Keeps those of an exchange while a publisher has them, because
    /// it would use them for a new exchange with that name.
    pub fn forget_deleted_counters(&self) {
        let Traffic { queues, exchanges } = &self.0.traffic;
        exchanges
            .lock()
            .retain(|key, counters| Arc::strong_count(counters) > 1 || self.host_of_exchange(key).is_some());
        // Lock first, so that no counter is newer than the metadata.
        let (mut queues, hosts) = (queues.lock(), self.0.broker.queues().hosts());
        queues.retain(|QueueKey(host, name, topic), _| {
            hosts.get(host).and_then(|host| host.routing.queue(name)).is_some_and(|queue| queue.topic == *topic)
        });
    }

    pub(crate) fn counters_of(&self, queue: &Queue) -> Arc<QueueCounters> {
        Arc::clone(self.0.traffic.queues.lock().entry(QueueKey::of(queue)).or_default())
    }

    fn growth_of(&self, stream: &Queue) -> u64 {
        let counters = self.counters_of(stream);
        let mut growth = counters.growth.lock();
        let end =
            self.0.broker.partitions().led_log(stream.partition()).map(|(_, ends)| ends.last_stable.offset());
        if let Some((before, now)) = std::mem::replace(&mut growth.last_end, end).zip(end) {
            growth.messages += u64::try_from(now.0 - before.0).unwrap_or_default();
        }
        growth.messages
    }

    /// Returns `None` if the exchange does not exist.
    fn host_of_exchange(&self, (host, name): &ExchangeKey) -> Option<HostName> {
        let hosts = self.0.broker.queues().hosts();
        let host = hosts.by_id(*host)?;
        (name.is_empty() || host.routing.exchange(name).is_some()).then(|| host.name.clone())
    }
}
