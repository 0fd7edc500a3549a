//! Sends the markers of each decided transaction until all participants have confirmed them (T2).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use highwater_partition::PartitionError;
use highwater_transactions::{Markers, Message as _, Participant};
use highwater_types::{Marker, PartitionId, TransactionNumber};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::{Transactions, decode};
use crate::replicas::Decided;
use crate::{BrokerError, LeaderHint};

/// Shorter than the timeout of a call to another node, so that one stuck partition does not hide the confirmations of others.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL_MIN: Duration = Duration::from_millis(10);
const RETRY_INTERVAL_MAX: Duration = Duration::from_millis(500);

impl Transactions {
    /// The queue is bounded by the number of ids, because each waits for its markers.
    pub(crate) async fn send_markers(&self, mut decided: mpsc::UnboundedReceiver<Decided>) {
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
        Box::pin(async { Ok(self.write_here(decode(markers)?).await.encode_to_vec().into()) })
    }

    async fn finish(&self, (shard, term, mut markers): Decided) {
        let mut pause = RETRY_INTERVAL_MIN;
        while self
            .replicas
            .group(shard)
            .map(|group| group.status())
            .is_some_and(|status| status.is_leader && status.term == term)
        {
            let mut by_leader: BTreeMap<_, (_, Vec<Participant>)> = BTreeMap::new();
            for participant in std::mem::take(&mut markers.participants) {
                let leader = self.leader_elsewhere(participant.into());
                by_leader
                    .entry(leader.as_ref().map(|leader| leader.node))
                    .or_insert((leader, Vec::new()))
                    .1
                    .push(participant);
            }
            let sent = by_leader
                .into_values()
                .map(|(leader, participants)| self.write_on(leader, markers.only_for(participants)));
            markers.participants =
                join_all(sent).await.into_iter().flat_map(|left| left.participants).collect();
            // A deleted topic needs no marker, but this node may just not know the topic yet.
            let exists =
                |participant: &Participant| self.cluster.image().partition((*participant).into()).is_some();
            if !markers.participants.iter().all(exists) && self.cluster.refresh().await.is_ok() {
                markers.participants.retain(exists);
            }
            if markers.participants.is_empty() && self.complete(shard, markers.clone()).await {
                return;
            }
            sleep(pause).await;
            pause = (2 * pause).min(RETRY_INTERVAL_MAX);
        }
    }

    async fn complete(&self, shard: PartitionId, markers: Markers) -> bool {
        let (Ok(shard), completion) = (self.replicas.shard(shard), Arc::clone(self.completion(&markers.id)))
        else {
            return false;
        };
        let completed = shard.with_transactions(move |coordinator, now| {
            coordinator.complete(now, &markers);
            completion.notify_waiters();
        });
        completed.await.is_ok()
    }

    /// Returns the markers that are not confirmed.
    async fn write_on(&self, leader: Option<LeaderHint>, markers: Markers) -> Markers {
        let Some(leader) = leader else { return self.write_here(markers).await };
        tokio::select! {
            biased;
            left = self.remote.write_markers(&leader.address, markers.encode_to_vec().into()) => left.and_then(decode).unwrap_or(markers),
            () = self.leaders.until_led_by_other(&self.replicas, markers.participants[0].into(), leader.node) => markers,
        }
    }

    async fn write_here(&self, mut markers: Markers) -> Markers {
        let written =
            markers.participants.iter().map(|participant| self.write((*participant).into(), markers.marker()));
        let mut written = join_all(written).await.into_iter();
        markers.participants.retain(|_| written.next() != Some(true));
        markers
    }

    /// Returns whether the participant needs the marker no longer.
    async fn write(&self, id: PartitionId, marker: Marker) -> bool {
        let Ok(partition) = self.replicas.partition(id) else {
            let Ok(shard) = self.replicas.shard(id) else { return false };
            return shard.write_marker(marker).await.is_ok();
        };
        let Err(error) = partition.write_marker(marker, Instant::now() + WRITE_TIMEOUT).await else {
            return true;
        };
        tracing::debug!(partition = %id, ?marker, %error, "a marker will be sent again");
        if error == PartitionError::MarkerUnverified
            && let Ok(current) = self.unfinished_of(marker.producer).await
        {
            match current.filter(|current| TransactionNumber(current.status.number) == marker.number) {
                Some(current) => partition.admit(marker.producer, current.status.writer.epoch(), marker.number),
                None => return true,
            }
        }
        false
    }
}
