//! On-disk format of the journal: file header, commit batch header, frame header.
//!
//! A journal file consists of a file header followed by commit batches. A commit batch consists of a header
//! followed by frames. A frame is one change to one Raft group. All integers are little-endian. Commit
//! batches are aligned to [`COMMIT_BATCH_ALIGNMENT`]. The rest of a file contains zeros or, if the file was
//! recycled, data from an older generation. Both count as free space.
//!
//! ```text
//! file header, at 0; commit batches start at 4096
//!  0        8       12       16           24          32         40           48       56       64
//!  ├─magic──┼version┼──crc───┼─generation─┼─first_lsn─┼─capacity─┼─journal_id─┼─durable┼─origin─┤
//!
//! commit batch header, followed by its frames
//!  0       4      8            16     24            32         36       40         44         48
//!  ├─magic─┼─crc──┼─generation─┼─lsn──┼─durable_lsn─┼─body_len─┼─frames─┼─body_crc─┼──flags───┤
//!
//! frame header, followed by its payload
//!  0             4      5          8          28         32      40     48
//!  ├─payload_len─┼─kind─┼─reserved─┼─group_id─┼─reserved─┼─index─┼─term─┤
//!
//! payload of a compressed record batch: its first 16 bytes as they are, and the rest as one LZ4 block
//!  0            16         20
//!  ├─batch_head─┼─rest_len─┼─block─…
//!
//! payload of a record batch that is stored in its segment: see `batch_pointer.rs`
//!
//! payload of an install
//!  0             8           16          20
//!  ├─next_offset─┼─state_len─┼─state_crc─┤
//!
//! payload of a new incarnation
//!  0             8          9
//!  ├─incarnation─┼─is_empty─┤
//! ```
//!
//! - `crc` covers the rest of the header. For commit batches, it is seeded with the journal's id, so that a
//!   client cannot forge a header inside a record.
//! - `body_crc` covers all frames.
//! - `durable_lsn` is the highest LSN known to be durable when the header was written. If any later header
//!   marks an unreadable commit batch as durable, the batch is corrupt. Otherwise, it is a torn tail (R1).
//! - Bit 0 of `flags` marks the last commit batch of a file. If it is set, the file of the next generation must exist.
//! - The other 31 bits are `gap_len`, the number of bytes that compression has saved, or a direct write of version
//!   0.4.0. They stay unwritten after the frames.

use bytes::{Buf, BufMut, Bytes};
use highwater_records::{Batch, Compression, StampedBatch};
use highwater_types::{Incarnation, NodeId, Offset, RaftGroupId, RaftIndex, Term};

use super::BatchPointer;
use super::checksum;
use crate::entry::{Entry, LogId, Payload, Vote};

/// Magic bytes at the start of every journal file.
pub const FILE_MAGIC: [u8; 8] = *b"HWJOURNL";
/// Format version of journal files.
pub const FILE_VERSION: u32 = 1;
/// Length of the file header, in bytes.
pub const FILE_HEADER_LEN: usize = 64;
/// Position of the first commit batch in a file.
pub const FIRST_COMMIT_BATCH_POSITION: u64 = 4096;
/// Magic bytes at the start of every commit batch.
pub const COMMIT_BATCH_MAGIC: [u8; 4] = *b"HWGR";
/// Length of a commit batch header, in bytes.
pub const COMMIT_BATCH_HEADER_LEN: usize = 48;
/// Alignment of commit batches in a file, in bytes.
pub const COMMIT_BATCH_ALIGNMENT: u64 = 8;
/// Length of a frame header, in bytes.
pub const FRAME_HEADER_LEN: usize = 48;
/// Length of a record batch's head, in bytes. The head contains the stamped base offset and leader epoch. A
/// [`Frame`] stores it together with the frame header.
pub const RECORD_BATCH_HEAD_LEN: usize = 16;

/// Flag on the last commit batch of a file.
const FLAG_LAST_IN_FILE: u32 = 1;
const GAP_LEN_SHIFT: u32 = 1;
/// No LZ4 block expands by more, which bounds what a wrong length can make the decoder allocate.
const LZ4_RATIO_MAX: usize = 255;

