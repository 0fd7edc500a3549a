//! Uploads what a restore point needs of the partitions that this node leads. Small objects share a pack.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_archive::{
    Archive, ArchiveError, ObjectRecord, ObjectWriter, Owner, Pack, PackKey, PartitionEntry, StepAnswer, Uplink,
};
use highwater_partition::{Capture, CaptureOptions, PartitionError};
use highwater_types::{PartitionId, PointNumber};
use tokio::time::Instant;

use super::Backups;

/// After this time, a call begins no further upload, and reports its progress.
const CALL_TIME: Duration = Duration::from_secs(5);
/// A larger object is worth a request of its own.
const PACKED_BYTES_MAX: u64 = 1 << 20;

/// The progress of one call.
struct Uploads {
    options: CaptureOptions,
    open: VecDeque<PartitionEntry>,
    answer: StepAnswer,
}

impl Backups {
    pub(crate) async fn upload_tails(&self, point: PointNumber, cut: Vec<PartitionEntry>) -> StepAnswer {
        // All holds are renewed first, because this call may end before a partition gets its turn.
        for entry in &cut {
            if let Some(archiver) = self.archiver_of(entry) {
                archiver.await_capture(entry);
            }
        }
        let failure = self.check_claim().await.err().map(|error| error.message);
        let options =
            CaptureOptions { point, packed_below_bytes: PACKED_BYTES_MAX, until: Instant::now() + CALL_TIME };
        let mut uploads =
            Uploads { options, open: cut.into(), answer: StepAnswer { failure, ..StepAnswer::default() } };
        if let Ok(archive) = self.archive() {
            let before = archive.transfers().uploaded_bytes;
            while !uploads.open.is_empty() && uploads.answer.failure.is_none() {
                self.upload_pack(archive, &mut uploads).await;
            }
            uploads.answer.has_uploaded = archive.transfers().uploaded_bytes > before;
        }
        let Uploads { open, mut answer, .. } = uploads;
        answer.unfinished.extend(open);
        answer.is_busy = !answer.unfinished.is_empty();
        answer
    }

    async fn upload_pack(&self, archive: &Archive, uploads: &mut Uploads) {
        let (mut entries, writers): (Vec<_>, Vec<_>) =
            self.fill_pack(archive.uplink(), uploads).await.into_iter().unzip();
        let Some(first) = entries.first().map(|entry| entry.id) else { return };
        match self.put_together(archive, uploads.options.point, first, writers).await {
            Ok(objects) => {
                for (entry, object) in entries.iter_mut().zip(objects) {
                    entry.tail.extend(object);
                }
            }
            Err(error) => uploads.answer.failure = Some(error.to_string()),
        }
        // These partitions need one more call to finish their entries.
        for entry in entries {
            uploads.open.push_front(entry);
        }
    }

    /// A single object, of the partition `first`, needs no pack, and is then not uploaded again as it ages.
    async fn put_together(
        &self,
        archive: &Archive,
        point: PointNumber,
        first: PartitionId,
        mut writers: Vec<ObjectWriter>,
    ) -> Result<Vec<Option<ObjectRecord>>, ArchiveError> {
        if writers.len() == 1 {
            let key = archive.new_key(first, Owner::RestorePoint(point), self.metadata_version());
            return Ok(vec![archive.upload(key, writers.remove(0)).await?]);
        }
        let mut pack = Pack::new(PackKey { cluster: archive.cluster(), point, nonce: self.random.next_u64() });
        let objects = writers.into_iter().map(|writer| pack.add(writer)).collect();
        let (key, parts) = pack.finish();
        archive.put(&key, parts).await?;
        Ok(objects)
    }

    /// Works on the open partitions until their small objects fill a pack, and returns these. A failure lets the running
    /// uploads finish.
    async fn fill_pack(&self, uplink: &Uplink, uploads: &mut Uploads) -> Vec<(PartitionEntry, ObjectWriter)> {
        let options = uploads.options;
        let Uploads { open, answer, .. } = uploads;
        let mut running = FuturesUnordered::new();
        let mut packed = Vec::new();
        let mut bytes = 0;
        loop {
            while running.len() < uplink.concurrency()
                && bytes < uplink.object_bytes()
                && answer.failure.is_none()
                && let Some(mut entry) = open.pop_front()
            {
                let Some(archiver) = self.archiver_of(&entry) else { continue };
                running.push(async move { (archiver.capture(&mut entry, options).await, archiver, entry) });
            }
            let Some((outcome, archiver, entry)) = running.next().await else { return packed };
            match outcome {
                Ok(Capture::Done) => answer.done.push(entry),
                Ok(Capture::Small(writer)) => {
                    bytes += writer.file().size;
                    packed.push((entry, *writer));
                }
                Ok(Capture::Busy) => answer.unfinished.push(entry),
                Err(PartitionError::Overtaken) => {
                    // The point must be cut again, so this hold would only keep deleted records on the disk.
                    archiver.partition().end_hold();
                    answer.overtaken.push(entry);
                }
                Err(error @ PartitionError::Archive(_)) => {
                    answer.failure = Some(self.describe_failure(entry.id, &error));
                    answer.unfinished.push(entry);
                }
                Err(error) => {
                    tracing::debug!(partition = %archiver.partition().id(), %error, "the partition does not answer for a restore point");
                    answer.interrupted.push(entry);
                }
            }
        }
    }
}
