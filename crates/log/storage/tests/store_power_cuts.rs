//! Tests power loss and killed processes at random points while a store is running or recovering. All
//! acknowledged data must survive every crash.
//!
//! Run `cargo test -p highwater-storage --test storage store_power_cuts::`. By default, this causes about 2000 crashes.
//! These environment variables control the test:
//!
//! - `HIGHWATER_SEED=n` replays one seed, or is the first of several. A failure prints its seed.
//! - `HIGHWATER_SEEDS=20000` sets the number of seeds. A thousand seeds cause 9000 crashes and take about a
//!   minute in a debug build.
//! - `HIGHWATER_TRACE=1` prints every step.
#![allow(clippy::print_stdout, reason = "a test says what it saw")]

use highwater_harness::seeds;

use crate::support::model::Death;
use crate::support::workload::Workload;

/// Default number of seeds.
const SEEDS: u64 = 240;
/// Number of processes per seed. Each process runs a workload and then crashes.
const PROCESSES: u64 = 6;
const STEPS_PER_PROCESS: u64 = 60;

/// Returns the number of crashes, and of bytes that have bypassed the journal.
fn run(seed: u64) -> (u64, u64) {
    struct Announce(u64);
    impl Drop for Announce {
        fn drop(&mut self) {
            if std::thread::panicking() {
                println!("replay with HIGHWATER_SEED={}", self.0);
            }
        }
    }
    let _announce = Announce(seed);
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let mut workload = Workload::new(seed);
        workload.reopen(Death::Killed).await;
        for _ in 0..PROCESSES {
            let steps = 1 + workload.random.below(2 * STEPS_PER_PROCESS);
            workload.run_and_crash(steps).await;
        }
        (workload.crashes, workload.direct_bytes)
    })
}

#[test]
fn whatever_was_promised_is_there_after_any_crash() {
    let seeds = seeds(0..SEEDS);
    let count = seeds.end - seeds.start;
    let (crashes, direct_bytes) = seeds.map(run).fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    println!("{crashes} crashes in {count} seeds, with {direct_bytes} bytes of direct writes");
    assert!(count < SEEDS || direct_bytes > 1 << 20, "the workload hardly bypasses the journal");
}