const KIND_POSITION: usize = 4;
const KIND_BATCH: u8 = 1;
const KIND_BLANK: u8 = 2;
const KIND_MEMBERSHIP: u8 = 3;
const KIND_CONTROL: u8 = 4;
const KIND_VOTE: u8 = 5;
const KIND_COMMITTED: u8 = 6;
const KIND_TRUNCATE: u8 = 7;
const KIND_PURGE: u8 = 8;
const KIND_CREATE: u8 = 9;
const KIND_REMOVE: u8 = 10;
const KIND_INSTALL: u8 = 11;
const KIND_NEW_INCARNATION: u8 = 12;
const KIND_OPTIONS: u8 = 13;
const KIND_COMPRESSED_BATCH: u8 = 14;
const KIND_STORED_BATCH: u8 = 15;

const INSTALL_LEN: usize = 20;
const NEW_INCARNATION_LEN: usize = 9;

/// Reason for creating a journal file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// The previous file was full.
    Continued,
    /// Recovery created the file. It is valid only if a checkpoint states that replay starts with it. The
    /// recovering node neither votes nor acknowledges anything before that checkpoint is written.
    Recovery,
}

/// Header of a journal file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileHeader {
    /// File number, incremented with each file and included in the file name.
    pub generation: u64,
    /// LSN of the file's first commit batch.
    pub first_lsn: u64,
    /// Length of the file, in bytes.
    pub capacity: u64,
    /// Journal id.
    pub journal_id: u64,
    /// Highest LSN known to be durable when the file was created.
    pub durable_lsn: u64,
    /// Reason for creating the file.
    pub origin: Origin,
}

impl FileHeader {
    /// Encodes the header.
    pub fn encode(&self) -> [u8; FILE_HEADER_LEN] {
        let mut out = [0; FILE_HEADER_LEN];
        let mut tail = &mut out[16..];
        tail.put_u64_le(self.generation);
        tail.put_u64_le(self.first_lsn);
        tail.put_u64_le(self.capacity);
        tail.put_u64_le(self.journal_id);
        tail.put_u64_le(self.durable_lsn);
        tail.put_u64_le(match self.origin {
            Origin::Continued => 0,
            Origin::Recovery => 1,
        });
        let crc = crc32c::crc32c(&out[16..]);
        let mut head = &mut out[..16];
        head.put_slice(&FILE_MAGIC);
        head.put_u32_le(FILE_VERSION);
        head.put_u32_le(crc);
        out
    }

    /// Decodes a header. Returns `None` if it is corrupt or has a different version.
    pub fn decode(bytes: &[u8; FILE_HEADER_LEN]) -> Option<Self> {
        let mut head = &bytes[8..16];
        if bytes[..8] != FILE_MAGIC || head.get_u32_le() != FILE_VERSION {
            return None;
        }
        if head.get_u32_le() != crc32c::crc32c(&bytes[16..]) {
            return None;
        }
        let mut tail = &bytes[16..];
        Some(Self {
            generation: tail.get_u64_le(),
            first_lsn: tail.get_u64_le(),
            capacity: tail.get_u64_le(),
            journal_id: tail.get_u64_le(),
            durable_lsn: tail.get_u64_le(),
            origin: match tail.get_u64_le() {
                0 => Origin::Continued,
                1 => Origin::Recovery,
                _ => return None,
            },
        })
    }
}

/// Header of a commit batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommitBatchHeader {
    /// Generation of the file that contains the commit batch.
    pub generation: u64,
    /// Log sequence number of the commit batch.
    pub lsn: u64,
    /// Highest LSN known to be durable when the header was written. Always lower than `lsn`.
    pub durable_lsn: u64,
    /// Total length of the frames, in bytes.
    pub body_len: u32,
    /// Number of unwritten bytes between the frames and the next commit batch, not counting alignment.
    pub gap_len: u32,
    /// Number of frames. Zero in a header that serves only to record the durable LSN or to mark the end of a
    /// file.
    pub frames: u32,
    /// CRC32C of all frames.
    pub body_crc: u32,
    /// Whether the file ends with this commit batch. If so, the journal continues in the next file, whose name
    /// is already durable.
    pub last_in_file: bool,
}

