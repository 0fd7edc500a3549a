//! Tests that no client takes more than its part of a node: memory, time and quotas.

mod abandoned_writes;
mod bad_input;
mod hung_client;
mod inbound_memory;
mod large_messages;
mod long_computations;
mod quotas;
mod small_requests;
