//! Derives problems and notices from a cluster's status. The most serious ones come first, each with advice on
//! what to do. Each is one sentence, and so is its advice: causes and alternatives belong in `describe`.
//!
//! A cluster is healthy if
//! - every node responds, accepts records and has disk space, unless the balancer has moved everything away from it,
//! - no node reports a fault of its disk, clock, links or memory,
//! - the metadata group and every partition have a leader,
//! - all expected voters have joined the metadata group, and
//! - every replica is in sync and free of corruption.
//!
//! Operations requested by the operator, such as maintenance, drains and moves, are reported as notices, not as
//! problems.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_proto::v1::{NodeFault, TransactionState, TransactionSummary};
use highwater_types::disk_report;
use highwater_types::limits::{DISK_RESERVE_BYTES, TRANSACTION_NOTICE_MS};
use highwater_types::wording::{bytes, counted, escaped, name_list, span};
use serde::de::value::{self, StrDeserializer};
use serde::{Deserialize, Serialize};

use crate::Backup;
use crate::cluster_status::{ClusterStatus, PartitionProblem, PartitionSet};
use crate::node::{NodeMode, NodeView};

/// Free disk space below which a notice is shown, in percent.
const DISK_LOW_PERCENT: u64 = 10;
/// Remaining validity of a certificate below which a notice is shown.
const CERTIFICATE_LOW: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// Maximum number of partitions named in a message. The rest are only counted.
pub(crate) const NAMED_MAX: usize = 5;

/// Machine-readable kind of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    /// The metadata group has no leader, so topics and nodes cannot be changed.
    NoMetadataLeader,
    /// Some partitions have no leader, so they accept no reads or writes.
    PartitionsUnavailable,
    /// Some replicas are out of service because their data is corrupt.
    PartitionsQuarantined,
    /// Some nodes that the cluster needs as metadata voters have not joined yet, or are still joining.
    NodesAwaited,
    NodeUnreachable,
    NodeReadOnly,
    DiskFull,
    DiskHung,
    DiskSlow,
    ClockWrong,
    /// One running node cannot reach another.
    LinkBroken,
    /// A node's links to its followers are too slow for its records.
    LinkSlow,
    /// A node runs, but no other node can connect to one of its client ports.
    PortBlocked,
    MemoryShort,
    /// A node cannot remove erased records from its files.
    ErasureFailing,
    PartitionsUnderReplicated,
    /// The nodes report a problem that this program does not recognize.
    Other,
    DiskLow,
    /// A node keeps damaged data that it has given up.
    DataSetAside,
    CertificateExpires,
    /// Some clients or nodes connect without TLS to a node that has a certificate.
    PlainConnections,
    /// Certificates with different subjects have logged in as one user.
    SharedUser,
    /// A stored access rule can never match.
    UnmatchableRule,
    NodeMaintenance,
    NodeDraining,
    /// A node is dead or its disk is full, and the cluster no longer relies on it.
    NodeVacated,
    Reassigning,
    MixedVersions,
    /// Readers of committed records have been waiting for a transaction.
    LongTransaction,
    /// An object in the bucket is missing or damaged.
    ObjectLost,
    /// A node cannot use the bucket, or its uploads are far behind.
    BucketFails,
    /// The newest restore point is old, or lacks the news of some partitions.
    BackupOverdue,
    /// Restored topics still use the objects of their source, or have not returned to the nodes.
    RestoreCopying,
    /// A node lacks an address for clients that other nodes have.
    AddressMissing,
    /// The setting `cluster.feature_level_max` keeps the cluster from using the features of its version.
    FeatureLevelHeld,
}

/// A problem or notice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub kind: FindingKind,
    pub node_id: Option<u64>,
    pub message: String,
    /// What happens next: either advice for the user, or what the cluster does automatically.
    pub next: String,
}

