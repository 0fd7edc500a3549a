//! What all commands share, and the commands that move records: `produce`, `consume` and `bench`.
//!
//! `cargo build --release` does not optimize the binary's own crate, so code that runs for each record, allocation or log
//! line belongs here. The compiler builds a future in the crate that awaits it, which is why the commands return boxes.

pub mod args;
pub mod commands;
pub mod error;
pub mod interrupt;
pub mod logging;
pub mod output;
pub mod registered_schema;
pub mod retry_notice;
pub mod runtime;
pub mod serve_config;

use mimalloc::MiMalloc;

/// Nodes often allocate memory in one thread and free it in another. This causes lock contention in the C
/// library's allocator, but not in mimalloc.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;
