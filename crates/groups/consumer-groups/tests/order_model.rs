//! Checks order per key against the real coordinator: in every order of events for a small queue, and with random events
//! for a larger one. `HIGHWATER_ORDER_FAULTS` sets the number of faults in the first, and `HIGHWATER_SEEDS` the runs of
//! the second.

mod world;

use std::collections::HashSet;

use highwater_types::limits::SHARE_RANKED_RECORDS_MAX;
use world::World;

use crate::support::{cluster, topics};

#[test]
fn no_order_of_events_lets_two_messages_of_a_key_run_together_or_overtake() {
    let faults = std::env::var("HIGHWATER_ORDER_FAULTS").map_or(1, |faults| faults.parse().unwrap());
    let (mut seen, mut open) =
        (HashSet::new(), vec![World::new(vec![Some(1), Some(1), Some(2)], 2, 1, faults)]);
    while let Some(world) = open.pop() {
        for event in world.events() {
            let mut next = world.clone();
            next.happen(event);
            if seen.insert(next.key()) {
                open.push(next);
            }
        }
        world.drain();
    }
    println!("{} worlds", seen.len());
}

#[test]
fn keys_stay_in_order_under_many_random_faults() {
    for seed in highwater_harness::seeds(0..200) {
        let run = std::panic::catch_unwind(|| world::run_randomly(seed));
        assert!(run.is_ok(), "seed {seed} failed; HIGHWATER_SEED={seed} repeats it");
    }
}

#[test]
fn a_key_that_fills_the_window_is_named_until_it_leaves_room() {
    let mut keys = vec![Some(1); SHARE_RANKED_RECORDS_MAX];
    keys[0] = Some(2);
    let mut world = World::new(keys, 0, 0, 1);
    let crowding = world.describe().crowding_key.unwrap();
    assert_eq!((crowding.head.0, crowding.records), (1, SHARE_RANKED_RECORDS_MAX as u64 - 1));
    world.happen(world::Event::Expire);
    assert_eq!(world.describe().crowding_key, None);
}
