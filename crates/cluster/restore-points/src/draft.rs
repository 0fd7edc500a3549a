//! Keeps the tails that were uploaded for an unfinished restore point, for the next cut and the next metadata leader.
//!
//! The bucket has a copy, which is the only object that is overwritten. It may be older or missing, which costs uploads.

use std::time::Duration;

use highwater_archive::{ArchiveError, PackKey, PartitionEntry, RestorePoint, SavedDraft, StepAnswer};
use highwater_node_runtime::error::BrokerError;
use highwater_types::dynamic_settings::{BACKUP_INTERVAL, BACKUP_RETENTION};
use highwater_types::limits::PACK_REUSE_MS_MAX;
use highwater_types::{Gather as _, PointNumber, RestorePointId};
use tokio::time::Instant;

use super::Backups;
use super::ask_leaders::{Entries, by_id};

/// After a save, the next one waits this many times as long, so that a large draft leaves a slow link to the records.
const PAUSE_FACTOR: u32 = 10;
/// Some stores take only one write per second for a key.
const PAUSE_MIN: Duration = Duration::from_secs(1);

pub(crate) struct Draft {
    /// The draft's objects are garbage once another point has this number, so no later point may use them (B4).
    pub(crate) number: PointNumber,
    /// Only the manifest's bounds and the tail of each entry count.
    tails: Entries,
    is_saved: bool,
    next_save: Option<Instant>,
}

impl Draft {
    pub(crate) fn note(&mut self, answer: &StepAnswer) {
        let entries = [&answer.done, &answer.unfinished, &answer.overtaken, &answer.interrupted];
        for entry in entries.into_iter().flatten().filter(|entry| !entry.tail.is_empty()) {
            let mut kept = PartitionEntry::new(entry.id);
            kept.adopt_tail(entry);
            if self.tails.get(&entry.id) != Some(&kept) {
                self.tails.insert(entry.id, kept);
                self.is_saved = false;
            }
        }
    }
}

impl Backups {
    /// Returns an empty draft if the one in the bucket is missing, damaged, or for another point.
    pub(crate) async fn load_draft(&self, number: PointNumber) -> Result<Draft, BrokerError> {
        let saved = match self.archive()?.get(&self.key_of_draft(), None).await {
            Err(ArchiveError::Missing { .. }) => None,
            bytes => SavedDraft::decode_object(bytes?).ok(),
        };
        let entries = match saved {
            Some(saved) if saved.name == self.name_of_draft(number) => saved.partitions,
            _ => Vec::new(),
        };
        // A copy of the cluster's disks may have written the draft, so each leader compares its tail with the log.
        let tails =
            by_id(entries).map(|(id, entry)| (id, PartitionEntry { is_unverified: true, ..entry })).gather();
        Ok(Draft { number, tails, is_saved: true, next_save: None })
    }

    pub(crate) async fn save_draft(&self, draft: &mut Draft) {
        let Ok(archive) = self.archive() else { return };
        let began = Instant::now();
        let is_too_early = draft.next_save.is_some_and(|next_save| began < next_save);
        if draft.is_saved || is_too_early {
            return;
        }
        let saved = SavedDraft {
            name: self.name_of_draft(draft.number),
            partitions: draft.tails.values().cloned().collect(),
        };
        draft.is_saved = archive.put(&self.key_of_draft(), vec![saved.encode_object()]).await.is_ok();
        draft.next_save = Some(Instant::now() + PAUSE_MIN.max(began.elapsed() * PAUSE_FACTOR));
    }

    /// Gives each entry the objects that need not be uploaded again. Those in an old pack must, or one idle partition would
    /// keep the erased records of all others in the bucket.
    pub(crate) fn add_tails(&self, entries: &mut Entries, draft: &Draft, previous: Option<&RestorePoint>) {
        let settings = self.cluster.settings();
        let reuse =
            settings.duration_of_cluster(BACKUP_RETENTION).min(Duration::from_millis(PACK_REUSE_MS_MAX));
        let points = reuse.div_duration_f64(settings.duration_of_cluster(BACKUP_INTERVAL)) as u64;
        let is_old = |pack: PackKey| PointNumber(pack.point.0.saturating_add(points)) < draft.number;
        for (id, entry) in entries {
            if let Some(known) = draft.tails.get(id).or_else(|| previous?.entry(*id)) {
                entry.adopt_tail(known);
            }
            if let Some(old) =
                entry.tail.iter().position(|object| PackKey::parse(&object.key).is_some_and(is_old))
            {
                entry.tail.truncate(old);
            }
        }
    }

    fn key_of_draft(&self) -> String {
        format!("{}/draft", self.cluster_id())
    }

    /// Says which point a draft is for.
    fn name_of_draft(&self, number: PointNumber) -> String {
        let newest = self.cluster.image().backup().newest;
        format!("{number} after {}", newest.as_ref().map(RestorePointId::to_string).unwrap_or_default())
    }
}
