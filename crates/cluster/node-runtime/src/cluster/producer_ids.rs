//! Allocates ids for idempotent producers, from blocks that the metadata assigns to this node.
//!
//! A block is committed before its first id is used, and a restart discards the block's unused ids. No id is therefore
//! allocated twice in the cluster, even after a crash.
//!
//! A new cluster may be about to restore a lost one, whose producers still run. Two producers with one id lose records,
//! so clusters do not share ids either:
//!
//! ```text
//! 0    .. 2^32   nodes up to version 0.3.0, which give out the metadata's count as it is
//! 2^32 .. 2^51   restored clusters, whose count continues from the clock
//! 2^51 .. 2^52   other clusters, each from a place that its random id decides
//! 2^52 .. 2^53   transactional producers
//! ```

use std::ops::Range;
use std::sync::Arc;

use highwater_controller::{MetadataCommand, Outcome};
use highwater_types::limits::PRODUCER_ID_BLOCK;
use highwater_types::{ClusterId, ErrorCode, ProducerEpoch, ProducerId};
use tokio::sync::Mutex;

use super::Cluster;
use crate::error::BrokerError;
use crate::request::ProducerIdentity;

/// A restore moves the count beyond this. The count is asked, and not this node's metadata, which may lag.
const FIRST_RESTORED_COUNT: i64 = 1 << 32;
/// Leaves room for the count and its last block below the ids of transactional producers.
const BASES: Range<i64> = (1 << 51)..((1 << 52) - 2 * FIRST_RESTORED_COUNT);

/// Allocator for producer ids.
pub struct ProducerIds {
    cluster: Arc<Cluster>,
    unused: Mutex<Range<i64>>,
}

impl ProducerIds {
    /// Creates an allocator that has reserved no ids yet.
    pub fn new(cluster: Arc<Cluster>) -> Self {
        Self { cluster, unused: Mutex::default() }
    }

    /// Allocates a new producer id with epoch 0. Cancel-safe: cancellation can waste a block, but never
    /// produces a duplicate id.
    ///
    /// # Errors
    /// Returns an error if a new block is needed but the metadata cannot be changed.
    pub async fn allocate(&self) -> Result<ProducerIdentity, BrokerError> {
        let mut unused = self.unused.lock().await;
        if unused.is_empty() {
            let allocate = MetadataCommand::AllocateProducerIds { count: PRODUCER_ID_BLOCK };
            let response = self.cluster.propose(&allocate).await?;
            let Outcome::ProducerIds { first, count } = response.outcome else {
                let message = "the cluster's metadata gave no producer ids";
                return Err(BrokerError::new(ErrorCode::Internal, message));
            };
            let (cluster, _) = self.cluster.identity();
            let start = if first.0 < FIRST_RESTORED_COUNT { base_of(cluster) + first.0 } else { first.0 };
            *unused = start..start.saturating_add(count);
        }
        let id = ProducerId(unused.start);
        unused.start += 1;
        Ok(ProducerIdentity { id, epoch: ProducerEpoch(0) })
    }
}

/// All nodes must derive the same base, also those of different versions.
fn base_of(cluster: ClusterId) -> i64 {
    let (_, random) = cluster.0.as_u64_pair();
    BASES.start + (random as i64).rem_euclid(BASES.end - BASES.start)
}
