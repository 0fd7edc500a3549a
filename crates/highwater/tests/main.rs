//! The test program of this package. It has one module for each file, so that shared code is compiled and linked once.
#![allow(clippy::unwrap_used, reason = "clippy exempts tests, but not their helpers")]

mod support;

mod access_rules;
mod apply;
mod catch_up_memory;
mod certificate_changes;
mod certificate_hosts;
mod cluster_init_and_recover;
mod command_line;
mod commands;
mod configuration;
mod deploy;
mod dev_and_tour;
mod group_commands;
mod idle_memory;
mod kafka_logins;
mod new_machines;
mod operations;
mod pipelines;
mod prepare;
mod queue_commands;
mod released;
mod secrets_in_output;
mod secure_cluster;
mod standalone;
mod stop_hook;
mod tracing_and_slow_calls;
mod typed_documents;
