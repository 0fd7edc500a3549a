//! Model checker for classic groups. A breadth-first search drives the real coordinator through every reachable
//! state of a small group. The group's members assign the partitions themselves, and release all of them before
//! they rejoin. Messages may be lost or delayed.
//!
//! No state may contain
//! - two members that both consider themselves the owner of the same partition;
//! - a generation that is lower than the previous one, or that gains members after it has begun;
//! - an accepted commit for a partition whose owner has changed since the commit was sent;
//! - a replica whose state differs from its coordinator's.
//!
//! For a sample of the states, also checks that every partition gets an owner once the faults stop.
#![allow(clippy::print_stdout)] // Clippy exempts tests, but not their helpers.

mod checks;
mod client;
mod modern;
#[allow(clippy::duplicate_mod, reason = "the same search, compiled for this model's world")]
#[path = "model/search.rs"]
mod search;
mod world;

use search::search;
use world::{Faults, World};

use crate::support::topics;

#[test]
fn members_share_partitions_over_a_bad_network() {
    search(World::new(2, 2, Faults { joins: 3, losses: 1, ..Faults::default() })).unwrap();
}

#[test]
fn silent_members_are_replaced_when_they_have_stopped() {
    search(World::new(2, 1, Faults { joins: 2, ticks: 4, ..Faults::default() })).unwrap();
}

#[test]
fn members_that_crash_or_leave_while_others_wait_hold_up_nobody() {
    search(World::new(2, 1, Faults { joins: 2, leaves: 1, crashes: 1, ..Faults::default() })).unwrap();
}

#[test]
fn coordinators_follow_each_other_during_rebalances() {
    search(World::new(2, 2, Faults { joins: 2, leaves: 1, failovers: 2, ..Faults::default() })).unwrap();
}

#[test]
fn a_member_with_the_other_protocol_shares_with_classic_ones() {
    let faults = Faults { joins: 2, leaves: 2, modern_joins: 2, ..Faults::default() };
    search(World::new(1, 2, faults)).unwrap();
}

#[test]
fn commits_count_from_owners_only() {
    search(World::new(2, 1, Faults { joins: 2, leaves: 1, commits: 1, doubles: 1, ..Faults::default() }))
        .unwrap();
}
