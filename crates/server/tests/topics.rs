//! Tests what a topic keeps and accepts: settings, retention, compaction and schemas.

mod changes;
mod compaction;
mod compression_type;
mod erased_keys;
mod restores;
mod retention;
mod schema_validation;
mod schemas;
