//! Tests compatibility with released builds: the gRPC API, the fields of `--output json`, the metrics, the
//! data on disk and the protocol between nodes.
//!
//! The command line is covered by `src/released.rs`, and the settings by `src/settings/released.rs`.

mod api;
mod classic_groups;
mod data;
mod feature_levels;
mod http_call;
mod identities;
mod kafka_call;
mod keys;
mod metrics;
mod moved_topic;
mod ordered_queues;
mod output;
mod queues_and_access;
mod schemas;
mod upgrade;
mod virtual_hosts;
mod writers;
