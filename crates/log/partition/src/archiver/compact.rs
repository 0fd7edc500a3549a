//! Compacts the objects of a partition, and erases keys from them. For the rules C3 to C6, they are one more replica, whose
//! cleaner is the leader (B7).
//!
//! A pass finds the outcomes of the new transactions, maps the new keys, and then rewrites each object that loses a record.
//! Every state in between is a valid log.

use std::sync::Arc;

use highwater_archive::{Generation, Manifest, ManifestVersion, ObjectRecord, ObjectWriter, Owner};
use highwater_records::{Batch, RecordsError, TransactionScan, split_compacted_batches};
use highwater_storage::disk::blocking;
use highwater_storage::history::{ABORTED_MAX, KeyMap, PassMap};
use highwater_types::Offset;

use super::{Archiver, StepOutcome};
use crate::PartitionError;

/// Bounds the records that a scan has in memory.
const STEP_BYTES: usize = 1 << 20;

/// Decides which records a pass removes.
struct Filter {
    map: PassMap,
    transactions: TransactionScan,
    drop_tombstones_below: Offset,
}

impl Archiver {
    /// Runs one pass if the objects are behind the goals of compaction or of an erasure. `hash_key` must be random.
    pub async fn compact(
        &self,
        map_bytes_max: usize,
        hash_key: [u8; 16],
    ) -> Result<StepOutcome, PartitionError> {
        let manifest = self.manifest();
        let goals = self.partition.compaction_goals();
        let bounds = manifest.bounds;
        if !bounds.is_open {
            return Ok(StepOutcome::Idle);
        }
        // As on the nodes, the last record stays.
        let drop_tombstones_below =
            goals.drop_tombstones_below.min(bounds.clean_below).min(bounds.end.plus(-1));
        // Each pass reads all objects, so it waits for the last upload below the goal.
        let unseen = |done: Offset, goal: Offset| {
            (done < goal && goal <= bounds.end).then(|| done.max(bounds.first).min(goal)..goal)
        };
        let new_keys = unseen(bounds.clean_below, goals.clean_below);
        let filter = if new_keys.is_some() || manifest.has_tombstones(&(Offset::ZERO..drop_tombstones_below)) {
            let offsets = new_keys.unwrap_or(bounds.clean_below..bounds.clean_below);
            let mut map = PassMap::Compaction(KeyMap::new(offsets, map_bytes_max, &hash_key));
            let transactions = self.find_markers(bounds.generation, &mut map).await?;
            Filter { map, transactions, drop_tombstones_below }
        } else if let Some(offsets) = unseen(bounds.keys_removed_below, self.partition.erasure_goal()) {
            let map = PassMap::of_erasers(offsets, map_bytes_max);
            Filter { map, transactions: TransactionScan::default(), drop_tombstones_below: Offset::ZERO }
        } else {
            return Ok(StepOutcome::Idle);
        };
        let filter = self.map_keys(bounds.generation, filter).await?;
        self.rewrite_objects(bounds.generation, Arc::new(filter)).await?;
        Ok(StepOutcome::Advanced)
    }

    /// Commits each object by itself, so that uploads and restore points get their turns in between.
    async fn rewrite_objects(&self, generation: Generation, filter: Arc<Filter>) -> Result<(), PartitionError> {
        let mapped = filter.map.offsets();
        let droppable = Offset::ZERO..filter.drop_tombstones_below;
        let mut next = Offset::ZERO;
        loop {
            let _turn = self.state().turn.lock().await;
            let manifest = self.manifest_of(generation)?;
            let mut change = manifest.next_change();
            let due = manifest
                .objects_in(next..mapped.end)
                .iter()
                .find(|object| !filter.map.removes_nothing() || object.file.has_tombstones(&droppable));
            let Some(object) = due else {
                // The bound moves last, so that an interrupted pass is repeated.
                match filter.map {
                    PassMap::Compaction(_) => change.bounds.clean_below = mapped.end,
                    PassMap::Erasure(_) => change.bounds.keys_removed_below = mapped.end,
                }
                return self.commit(change).await;
            };
            next = object.next_offset();
            let rewritten = self.rewrite_object(object, change.version, Arc::clone(&filter)).await?;
            if rewritten.as_ref() != Some(object) {
                change.removed.push(object.base_offset());
                change.added.extend(rewritten);
                self.commit(change).await?;
            }
        }
    }

