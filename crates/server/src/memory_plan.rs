//! Divides the node's memory among its pools.
//!
//! From 512 MiB on, the pools together get at most 19/32 of it. The rest is for the partitions, the journal, the
//! connections and the allocator. A schema registry that is in use takes up to 3/32 of the memory from that rest.

use std::sync::LazyLock;

use highwater_registry::RegistryMemory;
use highwater_system::os;
use highwater_types::limits;

use crate::config::NodeConfig;

/// Each pool has room for the largest batch.
const POOL_BYTES_MIN: usize = limits::BATCH_BYTES_MAX;

/// Read once, so that all parts of a node get the same plan.
static DETECTED_BYTES: LazyLock<u64> = LazyLock::new(os::memory_limit_bytes);

/// The capacity of each pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MemoryPlan {
    /// The memory that is divided.
    pub(crate) memory_bytes: usize,
    pub(crate) inbound_bytes: usize,
    pub(crate) decoded_bytes: usize,
    pub(crate) multiplexed_bytes: usize,
    pub(crate) in_flight_bytes: usize,
    pub(crate) outbound_bytes: usize,
    pub(crate) forwarded_bytes: usize,
    /// Comes from the rest, because it is used only while a replica is behind.
    pub(crate) catch_up_bytes: usize,
    /// Applies twice: to bodies that are being received, and to parsed ones.
    pub(crate) http_bytes: usize,
    pub(crate) http_taken_bytes: usize,
    pub(crate) queues_bytes: usize,
    pub(crate) amqp_transactions_bytes: usize,
    pub(crate) bucket_cache_bytes: usize,
    pub(crate) schemas: RegistryMemory,
}

impl MemoryPlan {
    pub(crate) fn of(config: &NodeConfig) -> Self {
        Self::within(config.memory_bytes_max.unwrap_or_else(|| *DETECTED_BYTES))
    }

    fn within(memory_bytes: u64) -> Self {
        let memory_bytes = usize::try_from(memory_bytes).unwrap_or(usize::MAX);
        let part = |one_in: usize, max: usize| (memory_bytes / one_in).clamp(POOL_BYTES_MIN, max);
        Self {
            memory_bytes,
            inbound_bytes: part(16, limits::NODE_INBOUND_BYTES_MAX),
            decoded_bytes: part(32, limits::NODE_INBOUND_BYTES_MAX / 2),
            multiplexed_bytes: part(64, limits::NODE_MULTIPLEXED_BYTES_MAX),
            in_flight_bytes: part(16, limits::NODE_IN_FLIGHT_BYTES_MAX),
            outbound_bytes: part(8, limits::NODE_OUTBOUND_BYTES_MAX),
            forwarded_bytes: part(32, limits::NODE_FORWARDED_BYTES_MAX),
            catch_up_bytes: memory_bytes / 16,
            http_bytes: part(32, limits::NODE_HTTP_BYTES_MAX),
            http_taken_bytes: part(32, limits::NODE_HTTP_TAKEN_BYTES_MAX),
            queues_bytes: part(16, limits::NODE_QUEUES_BYTES_MAX),
            amqp_transactions_bytes: part(64, limits::NODE_TRANSACTIONS_BYTES_MAX),
            bucket_cache_bytes: part(16, limits::NODE_BUCKET_CACHE_BYTES_MAX),
            schemas: RegistryMemory {
                stored_bytes: part(16, limits::NODE_SCHEMAS_BYTES_MAX),
                parsed_bytes: part(32, limits::NODE_PARSED_SCHEMAS_BYTES_MAX),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pools_leave_almost_half_of_the_memory() {
        for memory_bytes in [512 << 20, 1 << 30, 64 << 30] {
            let plan = MemoryPlan::within(memory_bytes);
            let requests = plan.inbound_bytes
                + plan.decoded_bytes
                + plan.multiplexed_bytes
                + plan.in_flight_bytes
                + 2 * plan.http_bytes
                + plan.amqp_transactions_bytes;
            let responses =
                plan.outbound_bytes + plan.forwarded_bytes + plan.bucket_cache_bytes + plan.http_taken_bytes;
            assert!(memory_bytes * 19 / 32 >= (requests + responses + plan.queues_bytes) as u64);
        }
    }
}
