//! Remembers the objects with records that were found missing or damaged, so that the node's status can name them.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::{ArchiveError, ObjectKey, PackKey};

/// A lost object is reported for this long after the last attempt to read it.
const REMEMBERED_FOR: Duration = Duration::from_secs(60 * 60);
/// Bounds the memory if a whole folder is gone.
const LOSSES_MAX: usize = 1000;

#[derive(Default)]
pub(crate) struct Losses {
    by_key: BTreeMap<String, Loss>,
}

struct Loss {
    error: ArchiveError,
    found_at: Instant,
}

impl Losses {
    pub(crate) fn errors(&self) -> Vec<ArchiveError> {
        self.by_key.values().map(|loss| loss.error.clone()).collect()
    }

    pub(crate) fn get(&self, key: &str) -> Option<&ArchiveError> {
        self.by_key.get(key).map(|loss| &loss.error)
    }

    /// Ignores outages, and objects without records. A restore point may simply have expired.
    pub(crate) fn note(&mut self, error: &ArchiveError) {
        let Some(key) = error.lost_object() else { return };
        let has_records = ObjectKey::parse(key).is_some() || PackKey::parse(key).is_some();
        if has_records && self.by_key.len() < LOSSES_MAX {
            self.by_key.insert(key.to_owned(), Loss { error: error.clone(), found_at: Instant::now() });
        }
    }

    /// Notes that some bytes of an object have arrived. Other bytes of it may still be damaged.
    pub(crate) fn note_present(&mut self, key: &str) {
        if matches!(self.get(key), Some(ArchiveError::Missing { .. })) {
            self.by_key.remove(key);
        }
    }

    /// Notes that every byte of an object has been checked.
    pub(crate) fn note_intact(&mut self, key: &str) {
        self.by_key.remove(key);
    }

    pub(crate) fn forget(&mut self, is_replaced: impl Fn(&str) -> bool) {
        self.by_key.retain(|key, _| !is_replaced(key));
    }

    pub(crate) fn forget_old(&mut self) {
        self.by_key.retain(|_, loss| loss.found_at.elapsed() < REMEMBERED_FOR);
    }
}
