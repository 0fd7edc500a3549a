//! Decides which objects may be deleted (B4). Uses no clock, and reads only the oldest restore point and those of restores.
//!
//! An object is first listed by the owner in its key, or never. Once a manifest or a tail has dropped it, no later one lists
//! it. So if the oldest point has passed its owner and does not list it, no retained point and no partition needs it.
//! Garbage stays garbage, so neither a deposed leader nor a late request can do harm. The exception is a partition that has
//! continued from a survivor, whose manifest may have gone back (B10).

use std::collections::{BTreeMap, BTreeSet};

use highwater_types::{
    ClusterId, Gather as _, MetadataVersion, PartitionId, PointNumber, RestorePointId, Term, TopicId, mutant,
};

use crate::{ManifestVersion, ObjectKey, Owner, PackKey, RestorePoint};

/// What keeps objects alive.
#[derive(Debug, Clone)]
pub struct Roots {
    oldest: RestorePointId,
    metadata_version: MetadataVersion,
    topics: BTreeSet<TopicId>,
    /// The version that each manifest has reached, and the term of its last recovery.
    manifests: BTreeMap<PartitionId, (ManifestVersion, Term)>,
    listed: BTreeSet<String>,
}

impl Roots {
    /// `point` is the oldest one that the metadata retains. `topics` are those in its metadata, including the deleted ones.
    pub fn new(
        oldest: RestorePointId,
        point: &RestorePoint,
        metadata_version: MetadataVersion,
        topics: BTreeSet<TopicId>,
    ) -> Self {
        let answered =
            point.partitions.iter().filter(|entry| !entry.is_stale && !entry.manifest.bounds.needs_check);
        let manifests = answered
            .map(|entry| (entry.id, (entry.manifest.version, entry.manifest.bounds.recovered_in)))
            .gather();
        let listed = point.stored_keys().chain([oldest.to_string()]).gather();
        Self { oldest, metadata_version, topics, manifests, listed }
    }

    /// Keeps all objects of the partitions that have been recovered since the oldest point, or may be now (B10).
    pub fn spare_recovered(&mut self, newest: &RestorePoint) {
        for entry in &newest.partitions {
            let recovered_in = self.manifests.get(&entry.id).map(|(_, recovered_in)| *recovered_in);
            if entry.is_stale || recovered_in != Some(entry.manifest.bounds.recovered_in) {
                self.manifests.remove(&entry.id);
            }
        }
    }

    /// Also keeps a point from which a topic was restored (B5). It stays whole, because other clusters can see it.
    pub fn pin(&mut self, point: &RestorePoint) {
        self.listed.insert(point.id.to_string());
        self.listed.extend(point.stored_keys());
    }

    /// Returns false for all keys of other clusters (B6), and for keys that this build does not know.
    pub fn is_garbage(&self, key: &str) -> bool {
        let is_passed = if let Some(point) = RestorePointId::parse(key) {
            self.has_passed_point(point.cluster, point.number)
        } else if let Some(pack) = PackKey::parse(key) {
            self.has_passed_point(pack.cluster, pack.point)
        } else {
            ObjectKey::parse(key).is_some_and(|object| self.has_passed_owner(object))
        };
        is_passed && !self.listed.contains(key)
    }

    fn has_passed_point(&self, cluster: ClusterId, number: PointNumber) -> bool {
        cluster == self.oldest.cluster && number <= self.oldest.number
    }

    fn has_passed_owner(&self, key: ObjectKey) -> bool {
        if key.cluster != self.oldest.cluster {
            return false;
        }
        // A newer object may be of a newer topic, or of a partition that has lost all its disks and counts from 1 again.
        let is_older = key.metadata_version < self.metadata_version;
        match (key.owner, self.manifests.get(&key.partition)) {
            (Owner::RestorePoint(number), _) => number <= self.oldest.number,
            (Owner::Manifest(version), Some((reached, _))) => {
                (is_older && version <= *reached) || mutant!(UnfinishedUploadSwept)
            }
            (Owner::Manifest(_), None) => {
                !self.topics.contains(&key.partition.topic) && (is_older || mutant!(NewTopicSwept))
            }
        }
    }
}
