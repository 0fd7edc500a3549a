//! Types shared by all other crates: ids, positions, clock and randomness traits, error codes, limits and
//! topic configuration.
//!
//! This crate does no I/O. It uses the system's clock and randomness only through [`SystemClock`] and
//! [`SystemRandom`], which callers have to pass in. It depends on no other workspace crate.

pub mod address;
pub mod backoff;
pub mod clock;
mod cluster_name;
mod date;
pub mod disk_report;
pub mod dynamic_settings;
pub mod error_code;
pub mod exit_code;
mod gather;
pub mod histogram;
pub mod ids;
mod last_records;
pub mod limits;
mod log_ends;
mod log_throttle;
pub mod moment;
pub mod mutant;
mod name_part;
pub mod parallelism;
pub mod position;
pub mod position_text;
pub mod producer;
pub mod random;
mod restore_point;
pub mod server_properties;
mod stamp;
pub mod text_file;
pub mod time_text;
pub mod topic_config;
pub mod topic_name;
mod transaction;
pub mod wording;

pub use backoff::Backoff;
pub use clock::{Clock, SystemClock, TimestampMs};
pub use error_code::ErrorCode;
pub use gather::Gather;
pub use histogram::{Distribution, Histogram};
pub use ids::{
    ClusterId, Incarnation, NodeId, PartitionId, PartitionIndex, ProcessEpoch, RaftGroupId, TopicId, draw_uuid,
};
pub use last_records::{FetchedOffsets, start_of_last_records};
pub use log_ends::{HighWatermark, LastStableOffset, LogEnds};
pub use log_throttle::LogThrottle;
pub use name_part::NamePart;
pub use position::{FilePosition, LeaderEpoch, MetadataVersion, Offset, RaftIndex, Term};
pub use producer::{ProducerEpoch, ProducerId, Sequence};
pub use random::{Random, RandomRng, SystemRandom};
pub use restore_point::{PointNumber, RestorePointId};
pub use stamp::Stamp;
pub use topic_config::{
    CleanupPolicy, CompressionType, ConfigError, ConfigOverrides, Durability, TimestampType, TopicConfig,
};
pub use topic_name::{TopicName, TopicNameError};
pub use transaction::{Marker, PauseToken, TransactionNumber};