pub(crate) fn problems(status: &ClusterStatus) -> Vec<Finding> {
    use FindingKind as Kind;
    let mut found: Vec<Finding> = Vec::new();
    // Causes come before their effects. Both ends of a link may report it.
    for fault in status.nodes.iter().filter(|node| !node.is_vacated).flat_map(|node| &node.faults) {
        if found.iter().all(|known| known.message != fault.message) {
            found.push(fault.clone());
        }
    }
    if status.controller_node_id.is_none() {
        let message = "the metadata has no leader: topics and nodes cannot be changed";
        found.push(cluster_finding(
            Kind::NoMetadataLeader,
            message,
            "start a majority of the nodes; `highwater recover --help` is for lost disks, and `highwater recover \
             --snapshot` for disks that all came back from snapshots",
        ));
    }
    let describe = |first: &str| format!("`highwater partition describe {first}`");
    found.extend(unavailable(status));
    found.extend(damaged(&status.quarantined));
    found.extend(awaited_voters(status));
    for node in status.nodes.iter().filter(|node| !node.is_vacated) {
        found.extend((!node.is_reachable).then(|| unreachable(node, is_awaited(status, node))));
        found.extend(read_only(node));
        found.extend(full_disk(node));
    }
    found.extend(partition_finding(
        &status.under_replicated,
        Kind::PartitionsUnderReplicated,
        ["has out-of-sync replicas", "have out-of-sync replicas"],
        |first| format!("they catch up {}: {}", when_in_sync(status), describe(first)),
    ));
    found.extend(status.backup.iter().flat_map(Backup::losses));
    if found.is_empty() && !status.is_healthy {
        let next = "this program may be older than the nodes; see their logs";
        found.push(cluster_finding(
            Kind::Other,
            "the cluster reports a problem that this program does not know",
            next,
        ));
    }
    found
}

/// Returns notices about operations requested by the operator, and about conditions that are not problems yet,
/// such as a certificate that expires soon.
pub(crate) fn notices(status: &ClusterStatus) -> Vec<Finding> {
    let mut found: Vec<Finding> = Vec::new();
    for node in &status.nodes {
        found.extend(if node.is_vacated { Some(vacated(node)) } else { low_disk(node) });
        found.extend(data_set_aside(node));
        found.extend(certificate_notice(node));
        found.extend(plain_connections(node));
        found.extend(mode_notice(node));
        found.extend(missing_addresses(node, &status.nodes));
    }
    found.extend(shared_users(&status.nodes));
    for rule in &status.unmatchable_rules {
        let message = format!("this has no effect: {}", escaped(rule));
        let next =
            "add what was meant, and remove this with `highwater acl remove`, `user delete` or `quota remove`";
        found.push(cluster_finding(FindingKind::UnmatchableRule, &message, next));
    }
    found.extend(held_feature_level(&status.nodes));
    found.extend(status.backup.iter().flat_map(Backup::notices));
    if status.reassignments > 0 {
        let count = counted(status.reassignments.into(), "partition");
        let message = format!("{count} {} moving", if status.reassignments == 1 { "is" } else { "are" });
        found.push(cluster_finding(
            FindingKind::Reassigning,
            &message,
            "progress: `highwater reassign status`",
        ));
    }
    let versions: BTreeSet<&str> =
        status.nodes.iter().filter_map(|node| node.server_version.as_deref()).collect();
    if versions.len() > 1 {
        let versions: Vec<&str> = versions.into_iter().collect();
        let message = format!("the nodes run different versions: {}", versions.join(", "));
        found.push(cluster_finding(
            FindingKind::MixedVersions,
            &message,
            "new features are used once all nodes support them",
        ));
    }
    found
}

