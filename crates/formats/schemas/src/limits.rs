//! The limits that all formats share.

/// Size of one schema's text. Confluent's cloud allows the same.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// Size of a schema's text together with all that it refers to, directly or not.
pub const RESOLVED_BYTES_MAX: usize = 4 << 20;
/// Number of schemas that one schema refers to, directly or not.
pub const IMPORTS_MAX: usize = 1000;
/// Nesting of a schema or a record. Protobuf's own libraries stop here too.
pub const DEPTH_MAX: usize = 100;
/// Size of a decoded record. A few bytes of Avro can stand for any amount of JSON.
pub const JSON_BYTES_MAX: usize = 16 << 20;
/// Number of incompatibilities that one check reports.
pub const INCOMPATIBILITIES_MAX: usize = 20;
