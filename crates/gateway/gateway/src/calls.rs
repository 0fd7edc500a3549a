//! Calls that any node accepts, whichever node leads the partition or coordinates the group.
//!
//! Their requests and responses are the messages of the gRPC API, because nodes forward them in this form. A call fails
//! as a whole if the sender lacks one of its rights.

pub mod added_partitions;
pub mod authorize;
pub(crate) mod describe_topics;
mod fetch;
pub mod groups;
mod list_offsets;
pub mod produce;
pub mod produce_stream;
pub mod write;
