//! Tests a replica whose node was down while its partition was created.

use highwater_server::NodeConfig;
use highwater_types::NodeId;

use crate::support::{TestNode, append, three_nodes, until_led, values};

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_starts_late_has_a_vote_although_no_leader_has_added_it() {
    let mut nodes = three_nodes().await;
    let (grpc, seeds) = (nodes[2].node.grpc_address(), vec![nodes[0].node.grpc_address().to_string()]);
    let directory = nodes.remove(2).stop().await;
    nodes[0].create_replicated("orders", 1, 3, &[]).await;
    until_led(&nodes[0], "orders").await;
    append(&mut nodes[0].log().await, "orders", 0, b"first").await;
    nodes.remove(1).stop().await;

    let _late =
        TestNode::start_in(directory, |config| NodeConfig { node: NodeId(3), grpc, seeds, ..config }).await;

    until_led(&nodes[0], "orders").await;
    assert_eq!(values(&mut nodes[0].log().await, "orders", 0, 0).await, [b"first"]);
}
