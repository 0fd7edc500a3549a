//! Tests a leader that clients can reach, but the other replicas cannot. Such a leader does not see the
//! records that its successor appends. Other tests in this file check what nodes report when they cannot
//! reach a metadata leader.

use std::time::Duration;

use highwater_harness::{eventually, eventually_some, soon, until};
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::metadata::{MetadataRequest, MetadataResponse};
use highwater_proto::v1;
use highwater_proto::v1::group_service_client::GroupServiceClient;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;

use crate::support;
use crate::support::amqp_client::AmqpClient;
use crate::support::clusters::leader;
use crate::support::kafka_client::KafkaClient;
use crate::support::peer_link::{PeerLink, three_linked_nodes};
use crate::support::{TestNode, append, data, fetch, once_led, produce, values};

const POLL: Duration = Duration::from_millis(20);

/// Error codes that tell a reader to look for another leader.
const ELSEWHERE: [&str; 2] = ["LEADER_NOT_AVAILABLE", "NOT_LEADER"];

#[tokio::test]
async fn long_polls_at_an_isolated_leader_fail_so_that_readers_look_for_another_leader() {
    let (mut nodes, links) = three_linked_nodes().await;
    nodes[0].create_replicated("orders", 1, 3, &[]).await;
    let led_by = leader(&nodes, "orders", 0).await;
    let place = nodes.iter().position(|node| node.node.id().0 == led_by).expect("it runs");
    let isolated = nodes.remove(place);
    let mut log = isolated.log().await;
    assert_eq!(append(&mut log, "orders", 0, b"before").await, 0);

    let position = v1::start_position::Position::Offset(1);
    let start = v1::SubscribeStart {
        topic: "orders".to_owned(),
        position: Some(v1::StartPosition { position: Some(position) }),
        credit_bytes: 1 << 20,
        ..v1::SubscribeStart::default()
    };
    let (requests, receiver) = mpsc::channel(1);
    let message = Some(v1::subscribe_request::Message::Start(start));
    requests.send(v1::SubscribeRequest { message }).await.expect("open");
    let subscribed = soon("it begins", log.subscribe(ReceiverStream::new(receiver))).await;
    let mut pushes = subscribed.expect("subscribed").into_inner();
    let begun = soon("its start", pushes.message()).await.expect("goes on").expect("a message");
    assert!(matches!(begun.message, Some(v1::subscribe_response::Message::Push(_))), "{begun:?}");
    let poll = v1::FetchRequest { max_wait_ms: 60_000, ..fetch("orders", 0, 1) };
    let mut polling = isolated.log().await;
    let polled = tokio::spawn(async move { polling.fetch(poll).await });

    links[place].cut();
    let told = soon("the subscriber is told", pushes.message()).await.expect("goes on").expect("a message");
    match told.message {
        Some(v1::subscribe_response::Message::Error(error)) => {
            assert!(ELSEWHERE.contains(&error.code.as_str()) && error.retriable, "{error:?}");
        }
        other => panic!("{other:?}"),
    }
    let polled = soon("the poll is answered", polled).await.expect("no panic").expect("answered").into_inner();
    let refused = data(polled.results[0].clone()).expect_err("it must look elsewhere");
    assert!(ELSEWHERE.contains(&refused.as_str()), "{refused}");

    soon("another takes records", async {
        let mut other = nodes[0].log().await;
        let batch = support::batch(1, 10).into_bytes();
        while other.produce(produce("orders", 0, batch.clone())).await.is_err() {
            sleep(POLL).await;
        }
    })
    .await;
    let again = log.fetch(fetch("orders", 0, 1)).await.expect("answered").into_inner();
    assert!(data(again.results[0].clone()).is_err(), "it does not know of the new record");
    let known = log.fetch(fetch("orders", 0, 0)).await.expect("answered").into_inner();
    assert_eq!(data(known.results[0].clone()).expect("it is committed").next_offset, 1);
    assert!(values(&mut nodes[1].log().await, "orders", 0, 0).await.len() >= 2);
    nodes.push(isolated);
    for node in nodes {
        soon("it stops", node.stop()).await;
    }
}

