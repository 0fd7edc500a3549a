//! The parts of objects that are in memory or on their way there, by offset and by age. Decides nothing.
//!
//! The offsets under which one object's parts are filed never overlap.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_storage::history::Block;
use highwater_types::Offset;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::ArchiveError;

/// An object's index is filed like a part before its first record.
pub(crate) const INDEX_OFFSETS: Range<Offset> = Offset(-2)..Offset(-1);
/// Each part counts as at least this, which limits their number.
const PART_BYTES_MIN: u64 = 8 << 10;

/// The key of an object, and the offset after a part's last record.
pub(crate) type Name = (Arc<str>, Offset);
pub(crate) type Outcome = watch::Receiver<Option<Result<Bytes, ArchiveError>>>;

#[derive(Default)]
pub(crate) struct Parts {
    by_name: BTreeMap<Name, Part>,
    by_stage: [Queue; Stage::Index as usize + 1],
}

pub(crate) struct Part {
    pub(crate) span: Arc<Span>,
    pub(crate) outcome: Outcome,
    pub(crate) stage: Stage,
    /// When it entered the stage, or was last read.
    pub(crate) since: Instant,
    /// When a reader first got an error from it.
    pub(crate) failed_at: Option<Instant>,
}

/// What one request downloads: whole blocks, an index, or the batches of an exact read.
pub(crate) struct Span {
    pub(crate) key: Arc<str>,
    pub(crate) offsets: Range<Offset>,
    pub(crate) positions: Range<u64>,
    /// Lets a reader finish the part after the index has left the memory.
    pub(crate) blocks: Vec<Block>,
    /// An index keeps room for the records that its reader asks for next.
    pub(crate) reserved_bytes: u64,
}

/// Why a part is in memory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// A reader has just asked for it.
    Asked,
    /// Its reader is slow, or has read only some of it.
    Held,
    /// A reader is about to reach it.
    Ahead,
    /// Its reader has paused for minutes, or has left.
    Paused,
    /// It has been read or given up. It may serve a repeated read, or a second reader.
    Spare,
    /// An index that has been used.
    Index,
}

#[derive(Default)]
struct Queue {
    oldest_first: BTreeSet<(Instant, Name)>,
    bytes: u64,
}

/// The part of an exact read is filed before the index, because it may overlap other parts, and its last offset is unknown.
pub(crate) fn exact_offsets(from: Offset) -> Range<Offset> {
    let start = Offset(i64::MIN + from.0);
    start..start.next()
}

impl Span {
    pub(crate) fn name(&self) -> Name {
        (Arc::clone(&self.key), self.offsets.end)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.positions.end - self.positions.start
    }
}

impl Part {
    pub(crate) fn is_wanted(&self) -> bool {
        matches!(self.stage, Stage::Asked | Stage::Held)
    }

    fn counted_bytes(&self) -> u64 {
        let reserved_bytes = if self.is_wanted() { self.span.reserved_bytes } else { 0 };
        (self.span.bytes() + reserved_bytes).max(PART_BYTES_MIN)
    }
}

impl Parts {
    pub(crate) fn bytes(&self, stage: Stage) -> u64 {
        self.by_stage[stage as usize].bytes
    }

    pub(crate) fn wanted_bytes(&self) -> u64 {
        self.bytes(Stage::Asked) + self.bytes(Stage::Held)
    }

    pub(crate) fn total_bytes(&self) -> u64 {
        self.by_stage.iter().map(|queue| queue.bytes).sum()
    }

    /// Returns the object's first part that ends after `offset`.
    pub(crate) fn first_after(&self, key: &str, offset: Offset) -> Option<&Part> {
        let first: Name = (key.into(), offset.next());
        self.by_name.range(first..).next().map(|(_, part)| part).filter(|part| &*part.span.key == key)
    }

    /// Returns the parts that have been in a stage for at least `age`, oldest first.
    pub(crate) fn older_than(&self, stage: Stage, age: Duration) -> impl Iterator<Item = &Part> {
        let queue = self.by_stage[stage as usize].oldest_first.iter();
        queue.take_while(move |(since, _)| since.elapsed() >= age).map(|(_, name)| &self.by_name[name])
    }

    pub(crate) fn insert(&mut self, part: Part) {
        let queue = &mut self.by_stage[part.stage as usize];
        queue.bytes += part.counted_bytes();
        queue.oldest_first.insert((part.since, part.span.name()));
        let replaced = self.by_name.insert(part.span.name(), part);
        assert!(replaced.is_none(), "parts do not overlap");
    }

    pub(crate) fn remove(&mut self, name: &Name) -> Option<Part> {
        let part = self.by_name.remove(name)?;
        let queue = &mut self.by_stage[part.stage as usize];
        queue.bytes -= part.counted_bytes();
        queue.oldest_first.remove(&(part.since, part.span.name()));
        Some(part)
    }

    /// Like [`Parts::remove`], for the oldest part of at least `age`. A running download stays, because it still takes memory.
    pub(crate) fn remove_oldest(&mut self, stage: Stage, age: Duration) -> Option<Part> {
        let name = self.older_than(stage, age).find(|part| part.outcome.borrow().is_some())?.span.name();
        self.remove(&name)
    }

    /// Changes a part if it is still there, and makes it the youngest of its stage.
    pub(crate) fn update(&mut self, name: &Name, change: impl FnOnce(&mut Part)) {
        if let Some(mut part) = self.remove(name) {
            change(&mut part);
            self.insert(Part { since: Instant::now(), ..part });
        }
    }
}
