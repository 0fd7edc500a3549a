//! The test program of this package. It has one module for each file, so that shared code is compiled and linked once.
#![allow(clippy::unwrap_used, reason = "clippy exempts tests, but not their helpers")]

mod support;

mod classic_model;
mod codec;
mod full_response;
mod large_subscriptions;
mod leases;
mod model;
mod order_model;
mod queue_model;
mod scenarios;
mod share_model;
