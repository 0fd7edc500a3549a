//! Checks that the model checker finds each bug that can be injected into consumer groups. An injected bug
//! affects the whole process, so a single test injects the bugs one at a time. Run it with `cargo test -p
//! highwater-consumer-groups --features mutants --test known_bugs`.
#![allow(clippy::unwrap_used, clippy::print_stdout)] // Clippy exempts tests, but not their helpers.

#[path = "support/topics.rs"]
#[allow(dead_code, reason = "scenarios use the rest")]
mod topics;

#[allow(dead_code, reason = "scenarios use the rest")]
mod support;

#[path = "model/checks.rs"]
mod checks;
#[path = "model/client.rs"]
mod client;
#[path = "model/search.rs"]
mod search;
#[path = "model/world.rs"]
mod world;

use highwater_types::mutant::{Mutant, activate};
use search::search;
use support::script::play;
use world::{Faults, World};

#[test]
fn each_known_bug_is_found() {
    let none = Faults { joins: 2, ..Faults::default() };
    let bugs = [
        (Mutant::GiveBeforeRevoke, none),
        (Mutant::CommitUnfenced, Faults { commits: 1, ..none }),
        (Mutant::OffsetsOfPredecessor, Faults { commits: 1, topics: 1, joins: 1, ..none }),
        (Mutant::TimeFromHearing, Faults { ticks: 3, losses: 1, ..none }),
    ];
    for (bug, faults) in bugs {
        activate(bug);
        let found = search(World::new(2, 2, faults));
        println!("{bug:?}: {}", found.as_ref().err().map_or("not found", String::as_str));
        assert!(found.is_err(), "{bug:?} is not noticed");
    }
    // No single state reveals these bugs, so find them with scenarios.
    for (bug, scenario) in [
        (Mutant::StickinessForgotten, include_str!("scenarios/25-sticky-across-a-failover.txt")),
        (Mutant::OffsetsExpireInUse, include_str!("scenarios/58-offsets-in-use-do-not-expire.txt")),
        (Mutant::SyncDuringRebalance, include_str!("scenarios/31-members-between-join-and-sync.txt")),
        (Mutant::InstanceUnfenced, include_str!("scenarios/33-classic-static-members.txt")),
    ] {
        activate(bug);
        assert_ne!(play(scenario), scenario, "{bug:?} is not noticed");
    }
}