impl CommitBatchHeader {
    /// Encodes the header. Its checksum is seeded with `journal_id`.
    pub fn encode(&self, journal_id: u64) -> [u8; COMMIT_BATCH_HEADER_LEN] {
        let mut out = [0; COMMIT_BATCH_HEADER_LEN];
        let mut tail = &mut out[8..];
        tail.put_u64_le(self.generation);
        tail.put_u64_le(self.lsn);
        tail.put_u64_le(self.durable_lsn);
        tail.put_u32_le(self.body_len);
        tail.put_u32_le(self.frames);
        tail.put_u32_le(self.body_crc);
        assert!(self.gap_len.leading_zeros() >= GAP_LEN_SHIFT, "limits keep a commit batch below 2 GiB");
        tail.put_u32_le(self.gap_len << GAP_LEN_SHIFT | if self.last_in_file { FLAG_LAST_IN_FILE } else { 0 });
        let crc = seeded_crc(journal_id, &out[8..]);
        out[..4].copy_from_slice(&COMMIT_BATCH_MAGIC);
        out[4..8].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// Decodes the header of a commit batch. Returns `None` if the bytes are not a valid header for the journal
    /// with this id.
    pub fn decode(bytes: &[u8], journal_id: u64) -> Option<Self> {
        let bytes: &[u8; COMMIT_BATCH_HEADER_LEN] = bytes.get(..COMMIT_BATCH_HEADER_LEN)?.try_into().ok()?;
        if bytes[..4] != COMMIT_BATCH_MAGIC {
            return None;
        }
        let mut crc = &bytes[4..8];
        if crc.get_u32_le() != seeded_crc(journal_id, &bytes[8..]) {
            return None;
        }
        let (mut tail, flags) = (&bytes[8..44], (&bytes[44..]).get_u32_le());
        Some(Self {
            generation: tail.get_u64_le(),
            lsn: tail.get_u64_le(),
            durable_lsn: tail.get_u64_le(),
            body_len: tail.get_u32_le(),
            frames: tail.get_u32_le(),
            body_crc: tail.get_u32_le(),
            last_in_file: flags & FLAG_LAST_IN_FILE != 0,
            gap_len: flags >> GAP_LEN_SHIFT,
        })
    }

    /// Returns the position at which the next commit batch starts, given the `position` of this one.
    pub fn end(&self, position: u64) -> u64 {
        align(position + COMMIT_BATCH_HEADER_LEN as u64 + u64::from(self.body_len) + u64::from(self.gap_len))
    }
}

/// Rounds `position` up to a multiple of [`COMMIT_BATCH_ALIGNMENT`].
pub fn align(position: u64) -> u64 {
    position.next_multiple_of(COMMIT_BATCH_ALIGNMENT)
}

fn seeded_crc(journal_id: u64, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&journal_id.to_le_bytes()), bytes)
}

/// A change to the persistent state of a Raft group.
#[derive(Debug, Clone)]
pub enum Change {
    /// Truncates the log at the entry's index, then appends the entry.
    Append(Entry),
    /// Like [`Change::Append`], for a record batch that is durable in its segment.
    AppendStored(LogId, BatchPointer),
    /// Saves a vote.
    Vote(Vote),
    /// Records that all entries up to and including this one are committed.
    Committed(LogId),
    /// Removes all entries after this index, or the whole log if `None`.
    Truncate(Option<RaftIndex>),
    /// Purges the entries up to and including this one.
    Purge(LogId),
    /// Creates the group with these encoded options.
    Create(Bytes),
    /// Removes the group. From then on, its data can be deleted.
    Remove,
    /// Installs a snapshot from the leader.
    Install(Install),
    /// Gives the replica a new incarnation.
    NewIncarnation(NewIncarnation),
    /// Replaces the group's options with these encoded ones.
    Options(Bytes),
}

