//! Nodes as recorded in the cluster metadata. Node liveness is tracked elsewhere, because it changes too often
//! to be replicated.

use std::collections::BTreeMap;
use std::fmt;

use highwater_types::{Incarnation, NodeId, TimestampMs};

use crate::cluster::FeatureLevel;

/// Mode of a node, as set by the operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub enum NodeMode {
    /// Holds replicas and leads partitions.
    #[default]
    Serving,
    /// About to restart. Leadership moves to other nodes, but replicas stay.
    Maintenance,
    /// About to be removed. Leadership and replicas move to other nodes, and no new replicas are assigned.
    Draining,
}

impl fmt::Display for NodeMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Serving => "serving",
            Self::Maintenance => "maintenance",
            Self::Draining => "draining",
        })
    }
}

/// A lasting problem of a node. The balancer records it, and moves replicas away from the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeTrouble {
    /// The node has not answered for `balance.dead.node.ms`.
    Dead,
    /// The node's disk has reached `disk.nearly.full.percent`.
    DiskNearlyFull,
    /// The node's disk takes no more records.
    DiskFull,
}

/// Registration data reported by a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeRegistration {
    /// Node id, at least 1.
    pub id: NodeId,
    /// Incarnation of the data directory. A wiped or replaced directory gets a new incarnation.
    pub incarnation: Incarnation,
    /// Addresses as `host:port`, by listener name.
    pub addresses: BTreeMap<String, String>,
    /// Rack of the node, if any. The replicas of a partition are spread across racks.
    pub rack: Option<String>,
    /// Newest feature level supported by the node's build.
    pub feature_level_newest: FeatureLevel,
    /// Time of the registration, by the node's clock.
    pub registered_at: TimestampMs,
}

/// A registered node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeRecord {
    /// Node id, at least 1.
    pub id: NodeId,
    /// Incarnation of the data directory at the last registration. Earlier incarnations can never rejoin.
    pub incarnation: Incarnation,
    /// Addresses as `host:port`, by listener name.
    pub addresses: BTreeMap<String, String>,
    /// Rack of the node, if any. The replicas of a partition are spread across racks.
    pub rack: Option<String>,
    /// Newest feature level supported by the node's build.
    pub feature_level_newest: FeatureLevel,
    /// Time of the last change to the registration, by the node's clock.
    pub registered_at: TimestampMs,
    /// Mode set by the operator. Does not change when the node registers again.
    pub mode: NodeMode,
    /// Time of the last mode change, by the proposer's clock. `None` if the mode was never changed.
    pub mode_since: Option<TimestampMs>,
    /// What the balancer has found wrong with the node.
    pub trouble: Option<NodeTrouble>,
    /// Whether an operator has given up this data directory. If the node returns with it, the consent ends.
    pub may_be_replaced: bool,
}

impl NodeRecord {
    /// Creates the record for a node that is new to the cluster or was removed earlier.
    pub(crate) fn new(said: &NodeRegistration) -> Self {
        Self {
            id: said.id,
            incarnation: said.incarnation,
            addresses: said.addresses.clone(),
            rack: said.rack.clone(),
            feature_level_newest: said.feature_level_newest,
            registered_at: said.registered_at,
            mode: NodeMode::Serving,
            mode_since: None,
            trouble: None,
            may_be_replaced: false,
        }
    }

    /// Returns the record updated with a new registration. The mode is preserved, and so is the trouble of the same disk.
    pub(crate) fn updated(&self, said: &NodeRegistration) -> Self {
        let is_same_disk = self.incarnation == said.incarnation;
        let trouble = self.trouble.filter(|trouble| is_same_disk && *trouble != NodeTrouble::Dead);
        Self { mode: self.mode, mode_since: self.mode_since, trouble, ..Self::new(said) }
    }

    /// Returns whether the cluster cannot count on the node to store anything.
    pub fn is_out_of_service(&self) -> bool {
        matches!(self.trouble, Some(NodeTrouble::Dead | NodeTrouble::DiskFull))
    }

    /// Returns true if the registration contains the same data as this record, apart from the time of
    /// registration.
    pub(crate) fn says_the_same(&self, said: &NodeRegistration) -> bool {
        *self == Self { registered_at: self.registered_at, ..self.updated(said) }
    }

    /// Returns the node's last registration.
    pub fn registration(&self) -> NodeRegistration {
        NodeRegistration {
            id: self.id,
            incarnation: self.incarnation,
            addresses: self.addresses.clone(),
            rack: self.rack.clone(),
            feature_level_newest: self.feature_level_newest,
            registered_at: self.registered_at,
        }
    }
}
