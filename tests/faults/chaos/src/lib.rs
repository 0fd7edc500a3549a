//! Runs a real cluster under load, injects faults into it, and checks every record.
//!
//! Three `highwater serve` processes run in separate network namespaces, each on its own file system with
//! simulated power loss. The [`schedule`] derives a sequence of faults from a seed, and [`faults`] injects
//! them. Meanwhile, [`producers`], [`consumers`], a consumer [`group`], the workers of a [`queue`] and a
//! [`watermark_probe`] generate load, together with [Apache Kafka clients](kafka_clients). One topic is [repeatedly deleted and
//! recreated](recreated_topic). Half of the runs use TLS, and their clients [log in](secrets). The
//! `highwater-checker` library checks everything the clients observe. The code for the nodes, the disks and
//! most faults is shared with the crash tests.
//!
//! Each run uses its own [`namespaces`] and leaves nothing behind.

pub mod clients;
pub mod cluster;
pub mod compacted_topic;
pub mod consumers;
pub mod faults;
pub mod group;
pub mod kafka_clients;
pub mod namespaces;
pub mod network;
pub mod producers;
pub mod queue;
pub mod readiness;
pub mod recreated_topic;
pub mod replicas;
pub mod requirements;
pub mod run;
pub mod run_state;
pub mod schedule;
pub mod secrets;
pub mod summary;
pub mod test_partition;
pub mod time_limits;
pub mod topics;
pub mod unavailability;
pub mod watermark_probe;
pub use kafka_clients::default_producers::install_producers;
