//! Clusters of nodes in this process.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_harness::soon;
use tokio::time::sleep;

use highwater_proto::v1;

use super::{TestNode, append, data, describe, fetch, three_nodes, until_led};

/// Starts three nodes with a replicated topic "orders", which has one partition with many segments. The value
/// of record n is the byte n, repeated 2000 times. Returns the nodes and the topic id.
pub(crate) async fn with_segments(records: i64) -> (Vec<TestNode>, String) {
    let nodes = three_nodes().await;
    let topic = nodes[0].create_replicated("orders", 1, 3, &[("segment.bytes", "8192")]).await;
    until_led(&nodes[0], "orders").await;
    let mut log = nodes[0].log().await;
    for number in 0..records {
        assert_eq!(append(&mut log, "orders", 0, &[number as u8; 2000]).await, number);
    }
    (nodes, topic)
}

/// Checks that all records can be read through a node, which may forward the fetches to the leader.
pub(crate) async fn reads_all(node: &TestNode, records: i64) {
    let mut log = node.log().await;
    let mut offset = 0;
    soon("every record is read", async {
        while offset < records {
            let request =
                v1::FetchRequest { format: v1::RecordFormat::Records.into(), ..fetch("orders", 0, offset) };
            let answer = log.fetch(request).await.expect("in band").into_inner();
            let Ok(data) = data(answer.results.into_iter().next().expect("one")) else {
                sleep(Duration::from_millis(50)).await;
                continue;
            };
            for record in &data.records {
                let offset = record.offset.expect("each has one");
                assert_eq!(record.value.as_deref(), Some(&[offset as u8; 2000][..]));
            }
            offset = data.next_offset;
        }
    })
    .await;
}

/// Waits until the preferred leader leads the partition, and all nodes know this and report the partition's
/// offsets. Returns the leader.
pub(crate) async fn leader(nodes: &[TestNode], topic: &str, partition: usize) -> u64 {
    soon("every node knows the same leader", async {
        loop {
            let mut leaders = BTreeSet::new();
            for node in nodes {
                let described = describe(node, topic).await.partitions.swap_remove(partition);
                // Any other leader will soon transfer leadership to the preferred leader.
                let leader = described.leader_node_id.filter(|node| described.replica_node_ids[0] == *node);
                leaders.insert(described.offsets.and(leader));
            }
            if let (1, Some(Some(leader))) = (leaders.len(), leaders.first()) {
                return *leader;
            }
            sleep(Duration::from_millis(20)).await;
        }
    })
    .await
}