/// Returns up to two findings: about damage that no other replica can repair, and about the rest.
fn damaged(PartitionSet { count, partitions }: &PartitionSet) -> impl Iterator<Item = Finding> {
    let (only, others): (Vec<_>, Vec<_>) =
        partitions.iter().cloned().partition(|partition| partition.has_one_replica);
    // Partitions that are not listed are taken to have further replicas, unless no listed one has.
    let only_count = if others.is_empty() && !only.is_empty() { *count } else { only.len() as u32 };
    let only = PartitionSet { count: only_count, partitions: only };
    let others = PartitionSet { count: count.saturating_sub(only_count), partitions: others };
    let kind = FindingKind::PartitionsQuarantined;
    let findings = [
        partition_finding(
            &only,
            kind,
            ["has lost records in its only replica", "have lost records in their only replica"],
            |first| {
                format!(
                    "restore the topic from a backup, or delete the records up to the end of the damage, which `highwater \
                     partition describe {first}` shows"
                )
            },
        ),
        partition_finding(&others, kind, ["has a damaged replica", "have a damaged replica"], |first| {
            format!(
                "check the disk; `highwater partition describe {first}` shows the damage, and what its repair waits for"
            )
        }),
    ];
    findings.into_iter().flatten()
}

/// Returns up to three findings about the partitions without a leader: those that are lost, those that can continue from
/// one replica, and those that wait for their nodes.
fn unavailable(status: &ClusterStatus) -> impl Iterator<Item = Finding> {
    let PartitionSet { count, partitions } = &status.unavailable;
    let set_of = |is_in: fn(&PartitionProblem) -> bool| {
        let partitions: Vec<_> = partitions.iter().filter(|partition| is_in(partition)).cloned().collect();
        PartitionSet { count: u32::try_from(partitions.len()).unwrap_or(u32::MAX), partitions }
    };
    let mut lost = set_of(|partition| partition.is_lost && !partition.has_survivor);
    let mut surviving = set_of(|partition| partition.has_survivor);
    let mut waiting = set_of(|partition| !partition.is_lost && !partition.has_survivor);
    // Partitions that are not listed are taken to be like the most hopeful of those that are.
    let unlisted = count.saturating_sub(lost.count + surviving.count + waiting.count);
    match (waiting.count, surviving.count, lost.count) {
        (0, 1.., _) => surviving.count += unlisted,
        (0, 0, 1..) => lost.count += unlisted,
        _ => waiting.count += unlisted,
    }
    let kind = FindingKind::PartitionsUnavailable;
    let advice_if_lost = |first: &str| {
        format!("restore or delete its topic; `highwater partition describe {first}` shows the lost replicas")
    };
    let advice_if_surviving = |first: &str| {
        format!(
            "if this stays, `highwater partition recover {first}` says what is at risk, and continues from a replica that is left"
        )
    };
    let advice_if_waiting =
        |first: &str| format!("{}: `highwater partition describe {first}`", when_led_again(status, &waiting));
    let no_majority =
        ["has lost its majority and is unavailable", "have lost their majority and are unavailable"];
    let no_leader = ["has no leader and is unavailable", "have no leader and are unavailable"];
    let findings = [
        partition_finding(&lost, kind, ["is lost", "are lost"], advice_if_lost),
        partition_finding(&surviving, kind, no_majority, advice_if_surviving),
        partition_finding(&waiting, kind, no_leader, advice_if_waiting),
    ];
    findings.into_iter().flatten()
}

/// Says what the out-of-sync replicas wait for.
fn when_in_sync(status: &ClusterStatus) -> &'static str {
    let damaged: BTreeSet<String> =
        status.quarantined.partitions.iter().map(|partition| partition.name()).collect();
    match status.under_replicated.partitions.iter().any(|partition| damaged.contains(&partition.name())) {
        true => "when their nodes are up and the damage is repaired",
        false => "by themselves when their nodes are up",
    }
}

/// Says what the partitions without a leader wait for.
fn when_led_again(status: &ClusterStatus, waiting: &PartitionSet) -> String {
    let is_down_with_only_replicas = |id: u64| {
        status.nodes.iter().any(|node| node.node_id == id && !node.is_reachable && node.only_replicas > 0)
    };
    let single = waiting.partitions.iter().filter(|partition| partition.has_one_replica);
    let mut holders = single.flat_map(|partition| &partition.node_ids).copied();
    match holders.find(|id| is_down_with_only_replicas(*id)) {
        Some(id) => format!("those whose only replica is on node {id} return only with its data"),
        None => "a new leader is elected within seconds once a majority of its replicas is up".to_owned(),
    }
}

