//! Decides which id is next (SR1, SR2).
//!
//! A restore or a recovery can lose ids that running producers still use. Skipping a fixed number would not do: two restores
//! of one point would skip to the same id. All lives of a cluster share only the time. So the ids continue from the clock
//! at the restore, and from then on never overtake it. The next restore then starts above all of them.

use highwater_broker::{BrokerError, RestoreTime};
use highwater_schemas::SchemaId;
use highwater_types::{ClusterId, TimestampMs};

use super::{Draft, refused};
use crate::catalog::Change;

/// More than another registry hands out while its clients move, or a lost cluster after its last restore point.
const SKIPPED_IDS: u32 = 100_000;
/// If the clock is of no use, two restores meet in only one of this many cases.
const SKIP_CHOICES: u64 = 1000;
/// Ten seconds of the clock. Ids that are further ahead were imported, or the clock is wrong, so waiting would not help.
const AHEAD_MAX: u32 = 20;

/// What the next id depends on, beside the catalog.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Numbering {
    pub(crate) cluster: ClusterId,
    /// The time of the last restore or recovery.
    pub(crate) restored_at: Option<RestoreTime>,
    pub(crate) random: u64,
}

impl Draft<'_> {
    pub(super) fn next_id(&mut self) -> Result<SchemaId, BrokerError> {
        self.skip_lost_ids();
        match self.catalog.last_id() {
            None => Ok(SchemaId(1)),
            Some(SchemaId::MAX) => {
                Err(refused(format!("the registry has used the highest id, {}", SchemaId::MAX)))
            }
            Some(SchemaId(last)) => Ok(SchemaId(last + 1)),
        }
    }

    /// Leaves room for what the source of an import still hands out.
    pub(super) fn skip_ids_of_source(&mut self) {
        self.skip_lost_ids();
        if let Some(SchemaId(last)) = self.catalog.last_id() {
            self.skip_to(last + SKIPPED_IDS);
        }
    }

    fn skip_lost_ids(&mut self) {
        let Numbering { cluster, restored_at: Some(restored_at), random } = self.numbering else { return };
        if self.catalog.skipped_by() == Some(cluster) {
            return;
        }
        let last = self.catalog.last_id().map_or(0, |SchemaId(last)| last);
        let by_clock = restored_at.schema_id();
        let by_chance = last + SKIPPED_IDS * (1 + (random % SKIP_CHOICES) as u32);
        self.skip_to(if by_clock > last { by_clock } else { by_chance });
    }

    fn skip_to(&mut self, last: u32) {
        self.add(Change::SkipIds { last: SchemaId(last).min(SchemaId::MAX), by: self.numbering.cluster });
    }
}

/// Returns whether a restored registry must wait before it hands out an id.
pub(crate) fn is_ahead_of_clock(SchemaId(id): SchemaId, now: TimestampMs) -> bool {
    (1..=AHEAD_MAX).contains(&id.saturating_sub(RestoreTime(now).schema_id()))
}
