//! Lets the limits on concurrent computations grow with the machine. Each limit is chosen for a small one.

use std::sync::OnceLock;

/// The small machine. Memory counts too, because each computation can hold a whole decompressed batch.
const CORES: usize = 4;
const MEMORY_BYTES: usize = 2 << 30;
/// The threads come from tokio's 512, which the disk needs too.
const FACTOR_MAX: usize = 8;

static FACTOR: OnceLock<usize> = OnceLock::new();

/// Call this before serving. Only the first call counts, because the nodes of one process share the limits.
pub fn fit_to(cores: usize, memory_bytes: usize) {
    FACTOR.get_or_init(|| factor(cores, memory_bytes));
}

/// Returns the limit for this machine, given the one for a small machine.
pub fn scaled(limit: usize) -> usize {
    limit * FACTOR.get().unwrap_or(&1)
}

fn factor(cores: usize, memory_bytes: usize) -> usize {
    (cores / CORES).min(memory_bytes / MEMORY_BYTES).clamp(1, FACTOR_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_cores_raise_the_limits_only_with_enough_memory() {
        let machines = [(2, 64), (16, 64), (16, 1), (192, 512)];
        assert_eq!(machines.map(|(cores, gibibytes)| factor(cores, gibibytes << 30)), [1, 4, 1, 8]);
    }
}
