//! Latency histograms and error counters for produce and fetch requests. They start at zero when the node
//! starts, and never decrease.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_node_runtime::error::BrokerError;
use highwater_types::{Distribution, Histogram};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Partitions;

/// Upper bound of the first histogram bucket, in microseconds.
pub(crate) const LATENCY_FIRST_BOUND_US: u64 = 64;
/// A producer with another partitioner is refused for most of its batches.
const MISPLACED_KEY_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Metrics recorded as requests complete.
#[derive(Debug)]
pub(super) struct RequestCounters {
    /// Time from receiving a batch to responding, in microseconds. Committed batches only.
    pub(super) produce_us: Histogram,
    /// Time to read available records, in microseconds.
    pub(super) read_us: Histogram,
    /// Number of failures, by operation and error code. A lock is fast enough, because failures are rare.
    failures: Mutex<BTreeMap<(Operation, &'static str), u64>>,
    warned_of_misplaced_key_at: Mutex<Option<Instant>>,
}

/// Type of a failed operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Operation {
    Produce,
    Fetch,
}

impl Default for RequestCounters {
    fn default() -> Self {
        Self {
            produce_us: Histogram::new(LATENCY_FIRST_BOUND_US),
            read_us: Histogram::new(LATENCY_FIRST_BOUND_US),
            failures: Mutex::default(),
            warned_of_misplaced_key_at: Mutex::default(),
        }
    }
}

impl RequestCounters {
    /// Counts a failed request and logs it with target `highwater::calls`. The call log has only one entry per
    /// streaming call, so it does not show failures of individual requests.
    pub(super) fn failed(&self, operation: Operation, error: &BrokerError) {
        let BrokerError { code, topic, partition, message, .. } = error;
        let partition = partition.map(|partition| partition.0);
        let what = match operation {
            Operation::Produce => "a batch was not committed",
            Operation::Fetch => "a partition was not read",
        };
        tracing::debug!(target: "highwater::calls", topic, partition, %code, reason = message, "{what}");
        *self.failures.lock().entry((operation, error.code.name())).or_default() += 1;
    }

    /// librdkafka shows its user only "Broker failed to validate record", so the node's log must have the cause.
    pub(super) fn warn_of_misplaced_key(&self, error: &BrokerError) {
        let mut warned_at = self.warned_of_misplaced_key_at.lock();
        if warned_at.is_none_or(|at| at.elapsed() >= MISPLACED_KEY_WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            tracing::warn!(topic = error.topic, reason = error.message, "a batch was refused");
        }
    }

    fn failures_of(&self, operation: Operation) -> Vec<(&'static str, u64)> {
        let failures = self.failures.lock();
        failures
            .iter()
            .filter(|((of, _), _)| *of == operation)
            .map(|((_, code), count)| (*code, *count))
            .collect()
    }
}

/// Request metrics of a node since it started.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RequestMetrics {
    /// Time from receiving a batch at the leader to responding, in microseconds. Committed batches only.
    pub produce_us: Distribution,
    /// Number of batches that were not committed or whose outcome is unknown, by error code (see
    /// [`highwater_types::ErrorCode::name`]).
    pub failed_produces: Vec<(&'static str, u64)>,
    /// Time to read available records, in microseconds. Excludes waiting for new records.
    pub read_us: Distribution,
    /// Number of failed partition reads by consumers, by error code (see [`highwater_types::ErrorCode::name`]).
    pub failed_fetches: Vec<(&'static str, u64)>,
    /// Time that the group coordinator takes to respond to an offset commit, in microseconds. Successful
    /// commits only.
    pub commit_us: Distribution,
    /// Total size of pending produce requests, in bytes.
    pub in_flight_bytes: u64,
    /// Upper limit for `in_flight_bytes`.
    pub in_flight_bytes_max: u64,
}

impl Partitions {
    /// Returns the metrics of produce and fetch requests, combined with the offset commit latency
    /// `commit_us`.
    pub(crate) fn request_metrics(&self, commit_us: Distribution) -> RequestMetrics {
        let counters = &self.counters;
        RequestMetrics {
            produce_us: counters.produce_us.distribution(),
            failed_produces: counters.failures_of(Operation::Produce),
            read_us: counters.read_us.distribution(),
            failed_fetches: counters.failures_of(Operation::Fetch),
            commit_us,
            in_flight_bytes: self.in_flight_bytes() as u64,
            in_flight_bytes_max: self.budget.capacity_bytes() as u64,
        }
    }
}
