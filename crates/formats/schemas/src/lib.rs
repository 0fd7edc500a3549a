//! Schemas in Avro, Protobuf and JSON Schema: their normal forms, their compatibility, and their records as JSON.
//!
//! This crate does no IO. A reference resolves only to the [`Import`]s that the caller passes, never to a file or the
//! network. Schemas and records come from clients, so the size, depth and work of each call have [`limits`].

mod avro;
mod budget;
mod error;
mod fault;
mod frame;
mod json;
mod json_schema;
pub mod json_text;
pub mod limits;
mod meaning;
mod moment;
mod names;
mod protobuf;
mod schema;

pub use error::{Incompatibility, RecordError, SchemaError};
pub use frame::{Frame, FrameError, Part, SchemaId, SchemaRef, integer_key};
pub use meaning::{MapPositions, Meaning};
pub use protobuf::may_have_placeholders;
pub use schema::{Format, Import, MapEntries, Reading, Schema};
