//! `DescribeTopics`, with data from other nodes: offsets and lag from the leaders, and the state of each replica from the
//! node that stores it. Each node is queried only once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use highwater_broker::{BrokerError, LeaderHint};
use highwater_proto::v1;
use highwater_proto::v1::describe_topics_result::Result as Described;
use highwater_types::{ErrorCode, Gather as _, NodeId, limits};

use crate::Session;
use crate::convert::broker_error::detail;
use crate::convert::topic_description::description;
use crate::forward::{Forwarding, Origin, Within};
use crate::leader_calls::Effect;
use crate::leader_calls::{LeaderCalls, Place};

/// Timeout for querying a node that leads one of the partitions.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for querying a node that has replicas but leads none of the partitions.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(1);

/// Query to one node.
#[derive(Default)]
struct NodeQuery {
    names: BTreeSet<String>,
    /// Whether the queried node leads one of the partitions, according to this node's metadata.
    leads: bool,
}

/// Response from a node, by topic name and partition number.
type NodeAnswer = Result<BTreeMap<(String, u32), v1::PartitionDescription>, BrokerError>;

impl Session {
    /// Describes topics for a sender who has that right. If the request includes offsets, asks the nodes that have their replicas.
    pub(crate) fn describe_topics(
        &self,
        request: v1::DescribeTopicsRequest,
    ) -> BoxFuture<'_, Result<v1::DescribeTopicsResponse, BrokerError>> {
        Box::pin(async move {
            let (asked, max) = (request.names.len(), limits::TOPICS_PER_PAGE_MAX);
            if asked == 0 || asked > max {
                let message = format!("the request has {asked} names; it must have 1 to {max}");
                return Err(BrokerError::invalid_request(message));
            }
            self.cluster().wait_for_version(request.min_metadata_version).await?;
            let (calls, mut patience) = (self.leader_calls(), self.patience());
            loop {
                let metadata_version = self.cluster().version();
                let mut results: Vec<_> = request
                    .names
                    .iter()
                    .map(|name| self.describe_here(name, request.include_offsets))
                    .collect();
                let asks_leaders = self.origin == Origin::Client && request.include_offsets;
                if asks_leaders {
                    add_remote_state(self, &mut results).await;
                }
                if !(asks_leaders
                    && topics(&mut results).any(|topic| awaits_election(calls, topic))
                    && patience.pause().await)
                {
                    return Ok(v1::DescribeTopicsResponse { results, metadata_version });
                }
            }
        })
    }

    fn describe_here(&self, name: &str, include_offsets: bool) -> v1::DescribeTopicsResult {
        let result = match self.broker.topics().describe(name, include_offsets) {
            Ok(topic) => Described::Topic(description(topic)),
            Err(error) => Described::Error(detail(error)),
        };
        v1::DescribeTopicsResult { name: name.to_owned(), result: Some(result) }
    }
}

fn awaits_election(calls: LeaderCalls<'_>, topic: &v1::TopicDescription) -> bool {
    topic.partitions.iter().any(|partition| {
        let code = partition.error.as_ref().and_then(v1::ErrorDetail::error_code);
        code.is_some_and(|code| {
            calls.may_repeat(Place::Partition(&topic.name, partition.partition), Effect::Read, code)
        })
    })
}

/// Adds the data that other nodes report. The leaders report the offsets, leader epoch and lag of their
/// partitions, or an error if these are unknown. Each node reports the state of its own replicas.
async fn add_remote_state(session: &Session, results: &mut [v1::DescribeTopicsResult]) {
    let mut names: BTreeMap<(u64, String), NodeQuery> = BTreeMap::new();
    for topic in topics(results) {
        for partition in &topic.partitions {
            if let Some(leader) = led_elsewhere(partition) {
                let asked = names.entry((leader.node_id, leader.address.clone())).or_default();
                asked.leads = true;
                asked.names.insert(topic.name.clone());
            }
            let others = partition
                .replicas
                .iter()
                .filter_map(|replica| session.broker.cluster().reachable_node(NodeId(replica.node_id)));
            for other in others {
                names.entry((other.node.0, other.address)).or_default().names.insert(topic.name.clone());
            }
        }
    }
    if names.is_empty() {
        return;
    }
    let asked = names.into_iter().map(|((node, address), asked)| async move {
        let node = LeaderHint { node: NodeId(node), address };
        let told = session.leader_calls().while_reachable(&node, ask(&session.forwarding, &node, asked)).await;
        ((node.node.0, node.address), told)
    });
    let told: BTreeMap<(u64, String), NodeAnswer> = join_all(asked).await.into_iter().gather();
    for topic in topics(results) {
        for partition in &mut topic.partitions {
            if let Some(leader) = led_elsewhere(partition)
                && let Some(told) = told.get(&(leader.node_id, leader.address.clone()))
            {
                add_leader_state(partition, &topic.name, told);
            }
            for ((node, _), told) in &told {
                let told =
                    told.as_ref().ok().and_then(|told| told.get(&(topic.name.clone(), partition.partition)));
                if let Some(told) = told {
                    add_own_state(partition, *node, told);
                }
            }
        }
    }
}

