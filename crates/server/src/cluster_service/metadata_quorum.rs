//! Converts the state of the metadata's replicas to its message between nodes, and back.

use highwater_broker::{MetadataQuorum, MetadataReplica};
use highwater_proto::internal::v1;
use highwater_types::{LeaderEpoch, NodeId, TimestampMs};

pub(crate) fn write_quorum(quorum: MetadataQuorum) -> v1::DescribeMetadataQuorumResponse {
    let replica = |replica: MetadataReplica| v1::MetadataReplica {
        node_id: replica.node.0,
        is_voter: replica.is_voter,
        log_end: replica.log_end,
        last_heard_ms: replica.last_heard.map(|heard| heard.0),
    };
    v1::DescribeMetadataQuorumResponse {
        leader_node_id: quorum.leader.0,
        leader_epoch: quorum.leader_epoch.0,
        high_watermark: quorum.high_watermark,
        replicas: quorum.replicas.into_iter().map(replica).collect(),
    }
}

pub(crate) fn read_quorum(quorum: v1::DescribeMetadataQuorumResponse) -> MetadataQuorum {
    let replica = |replica: v1::MetadataReplica| MetadataReplica {
        node: NodeId(replica.node_id),
        is_voter: replica.is_voter,
        log_end: replica.log_end,
        last_heard: replica.last_heard_ms.map(TimestampMs),
    };
    MetadataQuorum {
        leader: NodeId(quorum.leader_node_id),
        leader_epoch: LeaderEpoch(quorum.leader_epoch),
        high_watermark: quorum.high_watermark,
        replicas: quorum.replicas.into_iter().map(replica).collect(),
    }
}