/// Returns up to two problems. One is about initial voters that have not joined the cluster yet, the other
/// about nodes that are not yet voters in its metadata group.
fn awaited_voters(status: &ClusterStatus) -> impl Iterator<Item = Finding> {
    let finding = |nodes: &[u64], [one, more]: [&str; 2], next: &str| {
        (!nodes.is_empty()).then(|| Finding {
            kind: FindingKind::NodesAwaited,
            node_id: None,
            message: format!("{} {}", named_nodes(nodes), if nodes.len() == 1 { one } else { more }),
            next: next.to_owned(),
        })
    };
    let missing = finding(
        &status.awaited_node_ids,
        ["has not joined the cluster yet", "have not joined the cluster yet"],
        "they join by themselves when they are started; remove nodes that never will from cluster.first_voters",
    );
    let joining = finding(
        &status.joining_node_ids,
        ["is not a metadata voter yet", "are not metadata voters yet"],
        "they become voters automatically within seconds; until then, the loss of a voter can stop the cluster",
    );
    missing.into_iter().chain(joining)
}

fn vacated(node: &NodeView) -> Finding {
    let id = node.node_id;
    let (what, back) = match node.is_reachable {
        true => ("has a full disk", "free some space"),
        false => ("counts as dead", "start it again"),
    };
    let message = format!("node {id} {what}, and its replicas are on other nodes now");
    let remove = if node.is_reachable { format!("`highwater node drain {id}`, then ") } else { String::new() };
    let next = format!("{back}, or remove it: {remove}`highwater node remove {id}`");
    node_finding(FindingKind::NodeVacated, node, message, next)
}

pub(crate) fn cluster_finding(kind: FindingKind, message: &str, next: &str) -> Finding {
    Finding { kind, node_id: None, message: message.to_owned(), next: next.to_owned() }
}

pub(crate) fn fault_finding(node_id: u64, fault: &NodeFault) -> Finding {
    let kind = FindingKind::deserialize(StrDeserializer::<value::Error>::new(&fault.kind))
        .unwrap_or(FindingKind::Other);
    Finding { kind, node_id: Some(node_id), message: fault.message.clone(), next: fault.next.clone() }
}

fn node_finding(kind: FindingKind, node: &NodeView, message: String, next: String) -> Finding {
    Finding { kind, node_id: Some(node.node_id), message, next }
}

/// Returns a finding about a set of partitions, or `None` if the set is empty. `next` gets the name of the first
/// partition.
fn partition_finding(
    set: &PartitionSet,
    kind: FindingKind,
    [singular, plural]: [&str; 2],
    next: impl Fn(&str) -> String,
) -> Option<Finding> {
    if set.count == 0 {
        return None;
    }
    let names: Vec<String> = set.partitions.iter().take(NAMED_MAX).map(|partition| partition.name()).collect();
    let listed = name_list(&names, usize::try_from(set.count).unwrap_or(usize::MAX), NAMED_MAX);
    let nodes: BTreeSet<u64> =
        set.partitions.iter().flat_map(|partition| &partition.node_ids).copied().collect();
    let nodes: Vec<u64> = nodes.into_iter().collect();
    // If a partition has no leader, name no nodes, because no single replica is to blame.
    let blames = kind != FindingKind::PartitionsUnavailable && !nodes.is_empty();
    let on = if blames { format!(" on {}", named_nodes(&nodes)) } else { String::new() };
    let what = if set.count == 1 { singular } else { plural };
    let message = format!("{} {what}{on}: {listed}", counted(set.count.into(), "partition"));
    let first = names.first().map_or("TOPIC-N", String::as_str);
    Some(Finding { kind, node_id: None, message, next: next(first) })
}

/// Begins each error of a node that waits to give up its data. Its code is `UNAVAILABLE`, so that clients try another node.
pub const DAMAGED_AT_START: &str = "this node cannot use its data: ";

