//! Reports how up to date a stopped node's copy of each Raft group is, for comparison with other surviving
//! nodes.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cli::error::CliError;
use highwater_cli::output::{Table, name_list};
use highwater_server::LogSummary;
use highwater_types::{ClusterId, NodeId, PartitionId, PartitionIndex, RaftGroupId};
use serde_json::{Value, json};

use super::stopped_node::StoppedNode;

pub(super) struct Report {
    pub(super) node: NodeId,
    pub(super) cluster: ClusterId,
    groups: Vec<GroupReport>,
    /// Partitions without readable data on this node.
    absent: Vec<String>,
}

struct GroupReport {
    name: String,
    next_offset: Option<i64>,
    /// Damaged records that only another node can supply.
    damaged_records: i64,
    standing: Result<LogSummary, String>,
}

impl Report {
    pub(super) fn of(node: &StoppedNode) -> Result<Self, CliError> {
        let identity = node.identity();
        let image = node.metadata().ok();
        let mut names = BTreeMap::new();
        let groups = node.groups();
        let has_entries = |standing: &LogSummary| standing.last.is_some();
        let begun = groups.iter().filter(|(_, standing)| standing.as_ref().is_ok_and(has_entries));
        let begun: BTreeSet<RaftGroupId> = begun.map(|(log, _)| log.id()).collect();
        let mut absent = Vec::new();
        for topic in image.iter().flat_map(|image| image.topics()) {
            names.insert(topic.id, topic.name.to_string());
            for index in (0..).take(topic.partitions.len()) {
                let id = PartitionId { topic: topic.id, index: PartitionIndex(index) };
                if !begun.contains(&RaftGroupId::Partition(id)) {
                    absent.push(format!("{}-{index}", topic.name));
                }
            }
        }
        let name = |id: RaftGroupId| match id {
            RaftGroupId::Metadata => "metadata".to_owned(),
            RaftGroupId::Partition(id) => match names.get(&id.topic) {
                Some(topic) => format!("{topic}-{}", id.index),
                None => id.to_string(),
            },
        };
        let groups = groups.into_iter().map(|(log, standing)| GroupReport {
            name: name(log.id()),
            next_offset: log.segments().map(|_| log.watermarks().log_end().0),
            damaged_records: log
                .lost_batches()
                .iter()
                .map(|lost| lost.offsets.end.0 - lost.offsets.start.0)
                .sum(),
            standing,
        });
        let groups = groups.collect();
        Ok(Self { node: identity.node, cluster: identity.cluster, groups, absent })
    }

    /// Returns all other nodes that are voters in at least one of the groups.
    fn others(&self) -> BTreeSet<NodeId> {
        let standings = self.groups.iter().filter_map(|group| group.standing.as_ref().ok());
        let voters = standings.flat_map(|standing| standing.voters.iter().map(|voter| voter.node));
        voters.filter(|voter| *voter != self.node).collect()
    }

    pub(super) fn render(&self) -> String {
        let mut table = Table::new(&["GROUP", "TERM", "LAST", "COMMITTED", "NEXT OFFSET", "VOTERS"]);
        for GroupReport { name, next_offset, standing, .. } in &self.groups {
            let offset = next_offset.map_or_else(|| "-".to_owned(), |offset| offset.to_string());
            let row = match standing {
                Ok(standing) => {
                    let id = |id: Option<highwater_storage::LogId>| {
                        id.map_or_else(|| "-".to_owned(), |id| id.to_string())
                    };
                    let voters: Vec<String> =
                        standing.voters.iter().map(|voter| voter.node.to_string()).collect();
                    let (last, committed) = (id(standing.last), id(standing.committed));
                    vec![name.clone(), standing.term.to_string(), last, committed, offset, voters.join(",")]
                }
                Err(reason) => {
                    let dash = || "-".to_owned();
                    vec![name.clone(), dash(), dash(), dash(), offset, format!("out of service: {reason}")]
                }
            };
            table.row(row);
        }
        let damage = |group: &GroupReport| {
            let GroupReport { name, damaged_records, .. } = group;
            format!("{name} has damaged records ({damaged_records}). A recovery from this node loses them.\n")
        };
        let damaged: String =
            self.groups.iter().filter(|group| group.damaged_records > 0).map(damage).collect();
        format!(
            "node {} of cluster {}\n\n{}\nThe survivor with the highest LAST (term/index, compared in this order) has the most data.\n{damaged}",
            self.node,
            self.cluster,
            table.render()
        )
    }

    /// Returns a warning about the potential data loss.
    pub(super) fn warning(&self) -> String {
        let lost: Vec<String> = self.others().iter().map(ToString::to_string).collect();
        let absent = match self.absent.len() {
            0 => String::new(),
            count => {
                let names = name_list(&self.absent, count, 5);
                format!(
                    "  - all records of {count} partitions that have no data on this node ({names}); they stay unavailable until they are deleted\n"
                )
            }
        };
        format!(
            "\nUNSAFE: node {node} becomes the only voter of these groups, and the cluster continues from its data under a new id.\n\
             Nodes given up: {lost}. What may be lost:\n  \
             - all their records after LAST, acknowledged or not, because this node never received them\n{absent}\
             Records between COMMITTED and LAST become committed, acknowledged or not.\n\
             Do this only if a majority of the voters is lost permanently, and on one node only.\n\
             If all nodes came back from snapshots, use --snapshot instead, which keeps the records of all of them.\n",
            node = self.node,
            lost = if lost.is_empty() { "none".to_owned() } else { lost.join(", ") },
        )
    }

    pub(super) fn to_json(&self) -> Value {
        let id = |id: Option<highwater_storage::LogId>| {
            id.map(|id| json!({ "term": id.term.0, "index": id.index.0 }))
        };
        let groups = self.groups.iter().map(|group| match &group.standing {
            Ok(standing) => json!({
                "group": group.name,
                "term": standing.term.0,
                "last": id(standing.last),
                "committed": id(standing.committed),
                "next_offset": group.next_offset,
                "damaged_records": group.damaged_records,
                "voters": standing.voters.iter().map(|voter| voter.node.0).collect::<Vec<_>>(),
            }),
            Err(reason) => json!({ "group": group.name, "out_of_service": reason }),
        });
        json!({
            "node_id": self.node.0,
            "cluster_id": self.cluster.to_string(),
            "groups": groups.collect::<Vec<_>>(),
            "partitions_absent": self.absent,
        })
    }
}
