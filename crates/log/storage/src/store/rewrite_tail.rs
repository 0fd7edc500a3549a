//! Rewrites a recovered tail to the new journal file. This is necessary because a sync of the old file may have
//! failed. After a failed sync, the kernel marks the unwritten pages as clean, so the entries in them exist
//! only in the page cache (R2).

use std::path::Path;
use std::sync::Arc;

use highwater_types::{FilePosition, Offset};

use super::OpenError;
use crate::disk::Disk;
use crate::journal::RecoveryFile;
use crate::journal::frame::{COMMIT_BATCH_HEADER_LEN, Change, FRAME_HEADER_LEN, Frame};
use crate::raft_log::{InitialState, JournaledEntry, Tail, TailEntry};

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
    let mut chunk = Vec::new();
    let mut chunk_bytes = 0;
    while let Some((old, next_offset)) = initial.tail.pop_journaled() {
        let entry = old.read(disk, journal_directory).map_err(|reason| {
            OpenError::Section(format!("entry {} of group {}: {reason}", old.id().index, initial.id))
        })?;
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
            pointer: None,
        };
        rewritten.push(TailEntry::InJournal(entry), next_offset, Some(written));
        frame_at += frame.len() as u64;
    }
    Ok(())
}
