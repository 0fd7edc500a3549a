//! Divides the partitions of a member by the nodes that have their records, so that no node forwards its polls.
//!
//! For example, a member owns partitions 0 to 3, of which node 1 leads 0 and 3, and node 2 the others. It gets two tokens,
//! and keeps a poll waiting at each node. In the rack of node 3, which follows all four, it would get one token instead.
//!
//! Invariant: each partition of the member is in exactly one part.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_broker::BrokerError;
use highwater_proto::v1;
use highwater_records::murmur2;
use highwater_types::{NodeId, PartitionIndex};
use tokio::time::timeout;

use super::token::{Owned, Token};
use crate::ReadSession;

/// The member holds a page for each part. With more nodes, a part's node forwards for some others.
pub(super) const PARTS_MAX: usize = 6;
/// A leader that does not answer must not hold up the part's other partitions for long.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_millis(250);

/// What the token of a part has besides its partitions.
#[derive(Clone, Copy, prost::Message)]
pub(super) struct Part {
    /// Only the first part waits at the coordinator for a rebalance.
    #[prost(bool, tag = 1)]
    pub(super) is_first: bool,
    /// See [`placement`].
    #[prost(fixed32, tag = 2)]
    placement: u32,
    /// The node that has sent the part's last heartbeat, or 0.
    #[prost(uint64, tag = 3)]
    heartbeat_node: u64,
    /// When that began by the node's clock, in milliseconds since the Unix epoch.
    #[prost(int64, tag = 4)]
    heartbeat_at_ms: i64,
}

impl Part {
    /// As a field of a token.
    pub(super) const BYTES_MAX: usize = 32;

    /// Returns `None` if this node's clock cannot tell.
    pub(super) fn heartbeat_age(self, session: &ReadSession) -> Option<Duration> {
        let age_ms = session.broker.clock().now().0.checked_sub(self.heartbeat_at_ms)?.try_into().ok()?;
        (self.heartbeat_node == session.broker.cluster().node().0).then(|| Duration::from_millis(age_ms))
    }
}

/// Returns the parts that continue behind the page of a member's token.
pub(super) fn divide(
    session: &ReadSession,
    whole: &Token,
    rack: &str,
) -> Result<Vec<v1::PollPart>, BrokerError> {
    let mut by_reader: BTreeMap<Option<NodeId>, Vec<Owned>> = BTreeMap::new();
    for owned in &whole.owned {
        let reader = leader_and_reader(session, whole, owned, rack).map(|(_, reader)| reader);
        by_reader.entry(reader).or_default().push(*owned);
    }
    // Partitions without a leader come last.
    let mut parts: Vec<_> = by_reader.into_iter().rev().collect();
    for (place, (_, owned)) in parts.split_off(parts.len().min(PARTS_MAX)).into_iter().enumerate() {
        parts[place % PARTS_MAX].1.extend(owned);
    }
    let to_part = |(place, (reader, owned)): (usize, (Option<NodeId>, _))| {
        let mut token = whole.clone();
        token.owned = owned;
        token.part =
            Some(Part { is_first: place == 0, placement: placement(session, &token, rack), ..Part::default() });
        Ok(v1::PollPart { token: token.to_text()?, node_id: reader.map_or(0, |node| node.0) })
    };
    parts.into_iter().enumerate().map(to_part).collect()
}

/// Notes that a heartbeat begins. Returns false if the token is that of a part whose partitions have moved.
pub(super) async fn check_in(session: &ReadSession, token: &mut Token, rack: &str) -> bool {
    let Some(part) = token.part else { return true };
    if placement(session, token, rack) != part.placement {
        return false;
    }
    let (heartbeat_node, heartbeat_at_ms) = (session.broker.cluster().node().0, session.broker.clock().now().0);
    if heartbeat_node != part.heartbeat_node && is_near(session, token, rack) {
        announce(session, token).await;
    }
    token.part = Some(Part { heartbeat_node, heartbeat_at_ms, ..part });
    true
}

/// Returns whether the token is that of a part, and this node is in the client's rack.
pub(super) fn is_near(session: &ReadSession, token: &Token, rack: &str) -> bool {
    let cluster = session.broker.cluster();
    token.part.is_some() && !rack.is_empty() && cluster.rack_of(cluster.node()).as_deref() == Some(rack)
}

/// Tells the other leaders that the part will be read here.
async fn announce(session: &ReadSession, token: &Token) {
    let (calls, mut by_leader) = (session.leader_calls(), BTreeMap::new());
    for owned in &token.owned {
        let topic = token.topic_of(owned).name.clone();
        let Some(leader) = calls.partition_leader(&topic, owned.partition) else { continue };
        let (_, partitions) = by_leader.entry(leader.node).or_insert((leader, Vec::new()));
        partitions.push(v1::FetchPartition { topic, partition: owned.partition, ..Default::default() });
    }
    let announce = async |(leader, partitions)| calls.announce_follower_reader(&leader, partitions).await;
    // After a failure, records only arrive a little later.
    let _ = timeout(ANNOUNCE_TIMEOUT, join_all(by_leader.into_values().map(announce))).await;
}

/// Returns a number that changes when a partition gets another leader or reader, but not with the order of their turns.
fn placement(session: &ReadSession, token: &Token, rack: &str) -> u32 {
    let of_partition = |owned: &Owned| {
        let (leader, reader) = leader_and_reader(session, token, owned, rack).unwrap_or((NodeId(0), NodeId(0)));
        murmur2(
            [owned.topic.into(), owned.partition.into(), leader.0, reader.0]
                .map(u64::to_le_bytes)
                .as_flattened(),
        )
    };
    token.owned.iter().map(of_partition).fold(0, u32::wrapping_add)
}

fn leader_and_reader(
    session: &ReadSession,
    token: &Token,
    owned: &Owned,
    rack: &str,
) -> Option<(NodeId, NodeId)> {
    session.broker.partitions().leader_and_reader(
        &token.topic_of(owned).name,
        PartitionIndex(owned.partition),
        rack,
    )
}
