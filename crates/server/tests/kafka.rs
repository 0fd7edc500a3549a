//! Tests Kafka's protocol.

mod access;
mod acls;
mod admin;
mod bad_input;
mod classic_groups;
mod committed_offsets;
mod consumer_groups;
mod fetch;
mod leader_changes;
mod metadata;
mod offsets;
mod partial_access;
mod producers;
mod share;
mod share_offsets;
mod transactions;
