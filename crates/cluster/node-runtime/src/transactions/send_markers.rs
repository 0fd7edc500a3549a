//! Sends the markers of each decided transaction until all participants have confirmed them (T2). The marker for a
//! deleted topic waits until the topic is brought back or erased (T7).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use highwater_controller::MetadataImage;
use highwater_partition::PartitionError;
use highwater_transactions::{Markers, TransactionKey, shard_of_producer};
use highwater_types::{Marker, NodeId, PartitionId, ProducerEpoch, Term, mutant};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use super::{Transactions, undecodable};
use crate::error::{BrokerError, LeaderHint};
use crate::replicas::Decided;

/// A write gives up before a call to another node does, so that one stuck partition does not hide the confirmations of others.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(2);
/// Most failures are changes of leader, which take milliseconds, and the producer waits meanwhile.
const RETRY_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// Bounds how long readers stay held back after a partition has recovered.
const RETRY_INTERVAL_MAX: Duration = Duration::from_millis(500);
/// How long a former coordinator may keep owed markers in its memory.
const LEADERSHIP_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The participants that one node leads.
struct Destination {
    /// `None` for this node, which also tries the participants without a known leader.
    leader: Option<LeaderHint>,
    participants: Vec<PartitionId>,
}

impl Transactions {
    /// The queue is bounded by the number of ids, because each waits for its markers, plus the owed markers.
    pub async fn send_markers(&self, mut decided: mpsc::UnboundedReceiver<Decided>) {
        let mut sending = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(next) = decided.recv() => sending.push(self.finish(next)),
                Some(()) = sending.next() => {}
                else => return,
            }
        }
    }

    /// Writes another node's encoded [`Markers`], and returns those that could not be written.
    ///
    /// # Errors
    /// Returns an error if they cannot be decoded.
    pub fn serve_markers(&self, markers: Bytes) -> BoxFuture<'_, Result<Bytes, BrokerError>> {
        Box::pin(async move {
            let markers = Markers::from_bytes(&markers).map_err(undecodable)?;
            Ok(self.write_here(markers).await.to_bytes().into())
        })
    }

    /// Returns when no participant needs the marker, or when a later coordinator has to send it.
    async fn finish(&self, decided: Decided) {
        let Decided { shard, term, mut markers } = decided;
        let mut pause = RETRY_INTERVAL_MIN;
        while self.coordinates(shard, term) {
            markers.participants = self.send_once(&markers).await;
            let may_complete = self.are_only_owed(&mut markers).await;
            if !may_complete || !self.complete(shard, markers.clone()).await {
                sleep(pause).await;
                pause = (2 * pause).min(RETRY_INTERVAL_MAX);
            } else if markers.participants.is_empty() {
                return;
            } else {
                self.wait_while_deleted(shard, term, &markers).await;
                pause = RETRY_INTERVAL_MIN;
            }
        }
    }

    /// Sends one request to each leader. Returns the participants that have not confirmed the marker.
    async fn send_once(&self, markers: &Markers) -> Vec<PartitionId> {
        let mut destinations: BTreeMap<Option<NodeId>, Destination> = BTreeMap::new();
        for participant in &markers.participants {
            let leader = self.leader_elsewhere(*participant);
            let node = leader.as_ref().map(|leader| leader.node);
            let destination =
                destinations.entry(node).or_insert(Destination { leader, participants: Vec::new() });
            destination.participants.push(*participant);
        }
        let sent = destinations
            .into_values()
            .map(|Destination { leader, participants }| self.write_on(leader, markers.only_for(participants)));
        join_all(sent).await.into_iter().flat_map(|left| left.participants).collect()
    }

    fn coordinates(&self, shard: PartitionId, term: Term) -> bool {
        let status = self.replicas.group(shard).map(|group| group.status());
        status.is_some_and(|status| status.is_leader && status.term == term)
    }

    /// Removes the participants that are gone for good. Returns whether all others belong to deleted topics.
    async fn are_only_owed(&self, markers: &mut Markers) -> bool {
        if markers.participants.is_empty() {
            return true;
        }
        // This node may just not know a topic yet.
        if any_exists(&self.cluster.image(), markers) || self.cluster.refresh().await.is_err() {
            return false;
        }
        let image = self.cluster.image();
        if any_exists(&image, markers) {
            return false;
        }
        markers.participants.retain(|participant| may_return(&image, *participant) && !mutant!(MarkersNotOwed));
        true
    }

    async fn wait_while_deleted(&self, shard: PartitionId, term: Term, markers: &Markers) {
        let mut images = self.cluster.watch();
        while self.coordinates(shard, term) {
            let image = Arc::clone(&images.borrow_and_update());
            if !markers.participants.iter().all(|participant| may_return(&image, *participant)) {
                return;
            }
            if let Ok(Err(_stopped)) = timeout(LEADERSHIP_CHECK_INTERVAL, images.changed()).await {
                // The watch has closed, so the caller would repeat this wait without any pause.
                return sleep(RETRY_INTERVAL_MAX).await;
            }
        }
    }

    /// Returns whether the coordinator has noted that at most deleted topics lack the marker.
    async fn complete(&self, shard: PartitionId, markers: Markers) -> bool {
        let Ok(shard) = self.replicas.shard(shard) else { return false };
        let completion = Arc::clone(self.completion(&markers.id));
        let completed = shard.with_transactions(move |coordinator, now| {
            coordinator.owe(&markers);
            coordinator.complete(now, &markers);
            completion.notify_waiters();
        });
        completed.await.is_ok()
    }

    /// Returns the markers that are not confirmed.
    async fn write_on(&self, leader: Option<LeaderHint>, markers: Markers) -> Markers {
        let Some(leader) = leader else { return self.write_here(markers).await };
        let first = markers.participants[0];
        let answer = tokio::select! {
            biased;
            answer = self.remote.write_markers(&leader.address, markers.to_bytes().into()) => answer.ok(),
            () = self.until_call_is_overdue() => None,
            () = self.leaders.until_led_by_other(&self.replicas, first, leader.node) => None,
        };
        answer.and_then(|left| Markers::from_bytes(&left).ok()).unwrap_or(markers)
    }

    /// Returns the markers that are not confirmed.
    async fn write_here(&self, markers: Markers) -> Markers {
        let marker = markers.marker();
        let writes: Vec<_> =
            markers.participants.iter().map(|participant| self.write(*participant, marker)).collect();
        let confirmations = join_all(writes).await;
        let outcomes = markers.participants.iter().zip(confirmations);
        let unconfirmed =
            outcomes.filter(|(_, is_confirmed)| !is_confirmed).map(|(participant, _)| *participant);
        markers.only_for(unconfirmed.collect())
    }

    /// Returns whether the participant needs the marker no longer.
    async fn write(&self, id: PartitionId, marker: Marker) -> bool {
        let Ok(partition) = self.replicas.partition(id) else {
            let Ok(shard) = self.replicas.shard(id) else { return false };
            return shard.write_marker(marker).await.is_ok();
        };
        let extra_time = self.replicas.group(id).map(|group| group.extra_time()).unwrap_or_default();
        let Err(error) = partition.write_marker(marker, Instant::now() + WRITE_TIMEOUT + extra_time).await
        else {
            return true;
        };
        tracing::debug!(partition = %id, ?marker, %error, "a marker will be sent again");
        if error == PartitionError::MarkerUnverified {
            match self.epoch_to_admit(id, marker).await {
                Ok(Some(epoch)) => partition.admit(marker.producer, epoch, marker.number),
                // The marker is late, and the partition's open transaction is a newer one.
                Ok(None) => return true,
                Err(_) => {}
            }
        }
        false
    }

    /// Asks the coordinator whether a partition still needs a marker. If so, returns the epoch to admit for it.
    async fn epoch_to_admit(
        &self,
        id: PartitionId,
        marker: Marker,
    ) -> Result<Option<ProducerEpoch>, BrokerError> {
        let listing = self.list_unfinished(shard_of_producer(marker.producer)).await?;
        let transaction = TransactionKey::from(marker);
        if let Some(ending) =
            listing.transactions.iter().find(|listed| listed.status.transaction() == transaction)
        {
            return Ok(Some(ending.status.writer.epoch()));
        }
        let owed = listing.owed_to(id, marker.producer).filter(|owed| owed.number == marker.number);
        Ok(owed.map(|owed| owed.epoch))
    }
}

fn any_exists(image: &MetadataImage, markers: &Markers) -> bool {
    markers.participants.iter().any(|participant| image.partition(*participant).is_some())
}

fn may_return(image: &MetadataImage, participant: PartitionId) -> bool {
    image.deleted_topic(participant.topic).is_some_and(|deleted| deleted.restorable.is_some())
}
