//! Builds every generated gRPC client and service of a node, and so decides how large their messages may be.
//!
//! Invariant: only the node that receives a request limits its size. A node therefore passes on whatever the leader
//! returns to a client of its own. tonic's constructors would limit each message to 4 MiB, so a test of the house rules
//! forbids them elsewhere. These are macros, because the generated types share no trait.

/// Builds a client of the given type for calls to a node.
///
/// It accepts a response of any size, because the other node has bounded it. Some have no fixed bound, such as the ids of
/// a shard, the partitions that a node leads, and the manifests of a backup.
#[macro_export]
macro_rules! grpc_client {
    ($client:ident, $channel:expr) => {
        $client::new($channel).max_decoding_message_size(usize::MAX)
    };
}

/// Builds a service of the given type.
///
/// With `only_for_nodes`, it accepts larger requests: a consumer that joins a new coordinator lists all records that it
/// holds. That is not for a service that a client may call, because the inbound budget does not count such requests.
#[macro_export]
macro_rules! grpc_server {
    ($server:ident, $handler:expr) => {
        $server::new($handler).max_decoding_message_size(::highwater_types::limits::GRPC_REQUEST_BYTES_MAX)
    };
    ($server:ident, $handler:expr, only_for_nodes) => {
        $server::new($handler).max_decoding_message_size(::highwater_types::limits::GRPC_MESSAGE_BYTES_MAX)
    };
}