#[tokio::test]
async fn an_isolated_coordinator_reports_the_groups_that_it_cannot_list() {
    let (nodes, links) = three_linked_nodes().await;
    nodes[0].create_replicated("orders", 1, 3, &[]).await;
    let offset = v1::OffsetCommit { topic: "orders".to_owned(), offset: 7, ..v1::OffsetCommit::default() };
    let request = v1::CommitOffsetsRequest {
        group: "audit".to_owned(),
        offsets: vec![offset],
        ..v1::CommitOffsetsRequest::default()
    };
    let mut groups = GroupServiceClient::new(nodes[0].connect().await);
    let committed = once_led(async || groups.commit_offsets(request.clone()).await).await;
    assert!(committed.results[0].error.is_none(), "{committed:?}");
    let described = v1::DescribeGroupRequest { group: "audit".to_owned(), include_lag: false };
    let coordinator =
        once_led(async || groups.describe_group(described.clone()).await).await.coordinator_node_id;
    let place = nodes.iter().position(|node| node.node.id().0 == coordinator).expect("it runs");

    links[place].cut();
    let mut isolated = GroupServiceClient::new(nodes[place].connect().await);
    let is_said = |error: &v1::ErrorDetail| error.retriable && error.message.contains("without a majority");
    eventually("it lists no more what may be old, and says so", async || {
        let listed = isolated.list_groups(v1::ListGroupsRequest::default()).await;
        let listed = listed.expect("answered").into_inner();
        // The list may still contain groups that have moved to another coordinator, but none that the
        // isolated node coordinates.
        let is_own = |group: &v1::GroupSummary| group.coordinator_node_id == coordinator;
        !listed.groups.iter().any(is_own) && listed.errors.iter().any(is_said)
    })
    .await;
    for node in nodes {
        soon("it stops", node.stop()).await;
    }
}

async fn status(node: &TestNode) -> v1::GetClusterStatusResponse {
    let asked = node.admin().await.get_cluster_status(v1::GetClusterStatusRequest::default()).await;
    asked.expect("told").into_inner()
}

/// Waits until a node reports that the metadata group has no leader. Then checks that the node also reports the
/// cluster as unhealthy.
async fn nobody_leads(node: &TestNode) {
    let told = eventually_some("it says that nobody leads", async || {
        let told = status(node).await;
        told.controller_node_id.is_none().then_some(told)
    })
    .await;
    assert!(!told.is_healthy);
    let described = node.admin().await.describe_cluster(v1::DescribeClusterRequest::default()).await;
    assert_eq!(described.expect("described").into_inner().controller_node_id, None);
}

#[tokio::test]
async fn nodes_without_a_majority_report_that_the_metadata_has_no_leader() {
    let (nodes, links) = three_linked_nodes().await;
    let leader = eventually_some("a node leads", async || status(&nodes[0]).await.controller_node_id).await;
    let leads = |node: &TestNode| node.node.id().0 == leader;
    let cut_off = nodes.iter().position(|node| !leads(node)).expect("two follow");
    links[cut_off].cut();
    nobody_leads(&nodes[cut_off]).await;
    for (place, node) in nodes.iter().enumerate().filter(|(place, _)| *place != cut_off) {
        let told = status(node).await;
        assert_eq!(told.controller_node_id, Some(leader), "node {} of the majority", place + 1);
    }
    let place = nodes.iter().position(leads).expect("it runs");
    links[place].cut();
    for node in &nodes {
        nobody_leads(node).await;
    }
    for node in nodes {
        soon("it stops", node.stop()).await;
    }
}

#[tokio::test]
async fn an_isolated_node_names_all_brokers_and_sends_its_clients_away() {
    let (nodes, links) = three_linked_nodes().await;
    let mut publisher = AmqpClient::connect(&nodes[0]).await;
    links[0].cut();
    until("it notices", || nodes[0].node.broker().cluster().is_out_of_touch()).await;

    let (mut client, request) = (KafkaClient::connect(&nodes[0]).await, MetadataRequest::default());
    let metadata: MetadataResponse = client.call(Api::Metadata, &request).await;
    assert_eq!(metadata.brokers.len(), 3);
    assert_eq!(publisher.closed().await, highwater_amqp_wire::ReplyCode::ConnectionForced.code());
    client.send(Api::Metadata, 12, &request).await;
    assert_eq!(client.receive_encoded().await, None);
}

#[tokio::test]
async fn partitions_without_a_majority_refuse_records_without_a_wait() {
    let (nodes, links) = three_linked_nodes().await;
    nodes[0].create_replicated("orders", 1, 3, &[]).await;
    let place = leader(&nodes, "orders", 0).await as usize - 1;
    let mut log = nodes[place].log().await;
    links.iter().for_each(PeerLink::cut);
    until("it notices", || nodes[place].node.broker().cluster().is_out_of_touch()).await;
    // A second for each of them would exceed the deadline.
    soon("all are refused", async {
        for _ in 0..200 {
            log.produce(produce("orders", 0, support::batch(1, 10).into_bytes()))
                .await
                .expect_err("no majority");
        }
    })
    .await;
}
