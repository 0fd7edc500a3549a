//! Record of a `highwater recover --unsafe` run, which lets a single node continue after its cluster has lost
//! a majority of its voters. The record is kept as long as the directory exists.
//!
//! ```text
//! highwater recovery
//! format 1
//! state finished              begun or finished
//! cluster 6f1c2a9e-…          cluster id after the recovery
//! was 11d0…,a2b4…             cluster ids before the recovery, oldest first
//! at_ms 1760000000000         milliseconds since the Unix epoch
//! crc32c 8f00a1b2
//! ```
//!
//! The record is written as `begun` before the recovery changes anything else. Once all changes are durable,
//! it is rewritten as `finished`. A node with a `begun` record does not start, because its Raft groups may
//! have inconsistent memberships. Running the recovery again completes it.

use std::io;

use highwater_types::{ClusterId, TimestampMs};

use super::checksummed_text::{ChecksummedText, ReadError};
use super::layout::RECOVERY;
use crate::directory::START_EMPTY;
use crate::disk::Disk;

/// Format version of the record.
const FORMAT: u32 = 1;
/// Maximum number of earlier cluster ids in the record. Nodes with even older ids are assumed to be permanently
/// lost.
const EARLIER_MAX: usize = 16;

/// Record of an unsafe recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryRecord {
    /// Whether all changes made by the recovery are durable.
    pub is_finished: bool,
    /// Cluster id after the recovery.
    pub cluster: ClusterId,
    /// Cluster ids before the recovery, oldest first.
    pub was: Vec<ClusterId>,
    /// Time at which the recovery began.
    pub at: TimestampMs,
}

impl RecoveryRecord {
    /// Returns the record for a recovery that begins at `at`. `before` is the directory's current record. If it
    /// belongs to an interrupted recovery, it is returned unchanged, because the new run resumes that recovery
    /// and keeps its cluster id.
    pub(super) fn begin(before: Option<&Self>, was: ClusterId, fresh: ClusterId, at: TimestampMs) -> Self {
        if let Some(cut_short) = before.filter(|before| !before.is_finished) {
            return cut_short.clone();
        }
        let mut earlier = before.map(|before| before.was.clone()).unwrap_or_default();
        earlier.push(was);
        let was = earlier.split_off(earlier.len().saturating_sub(EARLIER_MAX));
        Self { is_finished: false, cluster: fresh, was, at }
    }

    /// Reads the record. Returns `None` if the file does not exist.
    pub(super) fn read(disk: &dyn Disk) -> io::Result<Option<Self>> {
        match ChecksummedText::read(disk, RECOVERY) {
            Ok(text) => Self::decode(&text).map(Some).ok_or_else(|| damaged("a line is missing or malformed")),
            Err(ReadError::Missing) => Ok(None),
            Err(ReadError::Damaged(problem)) => Err(damaged(problem)),
            Err(ReadError::Io(error)) => Err(error),
        }
    }

    /// Writes the record. It is durable on return.
    pub(super) fn write(&self, disk: &dyn Disk) -> io::Result<()> {
        let was: Vec<String> = self.was.iter().map(ToString::to_string).collect();
        ChecksummedText::new(FORMAT)
            .with("state", if self.is_finished { "finished" } else { "begun" })
            .with("cluster", self.cluster)
            .with("was", was.join(","))
            .with("at_ms", self.at)
            .write(disk, RECOVERY)
    }

    fn decode(text: &ChecksummedText) -> Option<Self> {
        let was = text.field("was")?.split(',').map(|id| id.parse().ok()).collect::<Option<Vec<_>>>()?;
        Some(Self {
            is_finished: text.field("state")? == "finished",
            cluster: text.field("cluster")?.parse().ok()?,
            was,
            at: TimestampMs(text.field("at_ms")?.parse().ok()?),
        })
    }
}

fn damaged(problem: &str) -> io::Error {
    io::Error::other(format!(
        "the record of the unsafe recovery, the file '{RECOVERY}', is damaged ({problem}): {START_EMPTY}"
    ))
}

#[cfg(test)]
mod tests {
    use highwater_types::SystemRandom;

    use super::*;

    #[test]
    fn an_interrupted_recovery_keeps_its_cluster_id_and_later_ones_list_all_earlier_ids() {
        let [first, second, third] = [(); 3].map(|()| ClusterId::draw(&SystemRandom));
        let mut one = RecoveryRecord::begin(None, first, second, TimestampMs(1));
        assert_eq!(RecoveryRecord::begin(Some(&one), first, third, TimestampMs(2)), one);
        one.is_finished = true;
        let next = RecoveryRecord::begin(Some(&one), second, third, TimestampMs(2));
        assert_eq!((next.cluster, next.was), (third, vec![first, second]));
    }
}
