//! State shared by the producers, consumers and probes of a run.

use std::sync::atomic::AtomicU64;

use highwater_checker::{History, Violation};
use parking_lot::Mutex;

use crate::recreated_topic::Incarnation;
use crate::test_partition::TestPartition;
use crate::topics::TOPICS;
use crate::unavailability::Unavailability;

/// Shared state of a run.
pub struct RunState {
    /// Seed for the record values.
    pub seed: u64,
    /// The records sent and read by the clients, checked against the cluster's guarantees.
    pub history: Mutex<History<TestPartition>>,
    /// Tracks the gaps between acknowledgements from each partition.
    pub unavailability: Mutex<Unavailability>,
    /// Current incarnation of the recreated topic, or `None` while the topic is being deleted and recreated.
    pub incarnation: Mutex<Option<Incarnation>>,
    /// Number of records sent by the clients that are created during faults.
    pub new_client_records: AtomicU64,
}

impl RunState {
    /// Creates the state for a new run.
    pub fn new(seed: u64) -> Self {
        let mut history = History::default();
        for partition in TestPartition::all().filter(|partition| TOPICS[partition.topic].has_retention) {
            history.retention_is_on(&partition);
        }
        Self {
            seed,
            history: Mutex::new(history),
            unavailability: Mutex::default(),
            incarnation: Mutex::default(),
            new_client_records: AtomicU64::new(0),
        }
    }

    /// Reports a violation.
    pub fn add(&self, violation: Violation, what: String) {
        self.history.lock().add(violation, what);
    }
}
