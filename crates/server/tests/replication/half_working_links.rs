//! Tests faults of a leader's network that its pings do not show.

use std::time::Duration;

use highwater_broker::NodeFault;
use highwater_diagnosis::FindingKind;
use highwater_harness::{free_address, soon};
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::metadata::{MetadataRequest, MetadataResponse};
use highwater_proto::v1;
use highwater_server::NodeConfig;
use highwater_types::NodeId;
use tokio::net::TcpListener;
use tokio::time::sleep;

use crate::support::clusters::leader;
use crate::support::kafka_client::KafkaClient;
use crate::support::peer_link::three_linked_nodes;
use crate::support::{TestNode, append, batch, describe, produce, until_healthy, with_kafka};

/// Waits until `witness` reports a fault of `node`, and other leaders for all of `orders`. Returns the fault's message.
async fn until_given_way(witness: &TestNode, node: u64, kind: &str) -> String {
    let mut admin = witness.admin().await;
    let mut message = None;
    soon("the node gives way", async {
        loop {
            let status = admin.get_cluster_status(v1::GetClusterStatusRequest::default()).await;
            let nodes = status.expect("answered").into_inner().nodes;
            let report =
                nodes.into_iter().find(|status| status.node_id == node).and_then(|status| status.report);
            let fault = report.into_iter().flat_map(|report| report.faults).find(|fault| fault.kind == kind);
            message = message.take().or(fault.map(|fault| fault.message));
            let partitions = describe(witness, "orders").await.partitions;
            if partitions.iter().all(|partition| partition.leader_node_id.is_some_and(|leader| leader != node))
                && let Some(message) = message.take()
            {
                return message;
            }
            sleep(Duration::from_millis(200)).await;
        }
    })
    .await
}

#[test]
fn the_cluster_status_knows_each_fault_by_its_own_kind() {
    for kind in NodeFault::KINDS {
        let known = serde_json::from_value::<FindingKind>(kind.into());
        assert!(known.is_ok(), "`cluster status` would report {kind} as `other`");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_links_are_too_slow_for_its_records_gives_way() {
    let (nodes, links) = three_linked_nodes().await;
    nodes[0].create_replicated("orders", 1, 3, &[("max.message.bytes", "16777216")]).await;
    let slow = leader(&nodes, "orders", 0).await;
    let (place, witness) = (slow as usize - 1, &nodes[slow as usize % 3]);
    links[place].slow_down();
    let mut log = nodes[place].log().await;
    tokio::spawn(async move { log.produce(produce("orders", 0, batch(3, 1 << 20).into_bytes())).await });

    let message = until_given_way(witness, slow, "link_slow").await;
    assert!(message.starts_with(&format!("the link from node {slow} to node")), "{message}");
    append(&mut witness.log().await, "orders", 0, b"next").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_kafka_port_is_blocked_hands_over_and_disconnects_its_clients() {
    let advertised = free_address();
    let open_port = TcpListener::bind(advertised).await.expect("a free port");
    let mut nodes: Vec<TestNode> = Vec::new();
    for id in 1..=3 {
        let seeds = nodes.first().map(|first| first.node.grpc_address().to_string()).into_iter().collect();
        let advertised_kafka = (id == 1).then(|| advertised.to_string());
        let change = |config| NodeConfig { node: NodeId(id), seeds, advertised_kafka, ..with_kafka(config) };
        nodes.push(TestNode::start_in(tempfile::tempdir().expect("a directory"), change).await);
    }
    nodes[0].create_replicated("orders", 3, 3, &[]).await;
    until_healthy(&nodes[0], 3).await;
    let mut client = KafkaClient::connect(&nodes[0]).await;
    let _: MetadataResponse = client.call(Api::Metadata, &MetadataRequest::default()).await;
    drop(open_port);

    let message = until_given_way(&nodes[1], 1, "port_blocked").await;
    assert!(message.contains(&format!("port {} of node 1", advertised.port())), "{message}");
    assert_eq!(client.receive_encoded().await, None);
}
