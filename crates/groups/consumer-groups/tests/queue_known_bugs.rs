//! Checks that the model of a queue finds each bug that can be injected into its coordinator. An injected bug affects the
//! whole process, so a single test injects the bugs one at a time. Run it with `cargo test -p highwater-consumer-groups
//! --features mutants --test queue_known_bugs`.
#![allow(clippy::unwrap_used)] // Clippy exempts tests, but not their helpers.

#[path = "support/cluster.rs"]
mod cluster;
#[path = "queue_model/model.rs"]
mod model;
#[path = "order_model/world.rs"]
#[allow(dead_code, reason = "the exhaustive search uses the rest")]
mod order;
#[path = "support/topics.rs"]
#[allow(dead_code, reason = "scenarios use the rest")]
mod topics;
#[path = "queue_model/world.rs"]
mod world;

use highwater_types::mutant::{Mutant, activate};
use world::World;

#[test]
fn each_known_bug_is_found() {
    let bugs = [
        Mutant::ClaimsIgnored,
        Mutant::DelayForgotten,
        Mutant::FinishUnlogged,
        Mutant::ClaimsUncounted,
        Mutant::LeaseLostInFailover,
    ];
    for bug in bugs {
        activate(bug);
        let is_found = |seed| std::panic::catch_unwind(|| World::new(seed).run()).is_err();
        assert!((0..20).any(is_found), "{bug:?} is not noticed");
    }
    for bug in [
        Mutant::KeyOvertaken,
        Mutant::AssignmentsForgotten,
        Mutant::OutcomeUnfenced,
        Mutant::LateFinishAccepted,
        Mutant::DeletionFreesKey,
    ] {
        activate(bug);
        let is_found = |seed| std::panic::catch_unwind(|| order::run_randomly(seed)).is_err();
        assert!((0..200).any(is_found), "{bug:?} is not noticed");
    }
}
