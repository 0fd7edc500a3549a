//! RabbitMQ's definitions: the JSON of each kind of object, and what an import has to change. This crate does no I/O,
//! and checks no client's rights.
//!
//! ```text
//! bytes ─▶ DefinitionsFile ─▶ Objects ─▶ Plan ─▶ changes of the metadata
//!                                ▲
//!          one object's JSON ────┘            metadata ─▶ Objects ─▶ Export
//! ```

mod arguments;
mod export;
mod fields;
mod file;
mod key;
mod object;
mod plan;
mod problems;
mod report;
mod text;

pub use arguments::{arguments_json, table_json, table_of_json};
pub use export::Export;
pub use file::{DefinitionsFile, ImportOptions};
pub use key::{Key, Kind};
pub use object::write::{binding_json, exchange_json, list_json, queue_json};
pub use object::{Host, HostLimits, Object, QueueDefinition, User};
pub use plan::{Change, Outcome, Plan, Step};
pub use problems::{Problem, Problems};
pub use report::{Count, Report};
pub use text::{FILE_BYTES_MAX, INDENTED_FILE_BYTES_MAX, compact, parse};
