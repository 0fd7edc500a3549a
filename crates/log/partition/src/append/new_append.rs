//! Decides when a validated append may be queued: once this node serves the partition, and the partition's
//! in-flight budget has room.

use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::RaftGroup;
use highwater_types::TopicConfig;
use highwater_types::limits::PARTITION_IN_FLIGHT_BYTES_MAX;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};

use super::{AppendHold, Expectation, Memory, PendingAppend, Work};
use crate::error::PartitionError;
use crate::partition::Inner;
use crate::producer_state::FirstSequence;
use crate::replica::Replica;
use crate::topic_codec::encode_within_budget;
use crate::validation::CheckedBatch;

/// Maximum time that a request waits for this node to start serving as the leader. The limit is short, because
/// another node might already lead the partition, and the producer's next requests queue up behind this one.
const SERVING_WAIT_MAX: Duration = Duration::from_secs(1);

/// A validated append that has not been queued yet. If it is dropped, nothing is written.
#[must_use = "it is appended only after it has been queued"]
pub struct NewAppend<R: Replica = RaftGroup> {
    pub(super) partition: Arc<Inner<R>>,
    pub(super) work: Work,
    /// Cached result of [`Work::bytes`].
    pub(super) bytes: usize,
    pub(super) key_hashes: Box<[u32]>,
    pub(super) deadline: Instant,
    pub(super) memory: Memory,
}

impl<R: Replica> NewAppend<R> {
    pub(crate) fn new(
        partition: &Arc<Inner<R>>,
        work: Work,
        key_hashes: Box<[u32]>,
        deadline: Instant,
    ) -> Self {
        let bytes = work.bytes();
        Self { partition: Arc::clone(partition), work, bytes, key_hashes, deadline, memory: Memory::default() }
    }

    /// Gives a validated batch the topic's codec first, so that the in-flight budget and the log space count it as it
    /// is stored.
    pub(crate) fn of_batch(
        partition: &Arc<Inner<R>>,
        CheckedBatch { batch, key_hashes }: CheckedBatch,
        first: FirstSequence,
        expected: Option<Expectation>,
        config: &TopicConfig,
        deadline: Instant,
    ) -> Result<Self, PartitionError> {
        let (batch, growth) = encode_within_budget(batch, config)?;
        let memory = Memory { _growth: growth.map(Arc::new), _request: None };
        Ok(Self { memory, ..Self::new(partition, Work::Batch(batch, first, expected), key_hashes, deadline) })
    }

    /// Keeps the reservation for the request's memory until the append has an outcome, also if its caller goes away.
    pub fn keeping<T: Send + Sync + 'static>(mut self, reservation: Option<Arc<T>>) -> Self {
        self.memory._request = reservation.map(|reservation| reservation as Arc<dyn Send + Sync>);
        self
    }

    /// Returns another attempt to append the same batch.
    pub(crate) fn expecting(&self, expected: Expectation) -> Self {
        let Work::Batch(batch, first, _) = &self.work else { unreachable!("only a batch has a condition") };
        let work = Work::Batch(batch.clone(), *first, Some(expected));
        Self {
            memory: self.memory.clone(),
            ..Self::new(&self.partition, work, self.key_hashes.clone(), self.deadline)
        }
    }

    /// Returns the append's share of the in-flight budget, for [`NewAppend::queue`]. Returns `None` if the
    /// append has to wait or will be rejected. In that case, call [`NewAppend::wait_and_queue`].
    pub fn try_admit(&self) -> Option<OwnedSemaphorePermit> {
        self.partition.serving_status().ok()?;
        Arc::clone(&self.partition.in_flight_bytes).try_acquire_many_owned(self.share()).ok()
    }

    /// Queues the append once this node serves the partition and the in-flight budget has room. Cancel-safe: if
    /// the future is dropped before the append is queued, nothing is written.
    ///
    /// # Errors
    /// Returns an error if the append was not queued. In that case, nothing is written.
    pub async fn wait_and_queue(self) -> Result<PendingAppend, PartitionError> {
        self.wait_until_serving().await?;
        // Held appends may be what exhausts the budget.
        AppendHold::release_all(&self.partition);
        let acquire = Arc::clone(&self.partition.in_flight_bytes).acquire_many_owned(self.share());
        match self.partition.while_serving(timeout_at(self.deadline, acquire)).await? {
            Ok(Ok(permit)) => Ok(self.queue(permit)),
            Ok(Err(_)) => Err(PartitionError::Stopped),
            Err(_) => Err(PartitionError::Busy { bytes: self.bytes }),
        }
    }

    /// Returns the append's share of the in-flight budget.
    fn share(&self) -> u32 {
        // For individual records, `bytes` is an upper bound that can exceed the whole budget. Cap it.
        // Otherwise, the request could never be admitted.
        let share = self.bytes.min(PARTITION_IN_FLIGHT_BYTES_MAX);
        u32::try_from(share).expect("the partition's in-flight bytes fit 32 bits")
    }

    /// Waits up to [`SERVING_WAIT_MAX`] while this node leads the partition but cannot serve it yet.
    pub(crate) async fn wait_until_serving(&self) -> Result<(), PartitionError> {
        let mut until = None;
        loop {
            let passing = match self.partition.serving_status() {
                Err(passing @ (PartitionError::NotServing | PartitionError::CutOff)) => passing,
                known => return known.map(drop),
            };
            // This is no passing gap, and other partitions of the request would wait too.
            if self.partition.replica.lacks_majority_for(SERVING_WAIT_MAX) {
                return Err(passing);
            }
            let until = *until.get_or_insert_with(|| self.deadline.min(Instant::now() + SERVING_WAIT_MAX));
            if timeout_at(until, self.partition.replica.until_settled()).await.is_err() {
                return Err(passing);
            }
        }
    }
}