/// Returns whether partitions have no leader without a node, so that it cannot be drained.
fn is_awaited(status: &ClusterStatus, node: &NodeView) -> bool {
    // The replicas that a drain has given to other nodes no longer count as the node's.
    let names_it = |partition: &PartitionProblem| {
        partition.node_ids.contains(&node.node_id) || node.mode == NodeMode::Draining
    };
    status.controller_node_id.is_some() && status.unavailable.partitions.iter().any(names_it)
}

fn unreachable(node: &NodeView, is_awaited: bool) -> Finding {
    let id = node.node_id;
    if node.error.as_deref().is_some_and(|error| error.starts_with(DAMAGED_AT_START)) {
        let next = match node.only_replicas {
            0 => "start the other nodes, and it rejoins by itself".to_owned(),
            _ => format!(
                "keep a copy of its data, which has the only replica of some topics, and see `highwater node describe {id}`"
            ),
        };
        let message = format!("node {id} cannot start, because its data is damaged or an old copy");
        return node_finding(FindingKind::NodeUnreachable, node, message, next);
    }
    let ago = node.last_seen_ms.map(|ms| format!(", last heard of {} ago", span(Duration::from_millis(ms))));
    let message = format!("node {id} does not answer{}", ago.unwrap_or_default());
    let next = match node.mode {
        NodeMode::Maintenance => {
            format!("it is in maintenance; when it is started again: `highwater node activate {id}`")
        }
        _ if is_awaited && node.only_replicas == 0 => {
            format!("start it again with its data, or with an empty disk after `highwater node replace {id}`")
        }
        NodeMode::Draining if node.replicas == 0 => {
            format!("it is drained; remove it from the cluster: `highwater node remove {id}`")
        }
        NodeMode::Draining => {
            format!(
                "it is being drained: `highwater node drain {id}` shows the progress; to keep it: `highwater \
                 node activate {id}`"
            )
        }
        _ if node.only_replicas > 0 => format!(
            "start it again with its data, which has the only replica of {}; if that is gone for good: \
             `highwater node replace {id}`",
            counted(node.only_replicas.into(), "partition")
        ),
        _ => format!("start it again, or see the other ways in `highwater node describe {id}`"),
    };
    node_finding(FindingKind::NodeUnreachable, node, message, next)
}

fn read_only(node: &NodeView) -> Option<Finding> {
    node.read_only_reason.as_ref()?;
    let id = node.node_id;
    let message = format!("node {id} does not accept records, because its data is damaged");
    let next = match node.only_replicas {
        0 => format!(
            "keep it running, and it recovers from the other nodes; `highwater node describe {id}` shows the damage"
        ),
        count => format!(
            "it has the only replica of {}, so see `highwater node describe {id}`",
            counted(count.into(), "partition")
        ),
    };
    Some(node_finding(FindingKind::NodeReadOnly, node, message, next))
}

fn has_full_disk(node: &NodeView) -> bool {
    node.disk_total_bytes
        .zip(node.disk_free_bytes)
        .is_some_and(|(total, free)| disk_report::is_full(total, free))
}

fn full_disk(node: &NodeView) -> Option<Finding> {
    // A node reports a full journal disk or a lack of inodes itself, with other advice.
    if !has_full_disk(node) || node.faults.iter().any(|fault| fault.kind == FindingKind::DiskFull) {
        return None;
    }
    let id = node.node_id;
    let message = format!(
        "the disk of node {id} has no more than its reserve of {} left: the node rejects records",
        bytes(DISK_RESERVE_BYTES)
    );
    let next =
        "free some space, shorten a topic's retention, delete records or a topic, or empty a queue".to_owned();
    Some(node_finding(FindingKind::DiskFull, node, message, next))
}

fn low_disk(node: &NodeView) -> Option<Finding> {
    let percent =
        node.disk_free_percent().filter(|percent| *percent < DISK_LOW_PERCENT && !has_full_disk(node))?;
    let message = format!("the disk of node {} has {percent}% left", node.node_id);
    let next = "free some space, shorten a topic's retention, or add a node";
    Some(node_finding(FindingKind::DiskLow, node, message, next.to_owned()))
}