/// A new incarnation of a replica, which is not bound by the votes and acknowledgements of the old one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewIncarnation {
    /// The new incarnation.
    pub incarnation: Incarnation,
    /// `true` if the replica restarts with an empty log, `false` if it keeps its log.
    pub is_empty: bool,
}

/// A snapshot from the leader. Its file is durable before this change is written to the journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Install {
    /// Last entry included in the snapshot.
    pub last: LogId,
    /// Base offset of the first batch after `last`.
    pub next_offset: Offset,
    /// Length of the snapshot file, in bytes.
    pub state_len: u64,
    /// CRC32C of the whole snapshot file.
    pub state_crc: u32,
}

/// An encoded change, split into a small head and a shared body for vectored writes.
#[derive(Debug, Clone)]
pub struct Frame {
    head: [u8; FRAME_HEADER_LEN + RECORD_BATCH_HEAD_LEN],
    head_len: usize,
    body: Bytes,
    /// Whether this is a record batch that neither its producer nor the journal has compressed.
    pub(super) is_plain_batch: bool,
}

impl Frame {
    /// Encodes a change to `group`. The body of a record batch is shared, not copied.
    pub fn new(group: RaftGroupId, change: &Change) -> Self {
        let none = LogId { term: Term(0), index: RaftIndex(0) };
        let (kind, id, body) = match change {
            Change::Append(entry) => match &entry.payload {
                Payload::Blank => (KIND_BLANK, entry.id, Bytes::new()),
                Payload::Membership(bytes) => (KIND_MEMBERSHIP, entry.id, bytes.clone()),
                Payload::Control(bytes) => (KIND_CONTROL, entry.id, bytes.clone()),
                Payload::Batch(batch) => return Self::batch(group, entry.id, batch),
            },
            Change::AppendStored(id, pointer) => (KIND_STORED_BATCH, *id, pointer.encode()),
            Change::Vote(vote) => {
                let mut body = Vec::with_capacity(9);
                body.put_u64_le(vote.node.0);
                body.put_u8(u8::from(vote.committed));
                (KIND_VOTE, LogId { term: vote.term, ..none }, body.into())
            }
            Change::Committed(id) => (KIND_COMMITTED, *id, Bytes::new()),
            Change::Truncate(after) => {
                // The frame contains the index of the first entry to remove, so index 0 means the whole log.
                let index = after.map_or(RaftIndex::ZERO, RaftIndex::next);
                (KIND_TRUNCATE, LogId { index, ..none }, Bytes::new())
            }
            Change::Purge(id) => (KIND_PURGE, *id, Bytes::new()),
            Change::Create(options) => (KIND_CREATE, none, options.clone()),
            Change::Remove => (KIND_REMOVE, none, Bytes::new()),
            Change::Install(install) => {
                let mut body = Vec::with_capacity(INSTALL_LEN);
                body.put_i64_le(install.next_offset.0);
                body.put_u64_le(install.state_len);
                body.put_u32_le(install.state_crc);
                (KIND_INSTALL, install.last, body.into())
            }
            Change::NewIncarnation(change) => {
                let mut body = Vec::with_capacity(NEW_INCARNATION_LEN);
                body.put_u64_le(change.incarnation.0);
                body.put_u8(u8::from(change.is_empty));
                (KIND_NEW_INCARNATION, none, body.into())
            }
            Change::Options(options) => (KIND_OPTIONS, none, options.clone()),
        };
        Self::lay_out(group, kind, id, &[], body)
    }

    fn batch(group: RaftGroupId, id: LogId, batch: &StampedBatch) -> Self {
        let (head, body) = batch.parts();
        let is_plain_batch = batch.compression() == Compression::None;
        Self { is_plain_batch, ..Self::lay_out(group, KIND_BATCH, id, head, body.clone()) }
    }

