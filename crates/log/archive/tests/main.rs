//! The tests of this crate, in one program.

mod cold_readers;
mod fork_model;
mod objects;
mod released_bytes;
