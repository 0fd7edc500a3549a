//! Model checker for small groups. A breadth-first search drives the real coordinator through every reachable
//! state. Members know only their own clock and the messages they have received. Messages may be lost, delayed
//! or duplicated.
//!
//! No state may contain
//! - two members that both consider themselves the owner of the same partition;
//! - a decreasing epoch;
//! - an accepted commit for a partition whose owner has changed since the commit was sent;
//! - a partition that was added while the group existed but is not read from its first record;
//! - an assignment in which the partition counts of two members differ by more than one, or that takes a
//!   partition from a member holding no more than its share;
//! - a replica whose state differs from its coordinator's.
//!
//! For a sample of the states, also checks that every partition gets an owner once the faults stop.
#![allow(clippy::print_stdout)] // Clippy exempts tests, but not their helpers.

mod checks;
mod client;
mod search;
mod world;

use search::search;
use world::{Faults, World};

use crate::support::topics;

/// Returns `Faults` that allow this many joins and nothing else.
fn joins(members: usize) -> Faults {
    Faults { joins: members, ..Faults::default() }
}

#[test]
fn partitions_change_hands_safely_over_a_bad_network() {
    let faults = Faults { resends: 1, losses: 1, doubles: 1, ..joins(2) };
    search(World::new(2, 2, faults)).unwrap();
}

#[test]
fn sessions_end_safely_under_late_messages() {
    search(World::new(2, 2, Faults { ticks: 3, losses: 1, ..joins(2) })).unwrap();
}

#[test]
fn returning_members_are_not_mistaken_for_their_predecessors() {
    search(World::new(2, 1, Faults { ticks: 3, ..joins(3) })).unwrap();
}

#[test]
fn coordinators_follow_each_other_safely() {
    search(World::new(2, 2, Faults { failovers: 1, ticks: 2, ..joins(2) })).unwrap();
}

#[test]
fn three_members_share_three_partitions_in_any_order_of_joining() {
    search(World::new(3, 3, joins(3))).unwrap();
}

#[test]
fn partitions_are_added_and_topics_created_again_while_members_read() {
    search(World::new(2, 2, Faults { topics: 2, losses: 1, ..joins(2) })).unwrap();
}

#[test]
fn partitions_that_come_while_a_group_is_there_are_read_from_their_first_record() {
    search(World::new(1, 1, Faults { topics: 2, leaves: 1, failovers: 1, commits: 1, ..joins(2) })).unwrap();
}

#[test]
fn commits_count_from_owners_only() {
    search(World::new(2, 2, Faults { commits: 1, leaves: 1, doubles: 1, ..joins(2) })).unwrap();
}