/// Clients connect to each partition's leader, so they need the same kind of address on every node.
fn missing_addresses(node: &NodeView, all: &[NodeView]) -> Option<Finding> {
    let lacks = |has: fn(&NodeView) -> bool| !has(node) && all.iter().any(has);
    let kinds = [
        ("advertise.kafka", lacks(|node| node.kafka_address.is_some())),
        ("advertise.grpc_external", lacks(|node| node.external_address.is_some())),
        ("advertise.kafka_external", lacks(|node| node.kafka_external_address.is_some())),
    ];
    let missing: Vec<&str> =
        kinds.into_iter().filter(|(_, is_missing)| *is_missing).map(|(setting, _)| setting).collect();
    let message = format!(
        "node {} lacks {}, unlike other nodes: the clients of such an address cannot reach the partitions that it leads",
        node.node_id,
        missing.join(" and ")
    );
    let next = "give the node that setting and its listener, and restart it; `highwater cluster prepare --external` \
                writes the external ones";
    (!missing.is_empty()).then(|| node_finding(FindingKind::AddressMissing, node, message, next.to_owned()))
}

fn data_set_aside(node: &NodeView) -> Option<Finding> {
    let size = bytes(node.set_aside_bytes.filter(|size| *size > 0)?);
    let message = format!("node {} keeps {size} of damaged data that it has given up", node.node_id);
    let next = "the other nodes had all of it: delete quarantine/aside-* in its directories, or the node does when its \
                disk is full";
    Some(node_finding(FindingKind::DataSetAside, node, message, next.to_owned()))
}

fn certificate_notice(node: &NodeView) -> Option<Finding> {
    let left =
        node.certificate_valid_for_ms.map(Duration::from_millis).filter(|left| *left < CERTIFICATE_LOW)?;
    let message = match left.is_zero() {
        true => format!("the certificate of node {} has expired", node.node_id),
        false => format!("the certificate of node {} expires in {}", node.node_id, span(left)),
    };
    let next = "renew it with `highwater cluster prepare --renew`, and copy the new files to their machines";
    Some(node_finding(FindingKind::CertificateExpires, node, message, next.to_owned()))
}

fn plain_connections(node: &NodeView) -> Option<Finding> {
    let count = node.plain_connections.filter(|count| *count > 0)?;
    let message = format!("node {} has {} without TLS", node.node_id, counted(count.into(), "connection"));
    let next = "let these clients and nodes use TLS, then remove `insecure` from the node's settings";
    Some(node_finding(FindingKind::PlainConnections, node, message, next.to_owned()))
}

fn shared_users(nodes: &[NodeView]) -> Vec<Finding> {
    let shared: BTreeMap<_, _> = nodes.iter().flat_map(|node| &node.shared_users).collect();
    let next = "if they are not one program or person, repeat all rules of common names for their subjects, then set \
                ssl.principal.mapping.rules=DEFAULT";
    let findings = shared.into_iter().map(|(user, subjects)| {
        let (user, subjects) = (escaped(user), subjects.join("; "));
        let message =
            format!("different certificates have the rights of the user {user}: {}", escaped(&subjects));
        cluster_finding(FindingKind::SharedUser, &message, next)
    });
    findings.collect()
}

fn held_feature_level(nodes: &[NodeView]) -> Option<Finding> {
    let holders: Vec<&NodeView> =
        nodes.iter().filter(|node| node.feature_level_held_below().is_some()).collect();
    let level = holders.iter().map(|node| node.feature_level_supported).min()?;
    let newest = holders.iter().filter_map(|node| node.feature_level_held_below()).max()?;
    let holders = named_nodes(&holders.iter().map(|node| node.node_id).collect::<Vec<_>>());
    let message =
        format!("the feature level is held at {level} of {newest} by {holders}, so newer features are refused");
    let next = "to finish the upgrade, remove cluster.feature_level_max there, and restart one node at a time";
    Some(cluster_finding(FindingKind::FeatureLevelHeld, &message, next))
}