    /// Returns the same record batch in a compressed frame, or `None` unless that saves a third of its size.
    pub fn compressed(&self) -> Option<Self> {
        let body = self.is_plain_batch.then(|| lz4_flex::block::compress_prepend_size(&self.body))?;
        let (FrameHeader { group, id, .. }, batch_head) = (self.header(), &self.head[FRAME_HEADER_LEN..]);
        (body.len() <= self.body.len() / 3 * 2)
            .then(|| Self::lay_out(group, KIND_COMPRESSED_BATCH, id, batch_head, body.into()))
    }

    pub(super) fn has_record_batch(&self) -> bool {
        self.head[KIND_POSITION] == KIND_BATCH
    }

    /// Returns the entry if it is a record batch. Shares its bytes.
    pub(super) fn record_batch(&self) -> Option<Entry> {
        let head = *self.head.last_chunk().filter(|_| self.has_record_batch())?;
        let batch = StampedBatch::from_parts(head, self.body.clone()).ok()?;
        Some(Entry { id: self.header().id, payload: Payload::Batch(batch) })
    }

    /// Returns whether the change can remove unapplied entries from a log that goes on.
    pub(super) fn drops_entries(&self) -> bool {
        matches!(self.head[KIND_POSITION], KIND_TRUNCATE | KIND_INSTALL)
    }

    /// Continues a CRC32C with the frame's bytes.
    pub(super) fn append_to_crc(&self, crc: u32) -> u32 {
        match (self.body.len() >= checksum::DERIVED_BYTES_MIN).then(|| self.record_batch()).flatten() {
            Some(Entry { payload: Payload::Batch(batch), .. }) => {
                checksum::append_batch(crc32c::crc32c_append(crc, &self.head[..FRAME_HEADER_LEN]), &batch)
            }
            _ => self.parts().into_iter().fold(crc, crc32c::crc32c_append),
        }
    }

    pub(crate) fn header(&self) -> FrameHeader {
        FrameHeader::decode(&self.head).expect("the head begins with the header")
    }

    pub(crate) fn payload_crc(&self) -> u32 {
        crc32c::crc32c_append(crc32c::crc32c(&self.head[FRAME_HEADER_LEN..self.head_len]), &self.body)
    }

    fn lay_out(group: RaftGroupId, kind: u8, id: LogId, batch_head: &[u8], body: Bytes) -> Self {
        let mut head = [0; FRAME_HEADER_LEN + RECORD_BATCH_HEAD_LEN];
        let payload_len =
            u32::try_from(batch_head.len() + body.len()).expect("limits keep a frame below 4 GiB");
        let mut out = &mut head[..];
        out.put_u32_le(payload_len);
        out.put_u8(kind);
        out.put_bytes(0, 3);
        out.put_slice(&group.to_bytes());
        out.put_u32_le(0);
        out.put_u64_le(id.index.0);
        out.put_u64_le(id.term.0);
        out.put_slice(batch_head);
        Self { head, head_len: FRAME_HEADER_LEN + batch_head.len(), body, is_plain_batch: false }
    }

    /// Returns the head and the body.
    pub fn parts(&self) -> [&[u8]; 2] {
        [&self.head[..self.head_len], &self.body]
    }

    pub(crate) fn len(&self) -> usize {
        self.head_len + self.body.len()
    }

    /// Position of the payload within the frame.
    pub const PAYLOAD_POSITION: u64 = FRAME_HEADER_LEN as u64;
}

/// A decoded frame header. [`FrameHeader::change`] decodes the payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameHeader {
    /// Raft group that the frame belongs to.
    pub group: RaftGroupId,
    kind: u8,
    id: LogId,
    /// Length of the payload, in bytes.
    pub payload_len: u32,
}

