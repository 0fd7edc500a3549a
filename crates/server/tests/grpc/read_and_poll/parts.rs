//! Tests members that poll their partitions in parts, each at the node with its records.

use highwater_harness::eventually;

use super::*;
use crate::support::three_nodes_with;

fn in_own_rack(config: NodeConfig) -> NodeConfig {
    NodeConfig { rack: Some(format!("rack-{}", config.node)), ..config }
}

/// Returns three nodes that each lead one partition of "orders".
async fn cluster() -> Vec<TestNode> {
    let nodes = three_nodes_with(in_own_rack).await;
    nodes[0].create_replicated("orders", 3, 3, &[]).await;
    until_healthy(&nodes[0], 3).await;
    nodes
}

/// Polls until the member has this many parts, and returns a member for each, with its node.
async fn divide(nodes: &[TestNode], whole: &mut Member, count: usize) -> Vec<(u64, Member)> {
    (whole.request.manual_commit, whole.request.wants_parts) = (true, true);
    let mut parts = Vec::new();
    eventually("it has its parts", async || {
        parts = whole.poll().await.unwrap().parts;
        parts.len() == count && parts.iter().all(|part| part.node_id != 0)
    })
    .await;
    let mut members = Vec::new();
    for v1::PollPart { token, node_id } in parts {
        let request = v1::PollRequest { token, continues: true, ..whole.request.clone() };
        members.push((node_id, Member { client: client(&nodes[node_id as usize - 1]).await, request }));
    }
    members
}

/// Returns how many pages the nodes have read for each other.
async fn forwarded_pages(nodes: &[TestNode]) -> u64 {
    let mut total = 0;
    for node in nodes {
        let (_, metrics) = node.http("/metrics").await;
        let counters = metrics.lines().filter(|line| line.starts_with("highwater_requests_total"));
        let pages = counters.filter(|line| line.contains(r#"method="FetchPage",code="OK""#));
        total += pages.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum::<u64>();
    }
    total
}

#[tokio::test]
async fn each_part_reads_and_commits_the_partitions_that_its_node_leads() {
    let nodes = cluster().await;
    let mut whole = Member::new(&nodes[0]).await;
    let mut parts = divide(&nodes, &mut whole, 3).await;
    fill(&nodes[0], 3, 2).await;
    let mut partitions = Vec::new();
    for (node, part) in &mut parts {
        let records = part.next().await;
        let (partition, _) = records[0];
        assert_eq!(records, [(partition, 0), (partition, 1)]);
        assert_eq!(leader(&nodes, "orders", partition as usize).await, *node);
        partitions.push(partition);
    }
    for (_, part) in &mut parts[1..] {
        part.commit(v1::CommitRequest::default()).await.unwrap();
    }
    assert_eq!(whole.next().await, [(partitions[0], 0), (partitions[0], 1)]);

    let (_, part) = &mut parts[0];
    part.request.continues = false;
    assert_eq!(
        code(&part.poll().await.unwrap_err()),
        "INVALID_REQUEST",
        "it would release the other partitions"
    );
}

#[tokio::test]
async fn a_part_ends_when_its_leader_moves_or_another_member_joins() {
    let nodes = cluster().await;
    let mut whole = Member::new(&nodes[0]).await;
    let mut parts = divide(&nodes, &mut whole, 3).await;
    let from = leader(&nodes, "orders", 0).await;
    let transfer = v1::TransferLeaderRequest {
        topic: "orders".to_owned(),
        to_node_id: from % 3 + 1,
        ..Default::default()
    };
    nodes[0].admin().await.transfer_leader(transfer).await.unwrap();
    let (_, moved) = parts.iter_mut().find(|(node, _)| *node == from).unwrap();
    eventually("the part ends", async || !moved.poll().await.unwrap().is_continued).await;

    let parts = divide(&nodes, &mut whole, 2).await;
    Member::new(&nodes[1]).await.gets_nothing().await;
    for (_, mut part) in parts {
        eventually("the part ends", async || !part.poll().await.unwrap().is_continued).await;
    }
}

#[tokio::test]
async fn a_member_with_a_rack_reads_all_partitions_from_the_replicas_there() {
    let nodes = cluster().await;
    let mut whole = Member::new(&nodes[0]).await;
    whole.request.rack = "rack-2".to_owned();
    let (node, mut part) = divide(&nodes, &mut whole, 1).await.remove(0);
    assert_eq!(node, 2);
    part.gets_nothing().await;
    let before = forwarded_pages(&nodes).await;
    assert!(before > 0, "the counter has another name");
    for offset in 0..10 {
        fill(&nodes[0], 3, 1).await;
        let mut records = Vec::new();
        while records.len() < 3 {
            records.append(&mut part.next().await);
        }
        records.sort_unstable();
        assert_eq!(records, [(0, offset), (1, offset), (2, offset)]);
    }
    assert_eq!(forwarded_pages(&nodes).await, before);
}
