//! Rewrites a recovered tail to the new journal file. This is necessary because a sync of the old file may have
//! failed. After a failed sync, the kernel marks the unwritten pages as clean, so the entries in them exist
//! only in the page cache (R2).
//!
//! A batch to which the journal points was durable before its pointer, so one that is not intact has been damaged (R26).
//! So has one in the journal that fails its own checksum. The new file gets a stand-in for it,
//! which later starts find there.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use highwater_records::{Batch, RecordsError};
use highwater_types::{FilePosition, Offset, mutant};

use super::OpenError;
use crate::disk::{Disk, is_device_failure};
use crate::entry::{Entry, Payload};
use crate::journal::frame::{COMMIT_BATCH_HEADER_LEN, Change, FRAME_HEADER_LEN, Frame};
use crate::journal::{BatchPointer, RecoveryFile};
use crate::raft_log::{InitialState, JournaledEntry, LostBatch, Tail, TailEntry};

/// Approximate size of the commit batches in which a tail is written, in bytes.
const CHUNK_BYTES: usize = 4 << 20;

/// Copies a group's tail to `file` and updates the tail to refer to the copies. They are durable once `file`
/// is synced.
pub(super) fn rewrite_tail(
    disk: &Arc<dyn Disk>,
    journal_directory: &Path,
    file: &mut RecoveryFile,
    initial: &mut InitialState,
) -> Result<(), OpenError> {
    let mut rewritten = initial.tail.emptied();
    let mut rewritten_end = rewritten.next_offset();
    let mut chunk = Vec::new();
    let mut chunk_bytes = 0;
    while let Some((old, next_offset)) = initial.tail.pop_journaled() {
        let offsets = rewritten_end..next_offset;
        rewritten_end = next_offset;
        let entry = read_or_stand_in(disk, journal_directory, &old, &offsets)?;
        if matches!(&entry.payload, Payload::Batch(batch) if batch.is_stand_in()) && !mutant!(LostBatchIgnored)
        {
            initial.lost_batches.push(LostBatch { id: entry.id, offsets });
        }
        let frame = Frame::new(initial.id, &Change::Append(entry));
        chunk_bytes += frame.len();
        chunk.push((frame, next_offset));
        if chunk_bytes >= CHUNK_BYTES {
            write_chunk(file, std::mem::take(&mut chunk), &mut rewritten)?;
            chunk_bytes = 0;
        }
    }
    write_chunk(file, chunk, &mut rewritten)?;
    initial.tail = rewritten;
    Ok(())
}

fn read_or_stand_in(
    disk: &Arc<dyn Disk>,
    journal_directory: &Path,
    entry: &JournaledEntry,
    offsets: &Range<Offset>,
) -> Result<Entry, OpenError> {
    let (id, group) = (entry.id(), entry.header.group);
    let invalid = |reason: String| OpenError::Section(format!("entry {} of group {group}: {reason}", id.index));
    let (remains, damage) = match entry.pointer {
        None => {
            let read = entry.read(disk, journal_directory).map_err(invalid)?;
            let Payload::Batch(batch) = &read.payload else { return Ok(read) };
            let Err(error @ RecordsError::ChecksumMismatch { .. }) = batch.verify() else { return Ok(read) };
            let (head, body) = batch.parts();
            ([&head[..], &body[..]].concat(), format!("in the journal: {error}"))
        }
        Some(pointer) => match pointer.read(&**disk, group) {
            Ok(batch) => return Ok(Entry { id, payload: Payload::Batch(batch) }),
            Err(error) if BatchPointer::is_loss(&error) => (pointer.remains(&**disk, group), error.to_string()),
            Err(error) => return Err(OpenError::io("reading the newest records")(with_advice(error))),
        },
    };
    tracing::error!(%group, from = %offsets.start, below = %offsets.end, damage, "a batch is damaged");
    let count = i32::try_from(offsets.end.0 - offsets.start.0).unwrap_or(i32::MAX);
    let stand_in = Batch::stand_in(remains, count).map_err(|error| invalid(error.to_string()))?;
    Ok(Entry { id, payload: Payload::Batch(stand_in.stamp(offsets.start, id.term.into())) })
}

/// A device may work again later, and this may be the only copy. Only an operator can give it up.
fn with_advice(error: io::Error) -> io::Error {
    if !is_device_failure(&error) {
        return error;
    }
    io::Error::other(format!(
        "{error}; if a sector stays unreadable, replace this file with a copy made by `ddrescue`: only the batches \
         in that sector then count as damaged"
    ))
}

fn write_chunk(
    file: &mut RecoveryFile,
    chunk: Vec<(Frame, Offset)>,
    rewritten: &mut Tail,
) -> Result<(), OpenError> {
    if chunk.is_empty() {
        return Ok(());
    }
    let (frames, next_offsets): (Vec<Frame>, Vec<Offset>) = chunk.into_iter().unzip();
    let written = file.write(&frames)?;
    let mut frame_at = written.file_position.0 + COMMIT_BATCH_HEADER_LEN as u64;
    for (frame, next_offset) in frames.iter().zip(next_offsets) {
        let payload_at = FilePosition(frame_at + FRAME_HEADER_LEN as u64);
        // The original may have been compressed, or a pointer. The copy never is, because the journal has not started yet.
        let entry = JournaledEntry {
            header: frame.header(),
            generation: written.generation,
            payload_at,
            payload_crc: frame.payload_crc(),
            flipped_bit: None,
            pointer: None,
        };
        rewritten.push(TailEntry::InJournal(entry), next_offset, Some(written));
        frame_at += frame.len() as u64;
    }
    Ok(())
}
