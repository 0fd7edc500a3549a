//! A complete node in the test's process.

use highwater_client::Client;
use highwater_harness::start_in_process;
use highwater_server::EmbeddedNode;

/// Starts an empty node, and returns it with a client. Dropping the node stops it.
pub(crate) async fn start() -> (EmbeddedNode, Client) {
    let node = start_in_process(EmbeddedNode::in_memory()).await;
    let client = Client::in_process(node.dial()).expect("a client");
    (node, client)
}
