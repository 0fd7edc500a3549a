//! Reports how much of the cluster's metadata log each node has, as seen by the metadata leader.

use highwater_consensus::MemberStatus;
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::remote::{MetadataQuorum, MetadataReplica};
use highwater_types::{ErrorCode, NodeId};

use super::Admin;

impl Admin {
    /// Returns the replicas of the metadata. Asks the metadata leader if it is another node.
    ///
    /// # Errors
    /// Returns an error if there is no leader at the moment, or if it does not respond.
    pub async fn find_metadata_quorum(&self) -> Result<MetadataQuorum, BrokerError> {
        let leader = self.cluster.metadata_group().live_leader();
        match leader.and_then(|leader| self.cluster.reachable_node(leader)) {
            Some(leader) => self.remote.metadata_quorum(&leader.address).await,
            None => self.own_metadata_quorum(),
        }
    }

    /// Like [`Admin::find_metadata_quorum`], but asks no other node.
    ///
    /// # Errors
    /// Returns `NOT_LEADER` if this node is not the metadata leader.
    pub fn own_metadata_quorum(&self) -> Result<MetadataQuorum, BrokerError> {
        let message = "this node neither leads the cluster's metadata nor reaches its leader; try again";
        self.metadata_quorum().ok_or_else(|| BrokerError::new(ErrorCode::NotLeader, message))
    }

    fn metadata_quorum(&self) -> Option<MetadataQuorum> {
        let group = self.cluster.metadata_group();
        let (status, statuses) = (group.status(), group.member_statuses()?);
        let (_, last) = group.log().bounds();
        let (end, now) = (last.map_or(0, |last| last.index.0 + 1), self.clock.now());
        let host = self.replicas.host();
        let replica = |(node, member): (NodeId, MemberStatus)| MetadataReplica {
            node,
            is_voter: member.is_voter,
            log_end: end.saturating_sub(member.lag_entries),
            last_heard: match node == group.node() {
                true => Some(now),
                false => host.last_heard(node).map(|age| now.before(age)),
            },
        };
        let replicas: Vec<MetadataReplica> = statuses.into_iter().map(replica).collect();
        let mut voted: Vec<u64> =
            replicas.iter().filter(|replica| replica.is_voter).map(|replica| replica.log_end).collect();
        voted.sort_unstable();
        // The highest log end that a majority of the voters has reached.
        let high_watermark = voted.get(voted.len().saturating_sub(1) / 2).copied().unwrap_or(0);
        Some(MetadataQuorum {
            leader: group.node(),
            leader_epoch: status.term.into(),
            high_watermark,
            replicas,
        })
    }
}
