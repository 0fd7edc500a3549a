//! Creates this node's status report: disk usage, the partitions that the node leads, and replicas with
//! problems.

use highwater_consensus::RaftGroup;
use highwater_controller::PartitionPhase;
use highwater_types::limits;

use super::Admin;
use crate::node_report::NodeReport;

impl Admin {
    /// Returns how full this node's disk is, or 0 if that is unknown.
    pub async fn disk_used_percent(&self) -> f64 {
        let disk = self.replicas.disk_use().await;
        100.0 * disk.used_bytes as f64 / disk.total_bytes.max(1) as f64
    }

    /// Creates the status report of this node.
    pub async fn node_report(&self) -> NodeReport {
        let groups = self.replicas.groups();
        let size = |group: &RaftGroup| group.log().size_bytes();
        let disk = self.replicas.disk_use().await;
        let free = disk.total_bytes - disk.used_bytes;
        let mut report = NodeReport {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime: self.started_at.elapsed(),
            metadata_version: self.cluster.version(),
            disk_total_bytes: disk.total_bytes,
            disk_free_bytes: if disk.is_full { free.min(limits::DISK_RESERVE_BYTES) } else { free },
            data_bytes: groups.iter().map(|(_, group)| size(group)).sum(),
            replicas: u32::try_from(groups.len()).unwrap_or(u32::MAX),
            read_only: self.cluster.read_only(),
            tls: self.tls.get().map(|report| report()),
            quarantined: self.replicas.damaged_replicas(),
            failed: self.replicas.failed(),
            ..NodeReport::default()
        };
        let image = self.cluster.image();
        for (id, group) in groups {
            let status = group.status();
            let has_log = status.voters.iter().flatten().next().is_some() || status.quarantined.is_some();
            if !has_log && image.partition(id).is_some_and(|record| record.phase == PartitionPhase::Ready) {
                report.empty.push(id);
            }
            if !status.is_serving {
                continue;
            }
            report.led.push((id, size(&group)));
            let Some(record) = image.partition(id) else { continue };
            let states = self.replicas.replica_states(id, record);
            let is_whole = states.iter().all(|state| state.is_in_sync || state.is_leaving);
            if !is_whole || record.reassignment.is_some() {
                report.attention.push((id, states));
            }
        }
        report
    }
}
