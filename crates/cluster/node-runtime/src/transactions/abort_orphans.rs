//! Aborts the transactions that a participant has open, but no coordinator knows. That happens after a restore, or if a
//! shard has lost entries in a recovery.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use highwater_consensus::RaftGroup;
use highwater_controller::{MetadataImage, PartitionPhase};
use highwater_group_coordinator::Shard;
use highwater_partition::{OpenTransaction, Partition};
use highwater_transactions::{Listing, Status, TransactionKey, shard_of_producer};
use highwater_types::{Marker, PartitionId, PartitionIndex, ProducerEpoch, ProducerId};
use tokio::time::{Instant, sleep, timeout};

use super::Transactions;
use super::send_markers::WRITE_TIMEOUT;

/// The partitions of a restore start one by one, and each changes the metadata.
const RESTORE_PAUSE: Duration = Duration::from_millis(200);

/// What the coordinators have answered. One that has not answered denies nothing.
#[derive(Default)]
struct Known {
    listings: BTreeMap<PartitionIndex, Listing>,
    /// The transactions in `listings`, by the producer id in their records.
    unfinished: BTreeMap<ProducerId, Status>,
}

impl Transactions {
    /// Never returns. Each round repeats what has failed in the last one.
    pub async fn abort_orphans(&self, every: Duration) {
        let (mut images, mut started) = (self.cluster.watch(), 0);
        loop {
            // Readers of a restored partition wait for this, so it runs as soon as one has a leader.
            let restore = async {
                while images.changed().await.is_ok() {
                    sleep(RESTORE_PAUSE).await;
                    let now = started_restored_partitions(&images.borrow_and_update());
                    if std::mem::replace(&mut started, now) < now {
                        return;
                    }
                }
                std::future::pending().await
            };
            let _ = timeout(every, restore).await;
            self.compare_with_coordinators().await;
        }
    }

    /// Looks at the participants first. A transaction that is missing from a later list has then got its marker, or
    /// never will.
    async fn compare_with_coordinators(&self) {
        let mut records = self.open_in_partitions();
        let mut offsets = self.open_in_shards().await;
        let mut coordinators = BTreeSet::new();
        coordinators.extend(records.iter().map(|(_, open)| shard_of_producer(open.producer)));
        coordinators.extend(offsets.iter().map(|(_, staged)| shard_of_producer(staged.producer)));
        let known = self.ask_coordinators(coordinators).await;
        records.retain(|(partition, open)| {
            partition.is_restored(open) || known.denies_records(partition.id(), open)
        });
        offsets.retain(|(_, staged)| known.denies_offsets(*staged));
        for (partition, open) in records {
            abort_records(&partition, open).await;
        }
        for (shard, TransactionKey { producer, number }) in offsets {
            // A shard ignores the epoch of a marker.
            let _ = shard
                .write_marker(Marker { producer, epoch: ProducerEpoch(0), number, is_commit: false })
                .await;
        }
    }

    fn open_in_partitions(&self) -> Vec<(Partition, OpenTransaction)> {
        let mut found = Vec::new();
        for partition in self.replicas.partitions() {
            found.extend(partition.open_transactions().into_iter().map(|open| (partition.clone(), open)));
        }
        found
    }

    async fn open_in_shards(&self) -> Vec<(Shard<RaftGroup>, TransactionKey)> {
        let mut found = Vec::new();
        for (_, shard) in self.replicas.shards() {
            let staged = shard
                .with_transactions(|coordinator, _| {
                    coordinator.staged_offsets().transactions().collect::<Vec<_>>()
                })
                .await;
            found.extend(staged.into_iter().flatten().map(|staged| (shard.clone(), staged)));
        }
        found
    }

    async fn ask_coordinators(&self, shards: BTreeSet<PartitionIndex>) -> Known {
        let asked: Vec<_> = shards.iter().map(|shard| self.list_unfinished(*shard)).collect();
        let listings = join_all(asked).await;
        let mut known = Known::default();
        for (shard, listing) in shards.into_iter().zip(listings) {
            let Ok(listing) = listing else { continue };
            for listed in &listing.transactions {
                known.unfinished.insert(listed.status.writer.id(), listed.status);
            }
            known.listings.insert(shard, listing);
        }
        known
    }
}

impl Known {
    /// A partition knows the epoch of its open transaction, but not always the number.
    fn denies_records(&self, partition: PartitionId, open: &OpenTransaction) -> bool {
        let Some(listing) = self.listings.get(&shard_of_producer(open.producer)) else { return false };
        listing.owed_to(partition, open.producer).is_none()
            && self.unfinished.get(&open.producer).is_none_or(|status| status.writer.epoch() != open.epoch)
    }

    fn denies_offsets(&self, staged: TransactionKey) -> bool {
        self.listings.contains_key(&shard_of_producer(staged.producer))
            && self.unfinished.get(&staged.producer).is_none_or(|status| status.number != staged.number)
    }
}

fn started_restored_partitions(image: &MetadataImage) -> usize {
    let restored = image.topics().filter(|topic| topic.restored_from.is_some());
    restored
        .flat_map(|topic| topic.partitions.iter())
        .filter(|partition| partition.phase != PartitionPhase::Creating)
        .count()
}

async fn abort_records(partition: &Partition, open: OpenTransaction) {
    // The marker may have arrived since the first look, which deserves no warning.
    if !partition.open_transactions().contains(&open) {
        return;
    }
    let aborted = partition.abort_orphan(open, Instant::now() + WRITE_TIMEOUT).await;
    tracing::warn!(
        partition = %partition.id(),
        producer = %open.producer,
        first_offset = %open.first_offset,
        ?aborted,
        "aborting a transaction that no coordinator knows"
    );
}
