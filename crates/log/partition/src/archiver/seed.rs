//! A partition's first state after a restore. All its replicas must derive the same one.

use highwater_archive::PartitionEntry;
use highwater_consensus::Seed;
use highwater_storage::RestoreError;
use highwater_types::Term;

use crate::applier::for_restore;

/// Returns what a partition starts from when it is restored. Its leaders get terms above `term`.
///
/// # Errors
/// Returns an error if the entry is invalid, or from a newer build.
pub fn restored_seed(entry: &PartitionEntry, term: Term) -> Result<Seed, RestoreError> {
    let manifest = entry.restored_manifest().map_err(|error| RestoreError(error.to_string()))?;
    let state = for_restore(&entry.state, entry.start, Some(manifest))?;
    Ok(Seed { term, next_offset: entry.end, state })
}
