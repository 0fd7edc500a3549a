//! The tests of this crate, in one program.

mod conformance;
mod s3;
