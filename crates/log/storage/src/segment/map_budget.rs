//! Limits the number of open segments across all partitions. Each open segment uses a file descriptor, a
//! memory mapping and an in-memory index. They also share the memory for their write buffers and unread pages.
//!
//! The least recently used segments are closed first. A segment with unsynced data stays open, because only
//! its open descriptor reports a failed writeback. If the process is about to run out of file descriptors,
//! such segments are synced and then closed.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use highwater_types::limits::MAPPED_SEGMENTS_MAX;
use parking_lot::{Mutex, MutexGuard};

use super::error::SegmentError;
use super::unread_pages::UnreadPages;
use super::write_buffer::WriteBuffers;

/// Each gibibyte that was read through a mapping keeps 2 MiB of page tables, which the kernel cannot reclaim.
const MAPPED_BYTES_MAX: u64 = 32 << 30;
/// A replay opens segments without causing checkpoints, so the mappings are also counted after this many openings.
const OPENINGS_PER_COUNT: usize = 16;

/// An open segment that a [`MapBudget`] can close.
pub(crate) trait Evictable: Send + Sync {
    /// Returns the time of last use, in ticks of the budget's clock.
    fn last_used(&self) -> u64;
    /// Returns whether the segment holds a descriptor or a mapping.
    fn is_resident(&self) -> bool;
    /// Closes the segment, unless it is in use or has unsynced data. Returns whether it is now closed.
    fn evict(&self) -> bool;
    /// Subtracts the mapping's length from `room`, or drops the mapping if it is longer. Skips a segment that is in use.
    fn fit_mapping(&self, room: &mut u64);
    /// Syncs written data and closes the descriptor, unless the segment is in use.
    fn sync_and_close(&self) -> Result<(), SegmentError>;
}

/// Limits the number of open segments. Segments that are in use or have unsynced data stay open, so the number
/// can exceed `limit`. Above `open_max`, segments with unsynced data are synced and closed too.
pub struct MapBudget {
    limit: usize,
    /// Above this number of open segments, even segments with unsynced data are synced and closed. At least
    /// `limit`.
    open_max: usize,
    clock: AtomicU64,
    state: Mutex<Residents>,
    /// The memory that the open segments have for batches that are not written yet.
    pub(crate) write_buffers: Arc<WriteBuffers>,
    pub(crate) unread_pages: UnreadPages,
}

struct Residents {
    members: Vec<Weak<dyn Evictable>>,
    /// Number of open segments that triggers the next sweep.
    sweep_at: usize,
    /// Segments opened since the mappings were last counted.
    openings: usize,
}

impl MapBudget {
    /// Creates a budget of `limit` open segments. A limit of 0 counts as 1.
    #[must_use]
    pub fn new(limit: usize) -> Arc<Self> {
        Self::bounded(limit, usize::MAX)
    }

    /// Creates a budget of `limit` open segments. If more than `open_max` segments would be open, even those
    /// with unsynced data are synced and closed. For both limits, 0 counts as 1.
    #[must_use]
    pub fn bounded(limit: usize, open_max: usize) -> Arc<Self> {
        let open_max = open_max.max(1);
        let limit = limit.clamp(1, open_max);
        let state = Mutex::new(Residents { members: Vec::new(), sweep_at: limit + 1, openings: 0 });
        let (write_buffers, unread_pages) = Default::default();
        Arc::new(Self { limit, open_max, clock: AtomicU64::new(0), state, write_buffers, unread_pages })
    }

    /// Creates a node's default budget of [`MAPPED_SEGMENTS_MAX`] open segments.
    #[must_use]
    pub fn for_node() -> Arc<Self> {
        Self::new(MAPPED_SEGMENTS_MAX)
    }

    /// Returns the number of open segments.
    #[must_use]
    pub fn resident(&self) -> usize {
        let members = self.state.lock().members.clone();
        members.iter().filter_map(Weak::upgrade).filter(|member| member.is_resident()).count()
    }

