//! Model checks that visit all states of a small system. They have a package of their own, because cargo sets the level of
//! optimization for a whole package, and unoptimized they take minutes.
#![allow(clippy::unwrap_used, reason = "clippy exempts tests, but not their helpers")]

mod cut_model;
mod deletion_model;
mod transaction_model;
