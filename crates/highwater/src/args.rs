//! Argument parsers and checks shared by several commands.

pub(crate) mod config;
mod offset_check;
mod partitions;
pub(crate) mod position;
mod timestamp;

pub(crate) use offset_check::check_offset_within_log;
pub(crate) use partitions::selected_partitions;
pub(crate) use timestamp::{parse_zoned_timestamp, timestamp_from_seconds};
