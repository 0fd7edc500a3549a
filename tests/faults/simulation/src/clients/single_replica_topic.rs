//! A topic with a single replica, for runs in which a node's disk is emptied. If the replica is lost, the
//! topic must become unavailable instead of restarting as an empty topic.

use std::time::Duration;

use highwater_checker::Violation;
use highwater_client::v1::{CreateTopicRequest, OffsetPlace, ReplaceNodeRequest};
use highwater_client::{Client, ClientError, ProducerConfig, ProducerRecord};
use highwater_types::{Offset, PartitionIndex};
use tokio::time::{sleep, timeout};

use super::{CALL_TIMEOUT, Shared, operator};

const TOPIC: &str = "lone";
/// Timeout for writing to the topic during the check.
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);

/// Creates the topic, writes to it, and remembers which node has its replica.
pub(super) async fn prepare(shared: &Shared, client: &Client) {
    if !shared.load.has_operator {
        // The check expects the replica to stay on its node.
        operator::change_settings(client, &[("balance.enable", "false")]).await;
    }
    loop {
        let request = CreateTopicRequest {
            name: TOPIC.to_owned(),
            partitions: 1,
            replication_factor: 1,
            ..CreateTopicRequest::default()
        };
        // Ignore errors, because a previous attempt may have created the topic.
        let _ = timeout(CALL_TIMEOUT, client.admin().create_topic(request)).await;
        if let Ok(Ok(())) = timeout(CALL_TIMEOUT, produce(client)).await
            && let Ok(Ok(topic)) = timeout(CALL_TIMEOUT, client.admin().describe_topic(TOPIC, false)).await
        {
            let first = topic.partitions.first();
            *shared.single_replica_node.lock() =
                first.and_then(|first| first.replica_node_ids.first().copied());
            return;
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// Checks that the topic still has its record.
pub(super) async fn check_kept(shared: &Shared, client: &Client) {
    let ends = client.admin().offsets(TOPIC, &[PartitionIndex(0)], OffsetPlace::Latest).await;
    if !matches!(ends.as_deref(), Ok([Some(end)]) if *end > Offset::ZERO) {
        shared.add(Violation::Lost, format!("{TOPIC}: its record is gone: {ends:?}"));
    }
}

/// Returns the node that has lost the only replica with its disk. It cannot join until [`check`] consents.
pub(super) fn node_awaiting_consent(shared: &Shared) -> Option<u64> {
    let (node, emptied) = (*shared.single_replica_node.lock(), *shared.emptied.lock());
    node.filter(|_| node == emptied)
}

/// If the disk with the only replica was emptied, consents to the node's replacement. Then checks that the topic rejects
/// records.
pub(super) async fn check(shared: &Shared, client: &Client) {
    let Some(node_id) = node_awaiting_consent(shared) else { return };
    let consent = ReplaceNodeRequest { node_id, incarnation: String::new() };
    while let Err(error) = client.admin().replace_node(consent.clone()).await {
        shared.trace.note(format_args!("node {node_id} cannot be replaced: {error}"));
        sleep(Duration::from_millis(200)).await;
    }
    if matches!(timeout(WRITE_TIMEOUT, produce(client)).await, Ok(Ok(()))) {
        let what =
            format!("{TOPIC}: the only replica is lost, but the topic accepts records as if it were new");
        shared.add(Violation::Lost, what);
    }
}

async fn produce(client: &Client) -> Result<(), ClientError> {
    let producer = client.producer(ProducerConfig::default())?;
    producer.send(TOPIC, ProducerRecord::value("one")).await?.wait().await.map(drop)
}
