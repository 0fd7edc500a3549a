//! Tests consumer groups over gRPC.

mod consumer;
mod offsets_beyond_the_end;
mod plain_calls;
mod stalls;