    /// Returns the durable object that takes the place of `object`, or `None` if no record is left.
    async fn rewrite_object(
        &self,
        object: &ObjectRecord,
        version: ManifestVersion,
        filter: Arc<Filter>,
    ) -> Result<Option<ObjectRecord>, PartitionError> {
        let archive = self.partition.archive()?;
        let batches = archive.download(object).await?.batches;
        let writer = blocking(self.partition.log().disk(), move || filter.rewrite(batches)).await?;
        let Some((mut record, parts)) = writer.finish(self.new_key(Owner::Manifest(version))?) else {
            return Ok(None);
        };
        // The index has a checksum of every block. If it is the same, only the count of tombstones may have changed.
        if record.file.index_crc == object.file.index_crc && record.file.size == object.file.size {
            record.key.clone_from(&object.key);
        } else {
            archive.put(&record.key, parts).await?;
        }
        Ok(Some(record))
    }

    /// Reads on until each transaction within the map has its outcome. Shortens the map if too many were aborted.
    async fn find_markers(
        &self,
        generation: Generation,
        map: &mut PassMap,
    ) -> Result<TransactionScan, PartitionError> {
        let mut scan = TransactionScan::default();
        let mut next = map.offsets().start;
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

    async fn map_keys(&self, generation: Generation, mut filter: Filter) -> Result<Filter, PartitionError> {
        let mut next = filter.map.offsets().start;
        while next < filter.map.offsets().end {
            let batches = self.read_step(generation, &mut next).await?;
            filter =
                blocking(self.partition.log().disk(), move || filter.add(&batches).map(|()| filter)).await?;
        }
        Ok(filter)
    }

    /// Reads from the bucket wherever it can, because the nodes may have removed aborted batches that it still has.
    async fn read_step(&self, generation: Generation, next: &mut Offset) -> Result<Vec<Batch>, PartitionError> {
        let manifest = self.manifest_of(generation)?;
        let from = *next;
        let read = match manifest.objects_from(from) {
            // A skipped marker would turn an aborted transaction into a committed one.
            _ if from < manifest.bounds.first => return Err(PartitionError::Overtaken),
            [] if from < manifest.bounds.end => {
                *next = manifest.bounds.end;
                return Ok(Vec::new());
            }
            [] if from < self.partition.log_start() => return Err(PartitionError::Overtaken),
            [] => {
                let end = self.partition.log().watermarks().high_watermark();
                let (read, ..) = self.partition.read_batches(from, end, STEP_BYTES).await?;
                read
            }
            objects => self.partition.archive()?.read(objects, from, STEP_BYTES).await?,
        };
        if read.next_offset <= from {
            return Err(PartitionError::Overtaken);
        }
        *next = read.next_offset;
        Ok(read.slices.into_iter().flat_map(split_compacted_batches).collect::<Result<_, _>>()?)
    }

    /// Ends a pass if this node has stopped serving, or the objects that it has mapped were dropped.
    fn manifest_of(&self, generation: Generation) -> Result<Arc<Manifest>, PartitionError> {
        self.partition.inner.serving_status()?;
        let manifest = self.manifest();
        if manifest.bounds.generation == generation { Ok(manifest) } else { Err(PartitionError::Overtaken) }
    }
}

impl Filter {
    fn add(&mut self, batches: &[Batch]) -> Result<(), RecordsError> {
        for batch in batches.iter().filter(|batch| !self.transactions.aborted().contains(batch)) {
            self.map.add(batch)?;
        }
        Ok(())
    }

    fn rewrite(&self, batches: Vec<Batch>) -> Result<ObjectWriter, RecordsError> {
        let mut writer = ObjectWriter::default();
        for batch in batches {
            if self.transactions.aborted().contains(&batch) || self.map.removes_all(&batch) {
                continue;
            }
            let is_decided = self.map.compacts() && batch.next_offset() <= self.map.offsets().end;
            let is_committed = is_decided && batch.is_transactional() && !batch.is_control();
            let batch = if is_committed { batch.without_transaction() } else { batch };
            writer.append_filtered(batch, |record| {
                let is_expired_tombstone = record.is_tombstone && record.offset < self.drop_tombstones_below;
                !is_expired_tombstone && !self.map.removes(record)
            })?;
        }
        Ok(writer)
    }
}
