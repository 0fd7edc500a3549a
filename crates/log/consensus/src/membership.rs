//! The members of a group, and their storage format.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::Bytes;
use highwater_types::{Gather as _, Incarnation};
use openraft::Membership;
use prost::Message;

/// The incarnations of a member. A membership contains at most one incarnation of each node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberInfo {
    /// The incarnation of the node's data directory.
    pub node_incarnation: Incarnation,
    /// The replica's own incarnation. Set if the replica rejoined its group as a new member or was added to
    /// an existing group.
    pub replica_incarnation: Option<Incarnation>,
}

impl MemberInfo {
    /// Creates the information for a member whose replica has no incarnation of its own.
    pub(crate) fn of_node(node_incarnation: Incarnation) -> Self {
        Self { node_incarnation, replica_incarnation: None }
    }

    /// Returns the incarnation that requests to this member must specify.
    pub(crate) fn incarnation(&self) -> Incarnation {
        self.replica_incarnation.unwrap_or(self.node_incarnation)
    }
}

#[derive(Clone, PartialEq, Message)]
struct MembershipMessage {
    /// The voters: one set, or two in a joint configuration.
    #[prost(message, repeated, tag = "1")]
    configs: Vec<Voters>,
    /// All voters and learners.
    #[prost(uint64, repeated, tag = "2")]
    nodes: Vec<u64>,
    /// Node incarnations, in the same order as `nodes`.
    #[prost(fixed64, repeated, tag = "3")]
    incarnations: Vec<u64>,
    /// Replica incarnations, in the same order as `nodes`, with 0 for a replica that has no incarnation. The
    /// list is empty if no replica has one.
    #[prost(fixed64, repeated, tag = "4")]
    replicas: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct Voters {
    #[prost(uint64, repeated, tag = "1")]
    nodes: Vec<u64>,
}

pub(crate) fn encode(membership: &Membership<u64, MemberInfo>) -> Bytes {
    let voters = |config: &BTreeSet<u64>| Voters { nodes: config.iter().copied().collect() };
    let message = MembershipMessage {
        configs: membership.get_joint_config().iter().map(voters).collect(),
        nodes: membership.nodes().map(|(node, _)| *node).collect(),
        incarnations: membership.nodes().map(|(_, info)| info.node_incarnation.0).collect(),
        replicas: match membership.nodes().any(|(_, info)| info.replica_incarnation.is_some()) {
            true => membership
                .nodes()
                .map(|(_, info)| info.replica_incarnation.map_or(0, |replica| replica.0))
                .collect(),
            false => Vec::new(),
        },
    };
    message.encode_to_vec().into()
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Membership<u64, MemberInfo>, io::Error> {
    let message = MembershipMessage::decode(bytes).map_err(io::Error::other)?;
    let (nodes, incarnations) = (message.nodes.len(), message.incarnations.len());
    if nodes != incarnations {
        return Err(io::Error::other(format!(
            "a membership of {nodes} nodes names {incarnations} incarnations"
        )));
    }
    let configs = message.configs.into_iter().map(|voters| voters.nodes.into_iter().gather()).collect();
    let replicas = match message.replicas.len() {
        0 => vec![0; nodes],
        len if len == nodes => message.replicas,
        len => return Err(io::Error::other(format!("a membership of {nodes} nodes names {len} replicas"))),
    };
    let infos = message.incarnations.into_iter().zip(replicas).map(|(incarnation, replica)| MemberInfo {
        node_incarnation: Incarnation(incarnation),
        replica_incarnation: (replica != 0).then_some(Incarnation(replica)),
    });
    let nodes: BTreeMap<u64, MemberInfo> = message.nodes.into_iter().zip(infos).gather();
    Membership::new(configs, nodes).map_err(|error| io::Error::other(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_membership_survives_its_persisted_form() {
        let nodes: BTreeMap<u64, MemberInfo> =
            (1..=4).map(|node| (node, MemberInfo::of_node(Incarnation(node << 60)))).collect();
        let joint = Membership::new(vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([2, 3, 4])], nodes).unwrap();
        assert_eq!(decode(&encode(&joint)).unwrap(), joint);
        let renewed =
            MemberInfo { replica_incarnation: Some(Incarnation(77)), ..MemberInfo::of_node(Incarnation(2)) };
        let nodes = BTreeMap::from([(1, MemberInfo::of_node(Incarnation(1))), (2, renewed)]);
        let one_renewed = Membership::new(vec![BTreeSet::from([1, 2])], nodes).unwrap();
        assert_eq!(decode(&encode(&one_renewed)).unwrap(), one_renewed);
        assert!(decode(&[0xff, 0xff]).is_err());
        // A node without an incarnation is invalid.
        assert!(decode(&[0x12, 0x01, 0x01]).is_err());
    }
}