    /// Advances the clock used by [`Evictable::last_used`].
    pub(crate) fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::Relaxed)
    }

    /// Makes room for opening another segment. Blocks on disk I/O if `open_max` has been reached.
    ///
    /// # Errors
    /// Returns an error if a segment cannot be synced. The process must then exit (R2).
    pub(crate) fn make_room(&self) -> Result<(), SegmentError> {
        let oldest = {
            let mut state = self.state.lock();
            if state.members.len() < self.open_max {
                return Ok(());
            }
            self.sweep(&mut state);
            if state.members.len() < self.open_max {
                return Ok(());
            }
            // `sweep` has sorted the members by last use, oldest first. Close several at once to make the next
            // calls cheap.
            let oldest = state.members.iter().take(self.slack().max(1)).filter_map(Weak::upgrade);
            oldest.collect::<Vec<_>>()
        };
        for member in oldest {
            member.sync_and_close()?;
        }
        self.sweep(&mut self.state.lock());
        Ok(())
    }

    /// Returns how many extra segments to close at a time: one sixteenth of `limit`. As a result, most segments
    /// can be opened without closing others.
    fn slack(&self) -> usize {
        self.limit / 16
    }

    /// Adds a newly opened segment and closes others if there are too many.
    pub(crate) fn admit(&self, member: Weak<dyn Evictable>) {
        let mut state = self.state.lock();
        state.members.push(member);
        if state.members.len() >= state.sweep_at {
            self.sweep(&mut state);
        }
        state.openings += 1;
        // With thousands of dirty segments, the counts get rarer, so that their total cost stays linear.
        if state.openings >= OPENINGS_PER_COUNT.max(state.members.len().saturating_sub(self.limit)) {
            limit_mappings(state);
        }
    }

    /// Closes segments if more than `limit` are open. Call this after a checkpoint, when segments that were dirty can be
    /// closed.
    pub fn enforce(&self) {
        let mut state = self.state.lock();
        if state.members.len() > self.limit {
            self.sweep(&mut state);
        }
        limit_mappings(state);
    }

    fn sweep(&self, state: &mut Residents) {
        let mut members: Vec<Arc<dyn Evictable>> =
            state.members.iter().filter_map(Weak::upgrade).filter(|member| member.is_resident()).collect();
        members.sort_by_cached_key(|member| member.last_used());
        // Close a few extra segments, so that not every admission triggers a sweep.
        let slack = self.slack();
        let mut excess = if members.len() > self.limit { members.len() - self.limit + slack } else { 0 };
        members.retain(|member| {
            if excess > 0 && member.evict() {
                excess -= 1;
                return false;
            }
            true
        });
        // Dirty segments stay open. The more there are, the rarer the sweeps, so that their total cost stays linear.
        state.sweep_at = members.len().max(self.limit) + slack.max(excess).max(1);
        state.members = members.iter().map(Arc::downgrade).collect();
    }
}

/// Keeps only the mappings that were used last.
fn limit_mappings(mut state: MutexGuard<'_, Residents>) {
    state.openings = 0;
    // Even a weak pointer keeps the memory of a deleted segment.
    state.members.retain(|member| member.strong_count() > 0);
    let mut members: Vec<_> = state.members.iter().filter_map(Weak::upgrade).collect();
    // Unmapping a large segment takes milliseconds.
    drop(state);
    members.sort_by_cached_key(|member| member.last_used());
    let mut room = MAPPED_BYTES_MAX;
    members.iter().rev().for_each(|member| member.fit_mapping(&mut room));
}

#[cfg(test)]
mod tests {
    use highwater_types::Offset;

    use super::super::segment_file::{Durable, Segment};
    use super::*;
    use crate::disk::{Disk, RealDisk};

    #[test]
    fn a_replay_of_many_large_segments_keeps_only_the_last_ones_mapped() {
        let (directory, budget) = (tempfile::tempdir().unwrap(), MapBudget::for_node());
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(directory.path().to_path_buf()));
        let replay = |base| {
            let segment = Segment::new(
                Arc::clone(&disk),
                "".into(),
                Offset(base),
                4096,
                Arc::clone(&budget),
                Durable::default(),
            );
            segment.create_file().unwrap();
            segment.mapping(1 << 30, true).unwrap();
            segment
        };
        let segments: Vec<_> = (0..100).map(replay).collect();
        let first_mapped = || segments.iter().position(|segment| segment.is_pinned()).unwrap();
        assert!(first_mapped() >= 100 - 32 - OPENINGS_PER_COUNT);
        budget.enforce();
        assert_eq!(first_mapped(), 100 - 32);
    }
}
