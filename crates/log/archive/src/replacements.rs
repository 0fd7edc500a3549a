//! Finds out which objects of a survivor's manifest are gone, and which others have their records (B10).
//!
//! A merge, a compaction or an erasure replaces an object, and the sweep then deletes the old one. A replica that has
//! missed such a change still lists the old object.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use highwater_types::{Gather as _, Offset, PartitionId};

use crate::object::describe;
use crate::{Archive, ArchiveError, Manifest, ObjectKey, ObjectRecord, Owner};

/// The description at an object's end has a few bytes for each of its terms, so it is far shorter than this.
const DESCRIPTION_BYTES_MAX: u64 = 256 << 10;

/// An object that a manifest lists, and that the bucket lacks.
#[derive(Debug, Clone)]
pub struct MissingObject {
    /// As the manifest has it.
    pub object: ObjectRecord,
    /// Later objects with its records, ordered by offset. They do not overlap within it, but may reach beyond it.
    pub replacements: Vec<ObjectRecord>,
}

impl Archive {
    /// Lists the folders of a manifest's objects. Reads the ends of the unlisted objects only if one is missing.
    pub async fn missing_objects(
        &self,
        partition: PartitionId,
        manifest: &Manifest,
    ) -> Result<Vec<MissingObject>, ArchiveError> {
        let own = ObjectKey::prefix(self.cluster(), partition);
        let keys = manifest.objects.iter().map(ObjectRecord::stored_key).chain([own.as_str()]);
        let folders: BTreeSet<&str> = keys.filter_map(folder_of).gather();
        let mut sizes = BTreeMap::new();
        for folder in folders {
            sizes.extend(self.list_sizes(folder, |key, size| Some((key, size))).await?);
        }
        let missing: Vec<_> =
            manifest.objects.iter().filter(|object| !sizes.contains_key(object.stored_key())).collect();
        if missing.is_empty() {
            return Ok(Vec::new());
        }
        for object in &manifest.objects {
            sizes.remove(&object.key);
        }
        let mut unlisted = Vec::new();
        for (key, size) in sizes.into_iter().filter(|(key, _)| version_in(key).is_some()) {
            unlisted.extend(self.describe(key, size).await?);
        }
        // The partition's own folder has the later history, also if the missing object is a borrowed one.
        unlisted.sort_by_key(|object| Reverse((object.key.starts_with(&own), version_in(&object.key))));
        let with_replacements = |object: &ObjectRecord| MissingObject {
            object: object.clone(),
            replacements: choose(object, &unlisted),
        };
        Ok(missing.into_iter().map(with_replacements).collect())
    }

    /// Returns `None` for an object that is gone or damaged, and so replaces nothing.
    async fn describe(&self, key: String, size: u64) -> Result<Option<ObjectRecord>, ArchiveError> {
        match self.get_unnoted(&key, Some(size.saturating_sub(DESCRIPTION_BYTES_MAX)..size)).await {
            Ok(end) => Ok(describe(key, size, end)),
            Err(ArchiveError::Missing { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Takes the newest of the `unlisted` objects first. One that is older than `missing` could bring erased records back.
fn choose(missing: &ObjectRecord, unlisted: &[ObjectRecord]) -> Vec<ObjectRecord> {
    let is_later = |object: &&ObjectRecord| {
        folder_of(&object.key) != folder_of(&missing.key) || version_in(&object.key) > version_in(&missing.key)
    };
    let mut chosen: Vec<ObjectRecord> = Vec::new();
    for object in unlisted.iter().filter(is_later) {
        let wanted = overlap(object.file.offsets(), missing.file.offsets());
        // Before an earlier recovery, other records may have had these offsets.
        let has_its_records =
            !wanted.is_empty() && object.terms().any(|(term, _)| missing.terms().any(|(own, _)| own == term));
        if has_its_records
            && chosen.iter().all(|other| overlap(other.file.offsets(), wanted.clone()).is_empty())
        {
            chosen.push(object.clone());
        }
    }
    chosen.sort_by_key(ObjectRecord::base_offset);
    chosen
}

fn overlap(one: Range<Offset>, other: Range<Offset>) -> Range<Offset> {
    one.start.max(other.start)..one.end.min(other.end)
}

fn folder_of(key: &str) -> Option<&str> {
    key.rsplit_once('/').map(|(folder, _)| folder)
}

/// Returns the version of the manifest for which an object was uploaded.
fn version_in(key: &str) -> Option<u64> {
    match ObjectKey::parse(key)?.owner {
        Owner::Manifest(version) => Some(version.0),
        Owner::RestorePoint(_) => None,
    }
}
