//! Describes the cluster and its health, and changes its settings.

use std::net::SocketAddr;

use super::backups::backup_status;
use super::nodes::{ids, node_status};
use crate::convert::node_report::count;
use crate::convert::topic_description::config;
use highwater_broker::{ClusterStatus, PartitionProblem, SettingChanges, SettingsScope};
use highwater_proto::v1;
use highwater_types::Gather as _;
use highwater_types::limits::PROBLEMS_PER_ANSWER_MAX;

use super::{AdminCall, AnyUser, Call, Reply};
use crate::to;

/// Every client needs the addresses of the nodes, so a login is enough.
impl AdminCall for v1::DescribeClusterRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        call.catch_up(self.min_metadata_version).await?;
        let mut cluster = call.session.cluster().describe()?;
        // A single node that advertises all its addresses is to be reached where the client has reached it already,
        // also through a port that a container engine has chosen.
        if let ([(_, own)], Some(dialled)) = (&cluster.nodes[..], &call.context.dialled)
            && own.parse::<SocketAddr>().is_ok_and(|own| own.ip().is_unspecified())
        {
            cluster.external_addresses = vec![(own.clone(), dialled.to_string())];
        }
        let nodes = cluster.nodes.into_iter().map(|(node, address)| v1::NodeDescription {
            node_id: node.0,
            address,
            rack: call.session.cluster().rack_of(node).unwrap_or_default(),
        });
        let recoveries = cluster.recoveries.into_iter().map(|recovery| v1::ClusterRecovery {
            cluster_id_before: recovery.was.to_string(),
            node_id: recovery.node.0,
            at_ms: recovery.at.0,
        });
        Ok(v1::DescribeClusterResponse {
            cluster_id: cluster.cluster_id.to_string(),
            nodes: nodes.collect(),
            controller_node_id: cluster.controller.map(|node| node.0),
            metadata_version: cluster.metadata_version,
            answering_node_id: cluster.answering_node.0,
            server_version: env!("CARGO_PKG_VERSION").to_owned(),
            recoveries: recoveries.collect(),
            external_addresses: cluster.external_addresses.into_iter().collect(),
        })
    }
}

impl AdminCall for v1::GetClusterStatusRequest {
    type Right = to::DescribeCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        call.catch_up(self.min_metadata_version).await?;
        let status = call.broker().admin().cluster_status().await?;
        Ok(cluster_status(status, call.broker().backups().backup_status().await.map(backup_status)))
    }
}

impl AdminCall for v1::DescribeClusterSettingsRequest {
    type Right = to::DescribeClusterSettings;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        call.catch_up(self.min_metadata_version).await?;
        Ok(v1::DescribeClusterSettingsResponse {
            settings: call.cluster_settings().into_iter().map(config).collect(),
        })
    }
}

impl AdminCall for v1::AlterClusterSettingsRequest {
    type Right = to::AlterClusterSettings;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let changes = SettingChanges { set: self.set.into_iter().gather(), reset: self.reset };
        let metadata_version = call.alter_settings(SettingsScope::Cluster, changes, false).await?;
        Ok(v1::AlterClusterSettingsResponse { metadata_version })
    }
}

fn cluster_status(status: ClusterStatus, backup: Option<v1::BackupStatus>) -> v1::GetClusterStatusResponse {
    let is_healthy = status.is_healthy();
    v1::GetClusterStatusResponse {
        cluster_id: status.cluster_id.to_string(),
        cluster_name: status.cluster_name,
        feature_level: status.feature_level,
        is_healthy,
        controller_node_id: status.controller.map(|node| node.0),
        metadata_voter_ids: status.metadata_voters.into_iter().map(|node| node.0).collect(),
        metadata_version: status.metadata_version,
        answering_node_id: status.answering_node.0,
        nodes: status.nodes.into_iter().map(node_status).collect(),
        topics: count(status.topics),
        partitions: status.partitions,
        unavailable: Some(problems(status.unavailable)),
        under_replicated: Some(problems(status.under_replicated)),
        quarantined: Some(problems(status.quarantined)),
        reassignments: count(status.reassignments),
        awaited_node_ids: ids(status.awaited),
        unmatchable_rules: status.unmatchable_rules,
        joining_node_ids: ids(status.joining),
        backup,
        balancing: Some(v1::Balancing {
            is_enabled: status.balancing.is_enabled,
            is_balanced: status.balancing.is_enabled && status.balancing.activities.is_empty(),
            pinned_partitions: count(status.balancing.pinned_partitions),
            activities: status.balancing.activities,
        }),
    }
}

fn problems(problems: Vec<PartitionProblem>) -> v1::PartitionProblems {
    let total = count(problems.len());
    let first = problems.into_iter().take(PROBLEMS_PER_ANSWER_MAX);
    let partitions = first.map(|problem| v1::PartitionProblem {
        topic: problem.topic,
        topic_id: problem.id.topic.to_string(),
        partition: problem.id.index.0,
        leader_node_id: problem.leader.map(|node| node.0),
        node_ids: ids(problem.nodes),
        reason: problem.reason,
        is_lost: problem.is_lost,
        has_survivor: problem.has_survivor,
        has_one_replica: problem.has_one_replica,
    });
    v1::PartitionProblems { count: total, partitions: partitions.collect() }
}
