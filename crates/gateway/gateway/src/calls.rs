//! Calls that any node accepts, whichever node leads the partition or coordinates the group.
//!
//! Their requests and responses are the messages of the gRPC API, because nodes forward them in this form. A call fails
//! as a whole if the sender lacks one of its rights.

pub mod added_partitions;
pub mod authorize;
mod compaction;
pub mod delete_records;
pub mod describe_topics;
mod erase_key;
pub mod fetch;
pub mod groups;
pub mod list_offsets;
pub mod produce;
pub mod produce_stream;
mod recover_partition;
pub mod write;
