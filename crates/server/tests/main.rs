//! The test program of this package. All subjects are its modules, so that shared code is compiled and linked once.
#![allow(clippy::unwrap_used, reason = "clippy exempts tests, but not their helpers")]

mod support;

mod access;
mod amqp;
mod cluster;
mod disks;
mod groups;
mod grpc;
mod kafka;
mod limits;
mod queues;
mod replication;
mod topics;
