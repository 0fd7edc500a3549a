//! The test program of this package. It has one module for each file, so that shared code is compiled and linked once.
#![allow(clippy::unwrap_used, reason = "clippy exempts tests, but not their helpers")]

mod builds;
mod components;
mod documents;
mod invariants;
mod layers;
mod limits;
mod sources;
mod test_nodes;
