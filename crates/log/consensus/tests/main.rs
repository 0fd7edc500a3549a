//! The test program of this package. It has one module for each file, so that shared code is compiled and linked once.
#![allow(clippy::unwrap_used, reason = "clippy exempts tests, but not their helpers")]

mod support;

mod busy_groups;
mod chaos;
mod damaged_journal;
mod damaged_segments;
mod distant_followers;
mod follower_appends;
mod leader_support;
mod leadership_transfer;
mod many_groups;
mod power_loss;
mod replica_moved_back;
mod single_voter;
mod snapshot_install;
mod three_voters;
mod unsafe_recovery;
