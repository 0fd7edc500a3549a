//! Tests writing and reading over gRPC.

mod conventions;
mod forwarding;
mod keyed_client;
mod keyed_topics;
mod multiplexed_calls;
mod producer_order;
mod read_and_poll;
mod reflection_and_health;
mod round_trip;
mod small_pages;
mod streams;
mod transactions;
mod writers;
