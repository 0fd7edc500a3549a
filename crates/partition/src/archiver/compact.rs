//! Compacts the objects of a partition. For the rules C3 to C5, they are one more replica, whose cleaner is the leader (B7).
//!
//! A pass finds the outcomes of the new transactions, maps the new keys, and then rewrites each object that loses a record.
//! Every state in between is a valid log.

use std::ops::Range;
use std::sync::Arc;

use highwater_archive::{Manifest, ObjectWriter, Owner};
use highwater_records::{Batch, RecordsError, TransactionScan, split_compacted_batches};
use highwater_storage::disk::blocking;
use highwater_storage::history::{ABORTED_MAX, KeyMap};
use highwater_types::Offset;

use super::Archiver;
use crate::PartitionError;

const STEP_BYTES: usize = 1 << 20;

struct Filter {
    map: KeyMap,
    transactions: TransactionScan,
    drop_tombstones_below: Offset,
}

impl Archiver {
    /// Runs one pass if the objects are behind the goals of compaction. Returns whether they were. `hash_key` must be random.
    pub async fn compact(&self, map_bytes_max: usize, hash_key: [u8; 16]) -> Result<bool, PartitionError> {
        let (manifest, goals) = (self.manifest(), self.partition.compaction_goals());
        let (generation, clean_below) = (manifest.bounds.generation, Offset(manifest.bounds.clean_below));
        // As on the nodes, the last record stays.
        let drop_tombstones_below =
            goals.drop_tombstones_below.min(clean_below).min(Offset(manifest.bounds.end - 1));
        let droppable = Offset::ZERO..drop_tombstones_below;
        // Each pass reads all objects, so it waits for the last upload below the goal.
        let end = if goals.clean_below.0 <= manifest.bounds.end {
            goals.clean_below.max(clean_below)
        } else {
            clean_below
        };
        if !manifest.bounds.is_open || end == clean_below && !manifest.has_tombstones(&droppable) {
            return Ok(false);
        }
        let mut map =
            KeyMap::new(clean_below.max(Offset(manifest.bounds.first)).min(end)..end, map_bytes_max, &hash_key);
        let transactions = self.find_markers(generation, &mut map).await?;
        let filter =
            Arc::new(self.map_keys(generation, Filter { map, transactions, drop_tombstones_below }).await?);
        let (mapped, mut next) = (filter.map.offsets(), Offset::ZERO);
        loop {
            let _turn = self.state().turn.lock().await;
            let manifest = self.manifest_of(generation)?;
            let mut change = manifest.next_change();
            let due = manifest
                .objects_in(next..mapped.end)
                .iter()
                .find(|object| !mapped.is_empty() || object.file.has_tombstones(&droppable));
            let Some(object) = due else {
                change.bounds.clean_below = mapped.end.0;
                return self.commit(change).await.map(|()| true);
            };
            next = object.file.offsets().end;
            let (batches, filter) =
                (self.partition.archive()?.download(object).await?.batches, Arc::clone(&filter));
            let writer = blocking(self.partition.log().disk(), move || filter.rewrite(batches)).await?;
            let rewritten = writer.finish(self.new_key(Owner::Manifest(change.version))?);
            if let Some((mut record, parts)) = rewritten {
                // The index has a checksum of every block. Only the tombstones may be news then.
                match (record.file.index_crc, record.file.size) == (object.file.index_crc, object.file.size) {
                    true => record.key.clone_from(&object.key),
                    false => self.partition.archive()?.put(&record.key, parts).await?,
                }
                change.added.push(record);
            }
            if change.added.first() != Some(object) {
                change.removed.push(object.file.base);
                self.commit(change).await?;
            }
        }
    }

    async fn find_markers(&self, generation: u64, map: &mut KeyMap) -> Result<TransactionScan, PartitionError> {
        let (mut scan, Range { start: mut next, .. }) = (TransactionScan::default(), map.offsets());
        while self.partition.records_end().is_some() && (next < map.offsets().end || !scan.is_decided()) {
            for batch in self.read_step(generation, &mut next).await? {
                batch.verify()?;
                scan.add(&batch, map.offsets().end);
                if scan.aborted().iter().len() >= ABORTED_MAX {
                    map.end_at(batch.next_offset());
                }
            }
        }
        Ok(scan)
    }

    async fn map_keys(&self, generation: u64, mut filter: Filter) -> Result<Filter, PartitionError> {
        let mut next = filter.map.offsets().start;
        while next < filter.map.offsets().end {
            let batches = self.read_step(generation, &mut next).await?;
            filter =
                blocking(self.partition.log().disk(), move || filter.add(&batches).map(|()| filter)).await?;
        }
        Ok(filter)
    }

    /// Reads from the bucket wherever it can, because the nodes may have removed aborted batches that it still has.
    async fn read_step(&self, generation: u64, next: &mut Offset) -> Result<Vec<Batch>, PartitionError> {
        let (manifest, from) = (self.manifest_of(generation)?, *next);
        let read = match manifest.objects_from(from) {
            // A skipped marker would turn an aborted transaction into a committed one.
            _ if from.0 < manifest.bounds.first => return Err(PartitionError::Overtaken),
            [] if from.0 < manifest.bounds.end => {
                *next = Offset(manifest.bounds.end);
                return Ok(Vec::new());
            }
            [] if from < self.partition.log_start() => return Err(PartitionError::Overtaken),
            [] => {
                self.partition
                    .read_batches(from, self.partition.log().watermarks().high_watermark(), STEP_BYTES)
                    .await?
                    .0
            }
            objects => self.partition.archive()?.read(objects, from, STEP_BYTES).await?,
        };
        *next = Some(read.next_offset).filter(|next| *next > from).ok_or(PartitionError::Overtaken)?;
        Ok(read.slices.into_iter().flat_map(split_compacted_batches).collect::<Result<_, _>>()?)
    }

    fn manifest_of(&self, generation: u64) -> Result<Arc<Manifest>, PartitionError> {
        self.partition.inner.serving_status()?;
        Some(self.manifest())
            .filter(|manifest| manifest.bounds.generation == generation)
            .ok_or(PartitionError::Overtaken)
    }
}

impl Filter {
    fn add(&mut self, batches: &[Batch]) -> Result<(), RecordsError> {
        for batch in batches.iter().filter(|batch| !self.transactions.aborted().contains(batch)) {
            self.map.add(&batch.unpack()?.records()?);
        }
        Ok(())
    }

    fn rewrite(&self, batches: Vec<Batch>) -> Result<ObjectWriter, RecordsError> {
        let mut writer = ObjectWriter::default();
        for batch in batches {
            let offsets = batch.base_offset()..batch.next_offset();
            if self.transactions.aborted().contains(&batch) || self.map.supersedes_all(offsets.clone()) {
                continue;
            }
            let is_committed =
                batch.is_transactional() && !batch.is_control() && offsets.end <= self.map.offsets().end;
            writer.append_filtered(
                if is_committed { batch.without_transaction() } else { batch },
                |record| {
                    !(record.is_tombstone && record.offset < self.drop_tombstones_below
                        || self.map.supersedes(record))
                },
            )?;
        }
        Ok(writer)
    }
}
