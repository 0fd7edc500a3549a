//! Checks that a request on the Kafka port cannot make the node allocate much more memory than the request is long. The test
//! counts the allocations of its process, so no other test may run in the same process.

use std::alloc::System;

use highwater_fuzz::kafka::{kafka_request, request_seeds};
use highwater_fuzz::mutation::{SeededRandom, mutate};
use stats_alloc::{Region, StatsAlloc};

#[global_allocator]
static ALLOCATOR: StatsAlloc<System> = StatsAlloc::system();

const CASES: u64 = 20_000;
/// Memory that decoding may take for each byte of the request. An element of an array is larger than its encoding.
const BYTES_PER_BYTE: usize = 64;
/// Memory that decoding may always take.
const BYTES_MIN: usize = 64 << 10;

#[test]
fn decoding_a_request_takes_memory_in_proportion_to_its_length() {
    let seed = highwater_harness::seed();
    let seeds = request_seeds();
    for case in 0..CASES {
        let input = mutate(&seeds, &mut SeededRandom::new(seed, case));
        let region = Region::new(&ALLOCATOR);
        kafka_request(&input);
        let allocated = region.change().bytes_allocated;
        let max = BYTES_MIN + BYTES_PER_BYTE * input.len();
        assert!(
            allocated <= max,
            "{allocated} bytes for {}, in case {case} of seed {seed}: {input:?}",
            input.len()
        );
    }
}
