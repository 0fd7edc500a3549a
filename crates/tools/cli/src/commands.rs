//! The commands that move records. All others are in the binary's crate.

pub mod bench;
pub mod consume;
pub mod context;
pub mod delete_keys;
pub mod produce;