fn mode_notice(node: &NodeView) -> Option<Finding> {
    let id = node.node_id;
    let back = format!("`highwater node activate {id}`");
    // The mode of an unreachable node is already reported by `unreachable`.
    if !node.is_reachable {
        return None;
    }
    match node.mode {
        NodeMode::Active | NodeMode::Unknown => None,
        NodeMode::Maintenance => {
            let leads = match node.leaders {
                Some(0) | None => "it can be restarted".to_owned(),
                Some(count) => format!("it still leads {}", counted(count.into(), "partition")),
            };
            let message = format!("node {id} is in maintenance: {leads}");
            Some(node_finding(FindingKind::NodeMaintenance, node, message, format!("afterwards: {back}")))
        }
        NodeMode::Draining if node.replicas == 0 => {
            let next = format!("remove it from the cluster: `highwater node remove {id}`; or keep it: {back}");
            Some(node_finding(FindingKind::NodeDraining, node, format!("node {id} is drained"), next))
        }
        NodeMode::Draining => {
            let message =
                format!("node {id} is being drained: {} left", counted(node.replicas.into(), "replica"));
            let next = format!("progress: `highwater node drain {id}`; to keep it: {back}");
            Some(node_finding(FindingKind::NodeDraining, node, message, next))
        }
    }
}

impl ClusterStatus {
    /// Adds a notice for the oldest transactions.
    pub fn note_transactions(&mut self, mut unfinished: Vec<TransactionSummary>) {
        unfinished.retain(|transaction| transaction.age_ms() >= TRANSACTION_NOTICE_MS);
        unfinished.sort_by_key(|transaction| std::cmp::Reverse(transaction.age_ms));
        self.notices.extend(unfinished.iter().take(NAMED_MAX).map(long_transaction));
    }
}

fn long_transaction(transaction: &TransactionSummary) -> Finding {
    let age = Duration::from_millis(transaction.age_ms());
    let id = escaped(&transaction.transactional_id);
    let message = format!("transaction {id} has held readers back for {}", span(age));
    let next = match transaction.state() {
        TransactionState::Open => {
            let timeout = Duration::from_millis(u64::from(transaction.timeout_ms));
            let left = span(timeout.saturating_sub(age));
            format!(
                "it is aborted in {left} at the latest; `highwater transaction describe` shows its partitions"
            )
        }
        _ => "it ends when all its partitions have a leader with disk space".to_owned(),
    };
    cluster_finding(FindingKind::LongTransaction, &message, &next)
}

/// Formats node ids for sentences: `node 1` or `nodes 1, 2 and 3`.
fn named_nodes(nodes: &[u64]) -> String {
    match nodes {
        [] => "no node".to_owned(),
        [node] => format!("node {node}"),
        [first @ .., last] => {
            let first: Vec<String> = first.iter().map(u64::to_string).collect();
            format!("nodes {} and {last}", first.join(", "))
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_proto::v1;

    use super::*;

    #[test]
    fn a_full_journal_disk_gets_no_advice_for_the_data_disk() {
        let advice = |faults| {
            let report = v1::NodeReport {
                disk_total_bytes: 1 << 40,
                disk_free_bytes: DISK_RESERVE_BYTES,
                faults,
                ..Default::default()
            };
            let node = v1::NodeStatus { node_id: 1, report: Some(report), ..Default::default() };
            let status = v1::GetClusterStatusResponse {
                controller_node_id: Some(1),
                nodes: vec![node],
                ..Default::default()
            };
            let problems = ClusterStatus::from(status).problems;
            let [problem] = &problems[..] else { panic!("not one problem: {problems:?}") };
            assert_eq!(problem.kind, FindingKind::DiskFull);
            problem.next.clone()
        };
        assert!(advice(Vec::new()).contains("retention"));

        let next = "free some space on the disk of data.journal_dir";
        let fault = NodeFault { kind: "disk_full".to_owned(), message: String::new(), next: next.to_owned() };
        assert_eq!(advice(vec![fault]), next);
    }
}
