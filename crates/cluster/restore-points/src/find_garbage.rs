//! Finds garbage with one page of a listing for each restore point, however many objects the folder has.
//!
//! The point that expires names most of it. A slow scan of the folder finds the rest, such as the objects of failed uploads.

use std::collections::BTreeSet;

use highwater_archive::{Archive, ArchiveError, Listing, RestorePoint, Roots};
use highwater_types::{Gather as _, RestorePointId};

/// One page of S3. Garbage does not count, so that the scan keeps up with any amount of it.
const NEEDED_KEYS_PER_SWEEP: usize = 1000;

/// What the metadata leader remembers between sweeps. It only suggests keys: [`Roots`] decides about each.
pub(crate) struct GarbageSearch<'a> {
    archive: &'a Archive,
    folder: &'a str,
    /// The points in the folder. Empty until they are listed.
    pub(crate) points: BTreeSet<RestorePointId>,
    /// The objects of the point that was the oldest in the last sweep.
    expiring: BTreeSet<String>,
    scan: Option<Listing<'a>>,
}

impl<'a> GarbageSearch<'a> {
    pub(crate) fn new(archive: &'a Archive, folder: &'a str) -> Self {
        Self { archive, folder, points: BTreeSet::new(), expiring: BTreeSet::new(), scan: None }
    }

    /// Returns garbage, and forgets it. If it is not deleted, the next scan finds it again.
    pub(crate) async fn advance(
        &mut self,
        roots: &Roots,
        oldest: &RestorePoint,
    ) -> Result<BTreeSet<String>, ArchiveError> {
        let mut garbage = self.scan_one_page(roots).await?;
        garbage.append(&mut self.expiring);
        garbage.extend(self.points.iter().map(ToString::to_string));
        garbage.retain(|key| roots.is_garbage(key));
        self.points.retain(|point| !garbage.contains(&point.to_string()));
        self.expiring = oldest.stored_keys().gather();
        Ok(garbage)
    }

    async fn scan_one_page(&mut self, roots: &Roots) -> Result<BTreeSet<String>, ArchiveError> {
        let mut scan = match self.scan.take() {
            Some(scan) => scan,
            None => self.archive.listing(self.folder),
        };
        let mut garbage = BTreeSet::new();
        let mut needed = 0;
        while needed < NEEDED_KEYS_PER_SWEEP {
            let Some(key) = scan.next_key().await? else { return Ok(garbage) };
            if roots.is_garbage(&key) {
                garbage.insert(key);
            } else {
                // An attempt that was never recorded must expire together with its objects. A newer point would leave a gap.
                let highest = self.points.last().map(|last| last.number);
                self.points.extend(RestorePointId::parse(&key).filter(|point| Some(point.number) < highest));
                needed += 1;
            }
        }
        self.scan = Some(scan);
        Ok(garbage)
    }
}
