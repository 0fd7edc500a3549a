//! Creates this node's status report: disk usage, the partitions that the node leads, and replicas with
//! problems.

use std::sync::atomic::Ordering;

use highwater_consensus::MemberStatus;
use highwater_controller::{FeatureLevel, PartitionPhase};
use highwater_node_runtime::node_fault::NodeFault;
use highwater_node_runtime::node_report::NodeReport;
use highwater_types::{Distribution, disk_report};

use super::Admin;

impl Admin {
    /// Returns how full this node's disk is, or 0 if that is unknown.
    pub async fn disk_used_percent(&self) -> f64 {
        let disk = self.replicas.disk_use().await;
        100.0 * disk.used_bytes as f64 / disk.total_bytes.max(1) as f64
    }

    /// Returns what only half works on this node.
    pub fn faults(&self) -> Vec<NodeFault> {
        let node = self.cluster.node();
        let mut faults = NodeFault::all(node, self.replicas.host().faults());
        faults.extend(
            self.memory_shortage
                .get()
                .and_then(|shortage| shortage())
                .map(|purpose| NodeFault::memory(node, purpose)),
        );
        faults
    }

    /// Returns how long a ready task had to wait for an async worker, in microseconds.
    pub fn worker_delays(&self) -> Distribution {
        self.replicas.worker_delay_us.distribution()
    }

    /// Creates the status report of this node.
    pub async fn node_report(&self) -> NodeReport {
        let groups = self.replicas.groups();
        let (disk, full) = self.replicas.measure_disks().await;
        let mut report = NodeReport {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime: self.started_at.elapsed(),
            metadata_version: self.cluster.version(),
            disk_total_bytes: disk.total_bytes,
            disk_free_bytes: disk_report::free_bytes(disk.total_bytes - disk.used_bytes, full.is_some()),
            replicas: u32::try_from(groups.len()).unwrap_or(u32::MAX),
            set_aside_bytes: self.replicas.damage().set_aside_bytes.load(Ordering::Relaxed),
            read_only: self.cluster.read_only(),
            tls: self.tls.get().map(|report| report()),
            shared_users: self
                .shared_users
                .get()
                .map_or_else(Vec::new, |shared| shared(&self.cluster.subject_mapping())),
            quarantined: self.replicas.damaged_replicas(),
            failed: self.replicas.failed(),
            faults: self.faults(),
            stop_phase: self.announced_stop.phase(),
            feature_level_newest: FeatureLevel::NEWEST.0,
            ..NodeReport::default()
        };
        report.faults.extend(full.and_then(|full| full.fault(self.cluster.node())));
        let image = self.cluster.image();
        report.faults.extend(self.replicas.partitions().iter().find_map(|partition| {
            let (id, status) = (partition.id(), partition.log().history().status());
            let is_due = status.erased_below < partition.compaction_goals().erase_below
                || status.keys_erased_below < partition.erasure_goal();
            let failure = status.failure.filter(|_| is_due)?;
            let name = format!("{}-{}", image.topic(id.topic)?.name, id.index);
            Some(NodeFault::failing_erasure(self.cluster.node(), &name, &failure))
        }));
        for (id, group) in groups {
            let (status, size) = (group.status(), group.log().size_bytes());
            report.data_bytes += size;
            let has_log = status.voters.iter().flatten().next().is_some() || status.quarantined.is_some();
            if !has_log && image.partition(id).is_some_and(|record| record.phase == PartitionPhase::Ready) {
                report.empty.push(id);
            }
            if !status.is_serving {
                continue;
            }
            report.led.push((id, size));
            let Some(record) = image.partition(id) else { continue };
            let members = group.member_statuses().unwrap_or_default();
            let is_whole =
                record.replicas.iter().all(|node| members.get(node).is_some_and(MemberStatus::is_in_sync));
            if !is_whole || record.reassignment.is_some() {
                report.attention.push((id, self.replicas.replica_states(id, record)));
            }
        }
        report
    }
}
