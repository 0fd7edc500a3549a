//! Tests queues, and their gRPC services.

mod confirmed_messages;
mod delayed_messages;
mod idle_consumers;
mod impatient_clients;
mod keeps_messages;
mod log_loss;
mod ordered;
mod queue_service;
mod rules;
mod stragglers;
mod take_leases;
mod transactions;
mod work_service;
