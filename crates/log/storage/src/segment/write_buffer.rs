//! Keeps a segment's newest small batches in memory, so that applying them needs no disk thread and no system call.
//!
//! ```text
//! active segment:  ├─ in the file ─┼─ in the buffer ─┤  both are published
//! ```
//!
//! The journal has these batches, and keeps them until a checkpoint has synced their segment. That sync writes them first
//! (R12). So do any other write to the file, a seal, and the readers that open the file themselves.
//!
//! Invariant: the batches in a buffer follow each other without a gap, and end where the segment's published ones do.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use highwater_types::limits::{NODE_WRITE_BUFFER_BYTES_MAX, WRITE_BUFFER_BYTES_MAX};
use parking_lot::Mutex;

use super::batch_scanner::BatchLocation;
use super::segment_file::Segment;
use super::sparse_index::Seek;

/// The buffers of all segments of a node.
#[derive(Default)]
pub(crate) struct WriteBuffers {
    bytes: AtomicUsize,
    /// The segments that have got batches since the last [`WriteBuffers::write_all`].
    listed: Mutex<Vec<Weak<Segment>>>,
}

/// The buffer of one segment.
pub(super) struct WriteBuffer {
    node: Arc<WriteBuffers>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    batches: Buffered,
    is_listed: bool,
}

/// The batches that a buffer had at one moment. All earlier ones were in the file by then.
#[derive(Clone, Default)]
pub(super) struct Buffered(Option<Arc<Vec<BufferedBatch>>>);

#[derive(Clone)]
pub(super) struct BufferedBatch {
    pub(super) at: BatchLocation,
    pub(super) bytes: Bytes,
}

impl WriteBuffers {
    /// Writes the listed buffers to their files. After a failure, the batches stay, and the next write or checkpoint
    /// reports it. Blocks on disk I/O.
    pub(crate) fn write_all(&self) {
        let listed = std::mem::take(&mut *self.listed.lock());
        for segment in listed.iter().filter_map(Weak::upgrade) {
            segment.buffer().state.lock().is_listed = false;
            segment.write_buffer_if_open();
        }
    }
}

impl WriteBuffer {
    pub(super) fn new(node: Arc<WriteBuffers>) -> Self {
        Self { node, state: Mutex::default() }
    }

    pub(super) fn batches(&self) -> Buffered {
        self.state.lock().batches.clone()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.state.lock().batches.0.is_none()
    }

    pub(super) fn has_room(&self, bytes: u64) -> bool {
        let (own, bytes) = (self.state.lock().batches.size_bytes(), bytes as usize);
        own + bytes <= WRITE_BUFFER_BYTES_MAX
            && self.node.bytes.load(Relaxed) + bytes <= NODE_WRITE_BUFFER_BYTES_MAX
    }

    /// Adds batches to the buffer of `segment`. Returns true if the caller must arrange for [`WriteBuffers::write_all`].
    pub(super) fn push(&self, segment: &Arc<Segment>, batches: impl Iterator<Item = BufferedBatch>) -> bool {
        let mut state = self.state.lock();
        // This copies the list only while a reader has it.
        let list = Arc::make_mut(state.batches.0.get_or_insert_default());
        for batch in batches {
            let (end, at) = (list.last().map(BufferedBatch::end), batch.at);
            assert!(
                end.is_none_or(|end| end == at.position),
                "{at:?} does not follow the buffer's end {end:?}"
            );
            self.node.bytes.fetch_add(batch.memory_bytes(), Relaxed);
            list.push(batch);
        }
        if std::mem::replace(&mut state.is_listed, true) {
            return false;
        }
        let mut listed = self.node.listed.lock();
        listed.push(Arc::downgrade(segment));
        listed.len() == 1
    }

    /// Forgets the batches below a position, which the file has now.
    pub(super) fn note_written(&self, end: u64) {
        let mut state = self.state.lock();
        let all = std::mem::take(&mut state.batches);
        let (written, rest) = all.list().split_at(all.list().partition_point(|batch| batch.end() <= end));
        state.batches.0 = (!rest.is_empty()).then(|| Arc::new(rest.to_vec()));
        drop(state);
        self.node.bytes.fetch_sub(written.iter().map(BufferedBatch::memory_bytes).sum(), Relaxed);
    }
}

impl Drop for WriteBuffer {
    fn drop(&mut self) {
        self.note_written(u64::MAX);
    }
}

impl Buffered {
    pub(super) fn list(&self) -> &[BufferedBatch] {
        self.0.as_deref().map_or(&[], Vec::as_slice)
    }

    /// Returns how many of the segment's first `size` bytes were in the file.
    pub(super) fn written_of(&self, size: u64) -> u64 {
        self.list().first().map_or(size, |first| first.at.position.min(size))
    }

    /// Returns the batch that has the byte at a position.
    pub(super) fn at(&self, position: u64) -> Option<&BufferedBatch> {
        self.last_that(|at| at.position <= position)
    }

    /// Returns where a scan must start to find what it seeks, unless that may be in the file.
    pub(super) fn floor(&self, seek: Seek) -> Option<BatchLocation> {
        let found = match seek {
            Seek::Offset(offset) => self.last_that(|at| at.offset <= offset),
            Seek::Ordinal(ordinal) => self.last_that(|at| at.ordinal <= ordinal),
            Seek::Time { .. } => None,
        };
        found.map(|batch| batch.at)
    }

    fn last_that(&self, is_early: impl Fn(&BatchLocation) -> bool) -> Option<&BufferedBatch> {
        self.list()[..self.list().partition_point(|batch| is_early(&batch.at))].last()
    }

    fn size_bytes(&self) -> usize {
        let ends = self.list().first().zip(self.list().last());
        ends.map_or(0, |(first, last)| (last.end() - first.at.position) as usize)
    }
}

impl BufferedBatch {
    pub(super) fn end(&self) -> u64 {
        self.at.position + self.bytes.len() as u64
    }

    fn memory_bytes(&self) -> usize {
        self.bytes.len() + 2 * size_of::<Self>()
    }
}
