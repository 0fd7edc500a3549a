//! Finds the objects of a restore point that its bucket lacks. A store that replicates itself keeps no order, so a point
//! can arrive before its records.
//!
//! It lists folders, because a request for each object would take a thousand times as long. It checks sizes, but no byte.

use std::collections::{BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;

use futures_util::future::try_join_all;
use highwater_types::{RestorePointId, TopicId};

use crate::{Archive, ArchiveError, ObjectRecord, PartitionEntry, RestorePoint};

/// A listing mostly waits for the store.
const CONCURRENT_LISTINGS: usize = 16;
/// Each is a download. With a point every 10 s, this reaches over half an hour back.
const POINTS_TRIED_MAX: usize = 200;

/// What some folders had when they were listed. Create it after the download of the points to check.
pub struct Stock<'a> {
    archive: &'a Archive,
    folders: BTreeSet<String>,
    /// By the hashes of the keys, which take far less memory.
    sizes: HashMap<u64, u64>,
}

impl<'a> Stock<'a> {
    /// Sends no request.
    pub fn new(archive: &'a Archive) -> Self {
        Self { archive, folders: BTreeSet::new(), sizes: HashMap::new() }
    }

    /// Returns the last of these points that tears no transaction, and has all objects of one topic or of all.
    ///
    /// # Errors
    /// Returns an error if the bucket fails.
    pub async fn newest_complete(
        &mut self,
        points: &[RestorePointId],
        topic: Option<TopicId>,
    ) -> Result<Option<Arc<RestorePoint>>, ArchiveError> {
        let newest: Vec<_> =
            points.iter().rev().filter(|id| id.is_restorable).take(POINTS_TRIED_MAX).copied().collect();
        for id in newest {
            let point = match self.archive.examine_point(id).await {
                Err(error) if error.lost_object().is_some() => continue,
                found => found?,
            };
            let has_topic = topic.is_none_or(|topic| !point.entries_of(topic).is_empty());
            if has_topic && !point.may_tear_transactions && self.missing(&point, topic).await?.is_empty() {
                return Ok(Some(point));
            }
        }
        Ok(None)
    }

    /// Returns the keys of one topic, or of all, that are missing or cut short. Lists each folder only once.
    ///
    /// # Errors
    /// Returns an error if the bucket fails.
    pub async fn missing(
        &mut self,
        point: &RestorePoint,
        topic: Option<TopicId>,
    ) -> Result<BTreeSet<String>, ArchiveError> {
        let entries = topic.map_or(&point.partitions[..], |topic| point.entries_of(topic));
        // A restore does not use the objects whose records have all expired.
        let objects: Vec<_> = entries.iter().flat_map(PartitionEntry::live_objects).collect();
        let mut unlisted = Vec::new();
        for object in &objects {
            let folder = folder_of(object.stored_key());
            if !self.folders.contains(folder) {
                self.folders.insert(folder.to_owned());
                unlisted.push(folder);
            }
        }
        for folders in unlisted.chunks(CONCURRENT_LISTINGS) {
            let mut listings = Vec::new();
            for folder in folders {
                listings.push(self.archive.list_sizes(folder, |key, size| Some((hash_of(&key), size))));
            }
            self.sizes.extend(try_join_all(listings).await?.into_iter().flatten());
        }
        let is_whole = |object: &ObjectRecord| {
            self.sizes.get(&hash_of(object.stored_key())).is_some_and(|size| object.fits_in(*size))
        };
        Ok(objects
            .iter()
            .filter(|object| !is_whole(object))
            .map(|object| object.stored_key().to_owned())
            .collect())
    }
}

/// Returns the folder of a topic, or that of a cluster's packs.
fn folder_of(key: &str) -> &str {
    key.match_indices('/').nth(1).map_or(key, |(end, _)| &key[..end])
}

fn hash_of(key: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(key.as_bytes());
    hasher.finish()
}
