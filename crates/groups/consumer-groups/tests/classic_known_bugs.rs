//! Checks that the model checker finds each bug that can be injected into classic groups. An injected bug
//! affects the whole process, so a single test injects the bugs one at a time. Run it with `cargo test -p
//! highwater-consumer-groups --features mutants --test classic_known_bugs`.
#![allow(clippy::unwrap_used, clippy::print_stdout)] // Clippy exempts tests, but not their helpers.

#[path = "support/topics.rs"]
#[allow(dead_code, reason = "scenarios use the rest")]
mod topics;

#[path = "classic_model/checks.rs"]
mod checks;
#[path = "classic_model/client.rs"]
mod client;
#[path = "classic_model/modern.rs"]
mod modern;
#[path = "model/search.rs"]
mod search;
#[path = "classic_model/world.rs"]
mod world;

use highwater_types::mutant::{Mutant, activate};
use search::search;
use world::{Faults, World};

#[test]
fn each_known_bug_is_found() {
    let classic = Faults { joins: 2, commits: 1, leaves: 1, ..Faults::default() };
    let mixed = Faults { joins: 1, modern_joins: 1, ..Faults::default() };
    let bugs = [
        (Mutant::RejoinUnawaited, classic),
        (Mutant::GenerationRepeated, classic),
        (Mutant::CommitUnfenced, classic),
        (Mutant::GiveBeforeRevoke, mixed),
    ];
    for (bug, faults) in bugs {
        activate(bug);
        let found = search(World::new(2, 2, faults));
        println!("{bug:?}: {}", found.as_ref().err().map_or("not found", String::as_str));
        assert!(found.is_err(), "{bug:?} is not noticed");
    }
}
