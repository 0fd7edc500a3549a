//! The gRPC API, generated from `proto/highwater`, and conversions between errors and gRPC
//! statuses.
//!
//! The messages are documented in the `.proto` files. `UPDATE_API=1 cargo test -p highwater-proto --test proto
//! generated::` updates the generated code.

mod error_detail;
mod grpc_status_code;
mod log_ends;
mod unary;
mod unary_call;

/// Package `highwater.v1`: messages, clients and server traits.
#[allow(missing_docs, unreachable_pub, clippy::all, rustdoc::all)]
pub mod v1 {
    include!("generated/highwater.v1.rs");
}

/// Package `highwater.internal.v1`: calls between nodes.
pub mod internal {
    #[allow(missing_docs, unreachable_pub, clippy::all, rustdoc::all)]
    pub mod v1 {
        include!("generated/highwater.internal.v1.rs");
    }
}

pub use error_detail::ERROR_DOMAIN;
pub use unary::EncodedFields;
pub use unary_call::{Dispatch, Served, Serves, UnaryCall, call};

/// Metadata key. With the value "true", a node sends empty responses on a quiet `ProduceStream`, `CommitStream` or
/// `ReceiveReplies`, so that proxies keep it open.
pub const HEARTBEATS_KEY: &str = "highwater-heartbeats";
/// Metadata with the virtual host of a `ReceiveReplies` call. It is binary, because a name can have any characters.
pub const VIRTUAL_HOST_KEY: &str = "highwater-virtual-host-bin";

/// Encoded `FileDescriptorSet` of the API, including comments, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");

/// Encoded `FileDescriptorSet` of `google.rpc.Status` and its details. Tools need it to print an error.
pub const ERROR_DESCRIPTORS: &[u8] = tonic_types::pb::FILE_DESCRIPTOR_SET;
