//! Limits how much of the page cache holds records that nobody reads on this node, which are those of followers.
//!
//! The newest ones stay, because consumers ask for them when their follower becomes the leader. The kernel reuses the
//! pages of older ones for the next writes. That is cheaper than finding others, and evicts nothing that is being read.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use highwater_types::limits::UNREAD_CACHE_BYTES_MAX;
use parking_lot::Mutex;

use super::segment_file::Segment;

/// The unread parts of a node's segments that are still in the page cache.
#[derive(Default)]
pub(crate) struct UnreadPages(Mutex<Parts>);

#[derive(Default)]
struct Parts {
    oldest_first: VecDeque<Part>,
    bytes: u64,
}

struct Part {
    segment: Weak<Segment>,
    range: Range<u64>,
    /// The log can get readers while the part waits.
    has_readers: Arc<AtomicBool>,
}

impl UnreadPages {
    /// Adds a published range of `segment`, and frees the oldest ranges above the limit. Blocks on the segments' locks.
    pub(super) fn add(&self, segment: &Arc<Segment>, range: Range<u64>, has_readers: &Arc<AtomicBool>) {
        {
            let mut parts = self.0.lock();
            parts.bytes += range.end - range.start;
            let (segment, has_readers) = (Arc::downgrade(segment), Arc::clone(has_readers));
            parts.oldest_first.push_back(Part { segment, range, has_readers });
        }
        while let Some(part) = self.take_excess() {
            if let Some(segment) = part.segment.upgrade().filter(|_| !part.has_readers.load(Relaxed)) {
                segment.drop_from_cache(part.range);
            }
        }
    }

    fn take_excess(&self) -> Option<Part> {
        let mut parts = self.0.lock();
        if parts.bytes <= UNREAD_CACHE_BYTES_MAX {
            return None;
        }
        let oldest = parts.oldest_first.pop_front()?;
        parts.bytes -= oldest.range.end - oldest.range.start;
        Some(oldest)
    }
}
