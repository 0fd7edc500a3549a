//! Cluster operations: creating and filling topics, changing node modes and moving replicas.

use std::time::Duration;

use bytes::Bytes;
use highwater_client::v1::{self, NodeMode, plan_reassignment_request::Goal};
use highwater_client::{Client, ProducerConfig, ProducerRecord};
use highwater_harness::Wait;
use highwater_types::NodeId;
use tokio::time::Instant;

use crate::BenchError;

/// Time limit for a mode change or a replica move.
const TIMEOUT: Duration = Duration::from_secs(300);
/// How long to measure the maximum rate.
const RATE_TIME: Duration = Duration::from_secs(5);
/// Interval between checks of the elapsed time, in records.
const RECORDS_PER_CHECK: usize = 256;

/// Creates a topic with `durability=fsync`.
///
/// # Errors
/// Returns an error if the cluster rejects the topic.
pub async fn create_topic(
    client: &Client,
    name: &str,
    partitions: u32,
    replicas: usize,
) -> Result<(), BenchError> {
    let request = v1::CreateTopicRequest {
        name: name.to_owned(),
        partitions,
        replication_factor: u32::try_from(replicas).unwrap_or(u32::MAX),
        configs: [("durability".to_owned(), "fsync".to_owned())].into(),
        ..v1::CreateTopicRequest::default()
    };
    client.admin().create_topic(request).await?;
    Ok(())
}

/// Produces `bytes` bytes of data, in records with values of `value_bytes` bytes.
///
/// # Errors
/// Returns an error if a record is not acknowledged.
pub async fn fill(client: &Client, topic: &str, bytes: usize, value_bytes: usize) -> Result<(), BenchError> {
    let producer = client.producer(ProducerConfig::default())?;
    let value = Bytes::from(vec![b'x'; value_bytes]);
    for _ in 0..bytes / value_bytes.max(1) {
        drop(producer.send(topic, ProducerRecord::value(value.clone())).await?);
    }
    producer.close().await?;
    Ok(())
}

/// Measures the maximum rate of a single producer, in records per second.
///
/// # Errors
/// Returns an error if a record is not acknowledged.
pub async fn max_produce_rate(client: &Client, topic: &str, value_bytes: usize) -> Result<f64, BenchError> {
    let producer = client.producer(ProducerConfig::default())?;
    let value = Bytes::from(vec![b'x'; value_bytes]);
    let (began, mut records) = (Instant::now(), 0);
    while began.elapsed() < RATE_TIME {
        for _ in 0..RECORDS_PER_CHECK {
            drop(producer.send(topic, ProducerRecord::value(value.clone())).await?);
        }
        records += RECORDS_PER_CHECK;
    }
    producer.flush().await?;
    let seconds = began.elapsed().as_secs_f64();
    producer.close().await?;
    Ok(records as f64 / seconds)
}

/// Changes a node's mode and waits until the change has taken effect.
///
/// # Errors
/// Returns an error if the cluster rejects the mode, or if the change takes too long.
pub async fn set_node_mode(client: &Client, node: usize, mode: NodeMode) -> Result<(), BenchError> {
    let node_id = NodeId(node as u64);
    let admin = client.admin();
    admin.set_node_mode(v1::SetNodeModeRequest { node_id: node_id.0, mode: mode.into() }).await?;
    let wait = Wait::within(TIMEOUT, &format!("node {node} is in mode {}", mode.as_str_name()));
    loop {
        let progress = admin.describe_node(node_id).await?.progress.unwrap_or_default();
        if progress.is_done {
            return Ok(());
        }
        wait.pause()
            .await
            .map_err(|source| BenchError::NotDone { source, waits_for: format!("{progress:?}") })?;
    }
}

/// Result of moving a replica.
#[derive(Debug, Clone, Copy)]
pub struct ReplicaMove {
    /// Node that the replica was moved from.
    pub from: usize,
    /// Node that the replica was moved to.
    pub to: usize,
    /// The partition's other follower, whose replica stays where it is.
    pub follower: usize,
}

/// Moves a follower to a node that has no replica of the partition yet, and waits until the move is complete.
/// The topic must have a single partition.
///
/// # Errors
/// Returns an error if the cluster rejects the move, or if the move takes too long.
pub async fn move_replica(client: &Client, topic: &str) -> Result<ReplicaMove, BenchError> {
    let admin = client.admin();
    let status = admin.cluster_status().await?;
    let described = admin.describe_topic(topic, false).await?;
    let partition = described.partitions.into_iter().next().unwrap_or_default();
    let replicas = partition.replica_node_ids;
    let followers: Vec<u64> =
        replicas.iter().copied().filter(|node| Some(*node) != partition.leader_node_id).collect();
    let free = status.nodes.iter().map(|node| node.node_id).find(|node| !replicas.contains(node));
    let ([from, follower, ..], Some(to)) = (&followers[..], free) else {
        return Err(BenchError::NoMove { replicas });
    };
    let moved = replicas.iter().map(|node| if node == from { to } else { *node }).collect();
    let assignment = v1::PartitionAssignment {
        topic: topic.to_owned(),
        replica_node_ids: moved,
        ..v1::PartitionAssignment::default()
    };
    let goal = Goal::Assignment(v1::AssignmentGoal { partitions: vec![assignment] });
    let planned = admin.plan_reassignment(goal).await?;
    let request = v1::ApplyReassignmentRequest { plan: planned.plan, validate_only: false };
    admin.apply_reassignment(request).await?;
    let wait = Wait::within(TIMEOUT, &format!("a replica of {topic} has moved"));
    loop {
        let listed = admin.list_reassignments().await?;
        let Some(under_way) = listed.reassignments.first() else { break };
        wait.pause()
            .await
            .map_err(|source| BenchError::NotDone { source, waits_for: under_way.waits_for.clone() })?;
    }
    let number = |node: u64| usize::try_from(node).unwrap_or(usize::MAX);
    Ok(ReplicaMove { from: number(*from), to: number(to), follower: number(*follower) })
}
