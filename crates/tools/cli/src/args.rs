//! Argument parsers and checks shared by several commands.

pub mod config;
mod contexts;
mod global;
mod offset_check;
mod partition_name;
mod partitions;
pub mod position;
mod size;

pub use contexts::{Context, Contexts};
pub use global::{GlobalArgs, OutputFormat};
pub use offset_check::check_offset_within_log;
pub use partition_name::PartitionName;
pub use partitions::selected_partitions;
pub use size::parse_bytes;

/// Formats the examples at the end of a command's help, under a heading in clap's style.
#[macro_export]
macro_rules! examples {
    ($($line:literal),+ $(,)?) => {
        concat!("\u{1b}[1m\u{1b}[4mExamples:\u{1b}[0m", $("\n  ", $line),+)
    };
}