impl FrameHeader {
    /// Decodes the frame header at the start of `bytes`. Returns `None` if there are too few bytes.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut bytes = bytes.get(..FRAME_HEADER_LEN)?;
        let payload_len = bytes.get_u32_le();
        let kind = bytes.get_u8();
        bytes.advance(3);
        let mut group = [0; RaftGroupId::ENCODED_LEN];
        bytes.copy_to_slice(&mut group);
        bytes.advance(4);
        let index = RaftIndex(bytes.get_u64_le());
        let term = Term(bytes.get_u64_le());
        Some(Self { group: RaftGroupId::from_bytes(group), kind, id: LogId { term, index }, payload_len })
    }

    /// Returns the entry's term and index, or `None` if the frame does not contain an entry.
    pub fn entry_id(&self) -> Option<LogId> {
        matches!(
            self.kind,
            KIND_BATCH
                | KIND_COMPRESSED_BATCH
                | KIND_STORED_BATCH
                | KIND_BLANK
                | KIND_MEMBERSHIP
                | KIND_CONTROL
        )
        .then_some(self.id)
    }

    /// Returns whether the payload is a record batch as it is, and neither a pointer nor compressed by the journal.
    pub(super) fn has_verbatim_batch(&self) -> bool {
        self.kind == KIND_BATCH
    }

    /// Decodes the frame's change. Returns `None` if the kind is unknown or the payload is invalid.
    pub fn change(&self, payload: Bytes) -> Option<Change> {
        let entry = |payload| Change::Append(Entry { id: self.id, payload });
        let batch = |bytes| Some(entry(Payload::Batch(StampedBatch::from_batch(Batch::parse(bytes).ok()?))));
        Some(match self.kind {
            KIND_BATCH => batch(payload)?,
            KIND_COMPRESSED_BATCH => batch(decompress(&payload)?)?,
            KIND_STORED_BATCH => Change::AppendStored(self.id, BatchPointer::decode(&payload)?),
            KIND_BLANK => entry(Payload::Blank),
            KIND_MEMBERSHIP => entry(Payload::Membership(payload)),
            KIND_CONTROL => entry(Payload::Control(payload)),
            KIND_VOTE => {
                let mut payload = payload;
                if payload.len() != 9 {
                    return None;
                }
                let node = NodeId(payload.get_u64_le());
                Change::Vote(Vote { term: self.id.term, node, committed: payload.get_u8() != 0 })
            }
            KIND_COMMITTED => Change::Committed(self.id),
            KIND_TRUNCATE => Change::Truncate(self.id.index.0.checked_sub(1).map(RaftIndex)),
            KIND_PURGE => Change::Purge(self.id),
            KIND_CREATE => Change::Create(payload),
            KIND_REMOVE => Change::Remove,
            KIND_INSTALL => Change::Install(self.install(payload)?),
            KIND_NEW_INCARNATION => {
                let mut payload = payload;
                if payload.len() != NEW_INCARNATION_LEN {
                    return None;
                }
                let incarnation = Incarnation(payload.get_u64_le());
                Change::NewIncarnation(NewIncarnation { incarnation, is_empty: payload.get_u8() != 0 })
            }
            KIND_OPTIONS => Change::Options(payload),
            _ => return None,
        })
    }

    fn install(&self, mut payload: Bytes) -> Option<Install> {
        if payload.len() != INSTALL_LEN || self.id.index.0 == u64::MAX {
            return None;
        }
        let next_offset = Offset(payload.get_i64_le());
        let (state_len, state_crc) = (payload.get_u64_le(), payload.get_u32_le());
        (next_offset >= Offset::ZERO).then_some(Install { last: self.id, next_offset, state_len, state_crc })
    }
}

/// Returns the record batch in the payload of a compressed frame.
fn decompress(payload: &[u8]) -> Option<Bytes> {
    let (batch_head, rest) = payload.split_at_checked(RECORD_BATCH_HEAD_LEN)?;
    let (rest_len, block) = lz4_flex::block::uncompressed_size(rest).ok()?;
    if rest_len / LZ4_RATIO_MAX > block.len() {
        return None;
    }
    let mut batch = batch_head.to_vec();
    batch.resize(RECORD_BATCH_HEAD_LEN + rest_len, 0);
    let written = lz4_flex::block::decompress_into(block, &mut batch[RECORD_BATCH_HEAD_LEN..]).ok()?;
    (written == rest_len).then(|| batch.into())
}
