//! Divides the node's memory among its pools.
//!
//! From 512 MiB on, the pools together get at most 9/16 of it. The rest is for the partitions, the journal, the
//! connections and the allocator.

use std::path::Path;
use std::sync::LazyLock;

use highwater_types::limits;

use crate::config::NodeConfig;

/// Each pool has room for the largest batch.
const POOL_BYTES_MIN: usize = limits::BATCH_BYTES_MAX;

/// Read once, so that all parts of a node get the same plan.
static DETECTED_BYTES: LazyLock<u64> =
    LazyLock::new(|| detect(|path| std::fs::read_to_string(path).ok()).unwrap_or(u64::MAX));

/// The capacity of each pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MemoryPlan {
    pub(crate) inbound_bytes: usize,
    pub(crate) decoded_bytes: usize,
    pub(crate) in_flight_bytes: usize,
    pub(crate) outbound_bytes: usize,
    pub(crate) forwarded_bytes: usize,
    /// Applies twice: to bodies that are being received, and to parsed ones.
    pub(crate) http_bytes: usize,
    pub(crate) http_taken_bytes: usize,
    pub(crate) queues_bytes: usize,
    pub(crate) amqp_transactions_bytes: usize,
    pub(crate) bucket_cache_bytes: usize,
}

impl MemoryPlan {
    pub(crate) fn of(config: &NodeConfig) -> Self {
        Self::within(config.memory_bytes_max.unwrap_or_else(|| *DETECTED_BYTES))
    }

    fn within(memory_bytes: u64) -> Self {
        let memory_bytes = usize::try_from(memory_bytes).unwrap_or(usize::MAX);
        let part = |one_in: usize, max: usize| (memory_bytes / one_in).clamp(POOL_BYTES_MIN, max);
        Self {
            inbound_bytes: part(16, limits::NODE_INBOUND_BYTES_MAX),
            decoded_bytes: part(32, limits::NODE_INBOUND_BYTES_MAX / 2),
            in_flight_bytes: part(16, limits::NODE_IN_FLIGHT_BYTES_MAX),
            outbound_bytes: part(8, limits::NODE_OUTBOUND_BYTES_MAX),
            forwarded_bytes: part(32, limits::NODE_FORWARDED_BYTES_MAX),
            http_bytes: part(32, limits::NODE_HTTP_BYTES_MAX),
            http_taken_bytes: part(32, limits::NODE_HTTP_TAKEN_BYTES_MAX),
            queues_bytes: part(16, limits::NODE_QUEUES_BYTES_MAX),
            amqp_transactions_bytes: part(64, limits::NODE_TRANSACTIONS_BYTES_MAX),
            bucket_cache_bytes: part(16, limits::NODE_BUCKET_CACHE_BYTES_MAX),
        }
    }
}

/// Returns the lowest of the machine's memory and the limits of this process's cgroup and its parents.
fn detect(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let machine = read(Path::new("/proc/meminfo")).and_then(|text| {
        let kib: u64 = text.split_once("MemTotal:")?.1.split_whitespace().next()?.parse().ok()?;
        kib.checked_mul(1024)
    });
    let mut found = Vec::from_iter(machine);
    for line in read(Path::new("/proc/self/cgroup")).unwrap_or_default().lines() {
        let Some((controllers, group)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(':')) else {
            continue;
        };
        let (root, files) = match controllers {
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..])
            }
            _ => continue,
        };
        // The last one is the root, where a container sees its own group.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let folder = Path::new(root).join(group);
            found.extend(files.iter().filter_map(|file| read(&folder.join(file))?.trim().parse::<u64>().ok()));
        }
    }
    found.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_the_cgroup_its_parents_and_the_machine_counts() {
        for (cgroup, expected) in [("0::/a/b", 2000), ("0::/c", 8192), ("4:memory:/docker/d\n0::/", 3000)] {
            let files = [
                ("/proc/meminfo", "MemTotal:    8 kB\n"),
                ("/proc/self/cgroup", cgroup),
                ("/sys/fs/cgroup/a/b/memory.max", "max\n"),
                ("/sys/fs/cgroup/a/memory.max", "2000\n"),
                ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "3000\n"),
            ];
            let read = |path: &Path| Some(files.iter().find(|file| Path::new(file.0) == path)?.1.to_owned());
            assert_eq!(detect(read), Some(expected), "{cgroup}");
        }
    }

    #[test]
    fn the_pools_leave_almost_half_of_the_memory() {
        for memory_bytes in [512 << 20, 1 << 30, 64 << 30] {
            let plan = MemoryPlan::within(memory_bytes);
            let requests = plan.inbound_bytes
                + plan.decoded_bytes
                + plan.in_flight_bytes
                + 2 * plan.http_bytes
                + plan.amqp_transactions_bytes;
            let responses =
                plan.outbound_bytes + plan.forwarded_bytes + plan.bucket_cache_bytes + plan.http_taken_bytes;
            assert!(memory_bytes * 9 / 16 >= (requests + responses + plan.queues_bytes) as u64);
        }
    }
}
