//! The test program of this package. It has one module for each file, so that shared code is compiled and linked once.
#![allow(clippy::unwrap_used, reason = "clippy exempts tests, but not their helpers")]

mod embedded_node;
mod fake;

mod consumer;
mod examples;
mod groups;
mod handler;
mod keyed;
mod moves;
mod producer;
mod real_node;
mod work_queues;
