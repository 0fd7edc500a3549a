//! Tests forming, changing and watching a cluster.

mod add_replicas;
mod administration;
mod bootstrap;
mod client_locations;
mod embedded;
mod metrics;
mod replication_factor;
mod self_care;
mod stale_metadata;
mod three_nodes;
