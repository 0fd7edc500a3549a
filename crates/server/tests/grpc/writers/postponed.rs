//! Writes that go on while one of their partitions has no leader.

use std::collections::BTreeSet;

use highwater_harness::eventually;
use highwater_proto::v1;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_server::NodeConfig;
use highwater_types::NodeId;

use super::{new_token, request, stored, write};
use crate::support::{TestNode, three_nodes};

#[tokio::test]
async fn a_dead_partition_is_postponed_and_skipped_and_gets_its_records_once_when_it_is_back() {
    let mut nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 3, 1, &[]).await;
    let mut client = RecordServiceClient::new(nodes[0].connect().await);
    let (init, mut leaders) = (v1::InitWriterRequest { topic: "orders".to_owned() }, Vec::new());
    eventually("the writer knows all leaders", async || {
        leaders = client.init_writer(init.clone()).await.unwrap().into_inner().leaders;
        BTreeSet::from_iter(leaders.clone()) == [1, 2, 3].into()
    })
    .await;
    let dead = leaders.iter().position(|leader| *leader == 3).unwrap() as u32;
    let directory = nodes.remove(2).stop().await;

    let mut first =
        v1::WriteRequest { may_postpone: true, ..request(&new_token(&nodes[0]).await, 30, "first") };
    let written = write(&nodes[0], &first).await.unwrap();
    assert_eq!(written.postponed.iter().map(|detail| detail.partition).collect::<Vec<_>>(), [Some(dead)]);
    let mut second = v1::WriteRequest {
        may_postpone: true,
        skipped_partitions: vec![dead],
        ..request(&written.token, 30, "second")
    };
    second.records.push(v1::NewRecord { value: Some("keyless".into()), ..Default::default() });
    let skipping = write(&nodes[1], &second).await.unwrap();
    assert!(skipping.postponed.is_empty() && skipping.offsets[30] >= 0);
    for response in [&written, &skipping] {
        assert!(
            response
                .partitions
                .iter()
                .zip(&response.offsets)
                .all(|(at, offset)| (*at == dead) == (*offset < 0))
        );
    }

    let _back = TestNode::start_in(directory, |config| NodeConfig {
        node: NodeId(3),
        seeds: vec![nodes[0].node.grpc_address().to_string()],
        ..config
    })
    .await;
    let mut partitions = written.partitions.iter();
    first.records.retain(|_| partitions.next() == Some(&dead));
    eventually("the partition is back", async || write(&nodes[0], &first).await.unwrap().postponed.is_empty())
        .await;
    let count = first.records.len();
    assert_eq!(write(&nodes[1], &first).await.unwrap().offsets, Vec::from_iter(0..count as i64));
    let values = stored(&nodes[0], 3).await;
    let count_of = |value: &str| values.iter().filter(|stored| *stored == value).count();
    assert_eq!([count_of("first"), count_of("second"), count_of("keyless")], [30, 30 - count, 1]);
}

#[tokio::test]
async fn only_a_plain_write_with_a_token_can_be_postponed() {
    let node = TestNode::start().await;
    node.create("orders", 2, &[]).await;
    let plain = v1::WriteRequest { may_postpone: true, ..request(&new_token(&node).await, 1, "") };
    for refused in [
        v1::WriteRequest { token: String::new(), ..plain.clone() },
        v1::WriteRequest { expected_offset: Some(0), ..plain.clone() },
        v1::WriteRequest { may_postpone: false, skipped_partitions: vec![1], ..plain.clone() },
    ] {
        assert_eq!(write(&node, &refused).await.unwrap_err(), "INVALID_REQUEST");
    }
    let skips_all = v1::WriteRequest { skipped_partitions: vec![0, 1], ..plain };
    assert_eq!(write(&node, &skips_all).await.unwrap().offsets, [-1]);
}

#[tokio::test]
async fn keys_move_to_added_partitions_only_once_no_partition_is_skipped() {
    let node = TestNode::start().await;
    node.create("orders", 2, &[]).await;
    let mut token = new_token(&node).await;
    let add = v1::AddPartitionsRequest { topic: "orders".into(), total_partitions: 8, ..Default::default() };
    node.admin().await.add_partitions(add).await.unwrap();
    for (skipped_partitions, count) in [(vec![1], 2), (vec![1], 2), (vec![], 2), (vec![], 8)] {
        let sent = v1::WriteRequest { may_postpone: true, skipped_partitions, ..request(&token, 100, "") };
        let written = write(&node, &sent).await.unwrap();
        assert_eq!(BTreeSet::from_iter(written.partitions).len(), count);
        token = written.token;
    }
}