/// Adds the state that a node reports about its own replica.
fn add_own_state(partition: &mut v1::PartitionDescription, node: u64, told: &v1::PartitionDescription) {
    let own = |replica: &&v1::ReplicaDescription| replica.node_id == node;
    let Some(own) = told.replicas.iter().find(own) else { return };
    if let Some(replica) = partition.replicas.iter_mut().find(|replica| replica.node_id == node) {
        replica.high_watermark = own.high_watermark;
        replica.quarantine_reason.clone_from(&own.quarantine_reason);
        replica.quarantined_ranges.clone_from(&own.quarantined_ranges);
    }
}

fn topics(results: &mut [v1::DescribeTopicsResult]) -> impl Iterator<Item = &mut v1::TopicDescription> {
    results.iter_mut().filter_map(|result| match &mut result.result {
        Some(Described::Topic(topic)) => Some(topic),
        _ => None,
    })
}

fn led_elsewhere(partition: &v1::PartitionDescription) -> Option<&v1::LeaderHint> {
    let error = partition.error.as_ref()?;
    error.leader.as_ref().filter(|_| error.error_code() == Some(ErrorCode::NotLeader))
}

fn add_leader_state(partition: &mut v1::PartitionDescription, topic: &str, told: &NodeAnswer) {
    match told {
        // The queried node reported the offsets, an error or a different leader.
        Ok(told) => {
            if let Some(told) = told.get(&(topic.to_owned(), partition.partition)) {
                partition.leader_node_id = told.leader_node_id;
                partition.leader_epoch = told.leader_epoch;
                partition.offsets = told.offsets;
                add_replicas(partition, told);
                partition.error = told.error.clone();
            }
        }
        Err(error) => {
            let index = highwater_types::PartitionIndex(partition.partition);
            partition.error = Some(detail(error.clone().with_topic(topic).with_partition(index)));
        }
    }
}

/// Replaces the replica states with those from the leader. Keeps this node's own `last_seen_ms` values.
fn add_replicas(partition: &mut v1::PartitionDescription, told: &v1::PartitionDescription) {
    let seen: BTreeMap<u64, Option<u64>> =
        partition.replicas.iter().map(|replica| (replica.node_id, replica.last_seen_ms)).gather();
    if !told.replicas.iter().any(|replica| replica.is_leader) {
        return;
    }
    partition.replicas.clone_from(&told.replicas);
    for replica in &mut partition.replicas {
        replica.last_seen_ms = seen.get(&replica.node_id).copied().unwrap_or(replica.last_seen_ms);
    }
}

async fn ask(forwarding: &Forwarding, leader: &LeaderHint, asked: NodeQuery) -> NodeAnswer {
    let deadline = if asked.leads { FORWARD_TIMEOUT } else { REPLICA_TIMEOUT };
    let request = v1::DescribeTopicsRequest {
        names: asked.names.into_iter().collect(),
        include_offsets: true,
        ..v1::DescribeTopicsRequest::default()
    };
    let answer = forwarding.call(leader, Effect::Read, request, Within::work(deadline)).await?;
    let topics = answer.results.into_iter().filter_map(|result| match result.result {
        Some(Described::Topic(topic)) => Some(topic),
        _ => None,
    });
    Ok(topics
        .flat_map(|topic| {
            let name = topic.name;
            topic.partitions.into_iter().map(move |partition| ((name.clone(), partition.partition), partition))
        })
        .gather())
}
