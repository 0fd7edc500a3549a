//! Aborts the transactions that a participant has open, but no coordinator knows. That happens after a restore, or if a shard
//! has lost entries in a recovery.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use highwater_transactions::{Status, shard_of_producer};
use highwater_types::{Marker, ProducerEpoch, ProducerId};
use tokio::time::{Instant, sleep};

use super::Transactions;
use super::send_markers::WRITE_TIMEOUT;

impl Transactions {
    pub(crate) async fn abort_orphans(&self, every: Duration) {
        loop {
            sleep(every).await;
            self.compare_with_coordinators().await;
        }
    }

    /// Looks at the participants first. A transaction that is missing from a later list has then got its marker, or never will.
    async fn compare_with_coordinators(&self) {
        let (mut records, mut offsets) = (Vec::new(), Vec::new());
        for partition in self.replicas.partitions() {
            records.extend(partition.open_transactions().into_iter().map(|open| (partition.clone(), open)));
        }
        for (_, shard) in self.replicas.shards() {
            let staged = shard.with_transactions(|coordinator, _| {
                coordinator.staged_offsets().transactions().collect::<Vec<_>>()
            });
            offsets.extend(staged.await.into_iter().flatten().map(|staged| (shard.clone(), staged)));
        }
        let producers = records
            .iter()
            .map(|(_, open)| open.producer)
            .chain(offsets.iter().map(|(_, (producer, _))| *producer));
        let shards: BTreeSet<_> = producers.map(shard_of_producer).collect();
        let (mut answered, mut unfinished) = (BTreeMap::new(), BTreeMap::new());
        for (shard, listed) in
            shards.iter().zip(join_all(shards.iter().map(|shard| self.list_shard(*shard, true))).await)
        {
            let Ok(answer) = listed else { continue };
            unfinished
                .extend(answer.transactions.iter().map(|listed| (listed.status.writer.id(), listed.status)));
            answered.insert(*shard, answer);
        }
        let is_unknown = |producer: ProducerId, matches: &dyn Fn(&Status) -> bool| {
            answered.contains_key(&shard_of_producer(producer))
                && !unfinished.get(&producer).is_some_and(matches)
        };
        records.retain(|(partition, open)| {
            let answer = answered.get(&shard_of_producer(open.producer));
            let owed = answer.and_then(|answer| answer.owed_to(partition.id().into(), open.producer));
            partition.is_restored(open)
                || owed.is_none() && is_unknown(open.producer, &|status| status.writer.epoch() == open.epoch)
        });
        offsets.retain(|(_, (producer, number))| is_unknown(*producer, &|status| status.number == number.0));
        // The next round repeats what fails.
        for (partition, open) in records {
            if partition.open_transactions().contains(&open) {
                let aborted = partition.abort_orphan(open, Instant::now() + WRITE_TIMEOUT).await;
                tracing::warn!(partition = %partition.id(), producer = %open.producer, first_offset = %open.first_offset, ?aborted, "aborting a transaction that no coordinator knows");
            }
        }
        for (shard, (producer, number)) in offsets {
            let _ = shard
                .write_marker(Marker { producer, epoch: ProducerEpoch(0), number, is_commit: false })
                .await;
        }
    }
}
