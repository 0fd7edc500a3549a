//! Finds the objects of a restore point that its bucket lacks. A store that replicates itself keeps no order, so a point
//! can arrive before its records.
//!
//! It lists folders, because a request for each object would take a thousand times as long. It checks no byte.

use std::collections::{BTreeSet, HashSet};
use std::hash::{DefaultHasher, Hasher as _};

use futures_util::future::try_join_all;

use crate::{Archive, ArchiveError, ObjectRecord};

/// A listing mostly waits for the store.
const CONCURRENT_LISTINGS: usize = 16;

/// What some folders had when they were listed. Create it after the download of the points to check.
pub struct Stock<'a> {
    archive: &'a Archive,
    folders: BTreeSet<String>,
    /// Hashes take a tenth of the memory of keys.
    keys: HashSet<u64>,
}

impl<'a> Stock<'a> {
    /// Sends no request.
    pub fn new(archive: &'a Archive) -> Self {
        Self { archive, folders: BTreeSet::new(), keys: HashSet::new() }
    }

    /// Returns the keys that are missing. Lists each folder only once.
    ///
    /// # Errors
    /// Returns an error if the bucket fails.
    pub async fn missing(&mut self, objects: &[&ObjectRecord]) -> Result<BTreeSet<String>, ArchiveError> {
        let mut unlisted = Vec::new();
        for object in objects {
            let folder = folder_of(object.stored_key());
            if !self.folders.contains(folder) {
                self.folders.insert(folder.to_owned());
                unlisted.push(folder);
            }
        }
        for folders in unlisted.chunks(CONCURRENT_LISTINGS) {
            let mut listings = Vec::new();
            for folder in folders {
                listings.push(self.archive.list(folder, |key| Some(hash_of(&key))));
            }
            self.keys.extend(try_join_all(listings).await?.into_iter().flatten());
        }
        let keys = objects.iter().map(|object| object.stored_key());
        Ok(keys.filter(|key| !self.keys.contains(&hash_of(key))).map(str::to_owned).collect())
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
