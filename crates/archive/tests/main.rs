//! The tests of this crate, in one program.

mod deletion_model;
mod objects;
