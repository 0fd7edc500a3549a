//! The test program of this package. It has one module for each file, so that shared code is compiled and linked once.
#![allow(clippy::unwrap_used, reason = "clippy exempts tests, but not their helpers")]

mod avro_generated;
mod avro_limits;
mod calls;
mod json_schema_generated;
mod json_schema_limits;
mod json_text;
mod protobuf;
mod respellings;
mod scenarios;
