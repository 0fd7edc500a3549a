//! Compares the share group of a queue with a simple model, while random events happen. Records are added, taken,
//! leased, finished, returned and purged. Consumers crash or fall silent, responses are lost, clocks jump, and new
//! coordinators take over with nothing but the log.
//!
//! After every event, the coordinator and the model must agree on
//! - the length of the queue;
//! - who holds which record, and how often each record was returned;
//! - which records are delivered next, and that none of them waits while a consumer has capacity left;
//! - the replicated state, which a replica rebuilds from the log.
//!
//! A failed run prints its seed. `HIGHWATER_SEED` repeats it, and `HIGHWATER_SEEDS` sets the number of seeds.

mod model;
mod world;

use world::World;

use crate::support::cluster;
use crate::support::topics;

#[test]
fn a_queue_behaves_like_its_model() {
    for seed in highwater_harness::seeds(0..200) {
        let run = std::panic::catch_unwind(|| World::new(seed).run());
        assert!(run.is_ok(), "seed {seed} failed; HIGHWATER_SEED={seed} repeats it");
    }
}
