//! Implements everything that openraft requires from an application: log storage, state machine, network,
//! runtime, types and settings.

pub(crate) mod append_request_size;
pub(crate) mod boxed_channel;
mod commit_steps;
pub(crate) mod config;
pub(crate) mod convert;
pub(crate) mod leader_flush;
pub(crate) mod log_store;
pub(crate) mod network;
mod replication_stream;
pub(crate) mod runtime;
pub(crate) mod state_machine;
pub(crate) mod type_config;
pub(crate) mod watch_channel;
