//! Lets a partition continue from its survivor after it has lost so many replicas that the rest are no majority (R30).
//!
//! | The survivor | The partition continues |
//! | --- | --- |
//! | has every acknowledged record, and the other disks were replaced | by itself |
//! | may lack acknowledged records, or the other replicas are only damaged | with an operator's consent |

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_consensus::{Losses, Member, NoSurvivor, RaftGroup, Survivor};
use highwater_controller::{MetadataImage, PartitionRecord};
use highwater_node_runtime::cluster::{find_partition, find_topic, leader_hint};
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::PartitionRef;
use highwater_types::{ErrorCode, Gather as _, NodeId, Offset, PartitionId, limits};
use tokio::time::{sleep, timeout};

use super::{Admin, ClusterReports};

/// Pause between two attempts, in which the other replicas may have started.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// A replica that starts late finds its losses this much later.
const LOOK_ANYWAY: Duration = Duration::from_secs(30);

/// What [`Admin::recover_partition`] has found or done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovery {
    /// The node that leads the partition, or would.
    pub node: NodeId,
    /// `None` if the partition needs no recovery.
    pub survivor: Option<Survivor>,
    /// Version of the metadata on which the answer is based.
    pub metadata_version: u64,
}

impl Admin {
    /// Lets the partitions continue that need no consent, until the future is dropped.
    pub async fn continue_from_survivors(&self) {
        let mut images = self.cluster.watch();
        while self.cluster.read_only().is_none() {
            let image = self.cluster.image();
            let losses = retired_in(&image);
            let mut stuck = if losses.retired.is_empty() { Vec::new() } else { self.replicas.groups() };
            stuck.retain(|(_, group)| group.has_lost_majority(&losses));
            let is_soon = !stuck.is_empty() || self.started_at.elapsed() < LOOK_ANYWAY;
            let attempt = |(id, group)| self.continue_if_complete(&image, losses.clone(), id, group);
            stream::iter(stuck).for_each_concurrent(limits::PARTITION_STARTS_MAX, attempt).await;
            sleep(RETRY_AFTER).await;
            if !is_soon {
                let has_lost_more = images.wait_for(|newer| newer.retired() != image.retired());
                drop(timeout(LOOK_ANYWAY, has_lost_more).await);
            }
        }
    }

    async fn continue_if_complete(
        &self,
        image: &MetadataImage,
        losses: Losses,
        id: PartitionId,
        group: RaftGroup,
    ) {
        let (Some(topic), Some(record)) = (image.topic(id.topic), image.partition(id)) else { return };
        let losses = Losses { holders: record.holders().gather(), ..losses };
        let outcome = match group.survey(&losses).await {
            Ok(survivor) if survivor.may_lack_acked_entries => return,
            Ok(survivor) => self.replicas.continue_from(id, Arc::clone(topic), losses, survivor).await,
            Err(obstacle) => Err(obstacle),
        };
        if let Err(obstacle) = outcome {
            tracing::debug!(partition = %id, %obstacle, "a partition does not continue from this replica");
        }
    }

    /// Finds a partition's survivor. Continues from it if its log ends at the `accepted` offset. Safe to repeat. If the
    /// future is dropped, the partition may still continue.
    ///
    /// # Errors
    /// Returns `NOT_LEADER`, with a hint, if another node has to answer. Other errors say what stands in the way.
    pub async fn recover_partition(
        &self,
        partition: &PartitionRef,
        accepted: Option<Offset>,
    ) -> Result<Recovery, BrokerError> {
        self.cluster.refresh().await?;
        let reports = self.collect_reports().await;
        let (image, own) = (&reports.image, self.cluster.node());
        let (topic, (record, id)) = (find_topic(image, &partition.topic)?, find_partition(image, partition)?);
        let found = |node, survivor| Recovery { node, survivor, metadata_version: image.version().0 };
        if let Some(leader) = reports.leader(id) {
            return Ok(found(leader, None));
        }
        let refuse = |obstacle| refusal(image, partition, obstacle);
        let usable = reports.usable_replicas(id, record);
        let group = self.replicas.group(id).filter(|_| usable.contains(&own));
        let Some(group) = group.clone().filter(|group| !group.is_quarantined()) else {
            let Some(node) = usable.first().copied().filter(|_| group.is_none()) else {
                let message = "no intact replica is left: restore the topic from a backup, or delete it";
                return Err(about(partition, BrokerError::invalid_request(message)));
            };
            let answers = node != own && reports.answers(node);
            return Err(refuse(if answers { NoSurvivor::Other(node) } else { NoSurvivor::Silent(node) }));
        };
        let unusable = record.holders().filter(|node| !usable.contains(node)).gather();
        let losses = Losses { unusable, holders: usable, ..retired_in(image) };
        let survivor = group.survey(&losses).await.map_err(refuse)?;
        match accepted {
            Some(end) if end != survivor.log_end => return Err(refuse(NoSurvivor::Changed)),
            Some(_) => {
                let continued = self.replicas.continue_from(id, Arc::clone(topic), losses, survivor.clone());
                continued.await.map_err(refuse)?;
            }
            None => {}
        }
        Ok(found(own, Some(survivor)))
    }
}

impl ClusterReports {
    /// Returns the nodes with an intact replica, or else those with a damaged one, which may still have most records.
    fn usable_replicas(&self, id: PartitionId, record: &PartitionRecord) -> BTreeSet<NodeId> {
        let with_log = record.holders().filter(|node| !self.is_empty(id, *node));
        let (damaged, intact): (BTreeSet<NodeId>, _) = with_log.partition(|node| self.is_damaged(id, *node));
        if intact.is_empty() { damaged } else { intact }
    }
}

fn retired_in(image: &MetadataImage) -> Losses {
    let retired = image.retired().iter().map(|gone| Member { node: gone.node, incarnation: gone.incarnation });
    Losses { retired: Arc::new(retired.gather()), ..Losses::default() }
}

fn refusal(image: &MetadataImage, partition: &PartitionRef, obstacle: NoSurvivor) -> BrokerError {
    let (code, leader) = match obstacle {
        NoSurvivor::Other(node) => (ErrorCode::NotLeader, leader_hint(image, node)),
        NoSurvivor::Failed(_) => (ErrorCode::Unavailable, None),
        _ => (ErrorCode::InvalidRequest, None),
    };
    let message = format!("{}-{} was not recovered: {obstacle}", partition.topic.name, partition.index);
    about(partition, BrokerError { leader, ..BrokerError::new(code, message) })
}

fn about(partition: &PartitionRef, error: BrokerError) -> BrokerError {
    error.with_topic(&partition.topic.name).with_partition(partition.index)
}
