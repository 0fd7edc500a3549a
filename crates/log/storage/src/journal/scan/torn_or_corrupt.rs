//! Decides whether the journal's end is torn, which is normal after a crash, or corrupt.
//!
//! If a later valid header states that an unreadable commit batch was durable, the batch is corrupt. Otherwise,
//! it is a torn tail: nothing in it was acknowledged as durable (R1).

use std::path::PathBuf;

use bytes::Bytes;

use super::{ScanError, Scanner};
use crate::journal::frame::{
    COMMIT_BATCH_ALIGNMENT, COMMIT_BATCH_MAGIC, CommitBatchHeader, FIRST_COMMIT_BATCH_POSITION, Origin,
};
use crate::journal::position::Position;

/// The ways in which a journal can end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ending {
    /// Only free space follows the last commit batch.
    Clean,
    /// A crash or a power loss interrupted the write of the commit batch at this position. Nothing in it was
    /// acknowledged as durable.
    Torn(Position),
    /// A durable commit batch is corrupt.
    Corrupt(Corruption),
}

/// Corruption of a durable commit batch.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("journal file {} is damaged at {at}: {reason}", path.display())]
pub struct Corruption {
    /// Path of the corrupt file.
    pub path: PathBuf,
    /// Position of the first unreadable commit batch.
    pub at: Position,
    /// Reason why this is corruption and not a torn tail.
    pub reason: String,
}

impl Scanner<'_> {
    /// Checks that a file has its full length. Every file gets its full length before it is first used, so a
    /// shorter one has been truncated and may have lost headers with durable LSNs.
    pub(super) fn check_length(&self, bytes: &Bytes, generation: u64) -> Option<Corruption> {
        let length = bytes.len() as u64;
        let reason = match self.header(bytes, generation) {
            Some(header) if header.capacity != length => {
                format!("the file has {length} bytes, its header says {}", header.capacity)
            }
            None if length < FIRST_COMMIT_BATCH_POSITION => format!("the file has only {length} bytes"),
            _ => return None,
        };
        Some(Corruption { path: self.path(generation), at: self.at, reason })
    }

    /// Distinguishes between a clean end, a torn tail and corruption, based on the durable LSNs in later
    /// headers.
    pub(super) fn judge(&mut self, bytes: &Bytes) -> Result<Ending, ScanError> {
        let here = self.at;
        let mut later = self.note_headers(bytes, here.generation, here.file_position.0)?;
        let following: Vec<u64> =
            self.live_files.range(here.generation + 1..).map(|(generation, _)| *generation).collect();
        for generation in following {
            let bytes = self.read_file(generation)?;
            if let Some(corruption) = self.check_length(&bytes, generation) {
                return Ok(Ending::Corrupt(corruption));
            }
            if let Some(header) = self.header(&bytes, generation) {
                if header.origin == Origin::Recovery {
                    // No checkpoint names this recovery file as the start of the replay, so nothing in it was
                    // acknowledged.
                    break;
                }
                let path = self.path(generation);
                self.note_durable(header.durable_lsn, || format!("the header of {}", path.display()));
            }
            later |= self.note_headers(&bytes, generation, FIRST_COMMIT_BATCH_POSITION)?;
        }
        if self.durable_lsn >= here.lsn {
            let reason = format!("{} states that this commit batch was durable", self.stated_by);
            return Ok(Ending::Corrupt(Corruption { path: self.path(here.generation), at: here, reason }));
        }
        let remains =
            bytes.get(usize::try_from(here.file_position.0).unwrap_or(usize::MAX)..).unwrap_or_default();
        let begun = remains.starts_with(&COMMIT_BATCH_MAGIC)
            && CommitBatchHeader::decode(remains, self.journal_id)
                .is_none_or(|header| header.generation == here.generation);
        Ok(if later || begun { Ending::Torn(here) } else { Ending::Clean })
    }

    /// Records the durable LSN stated in each valid commit batch header at or after `from`. Returns whether
    /// any header was found.
    fn note_headers(&mut self, bytes: &Bytes, generation: u64, from: u64) -> Result<bool, ScanError> {
        let mut found = false;
        let mut position = usize::try_from(from).unwrap_or(usize::MAX);
        while let Some(rest) = bytes.get(position..).filter(|rest| rest.len() >= COMMIT_BATCH_MAGIC.len()) {
            if rest.starts_with(&COMMIT_BATCH_MAGIC)
                && let Some(header) = CommitBatchHeader::decode(rest, self.journal_id)
                && header.generation == generation
            {
                found = true;
                self.note_durable(header.durable_lsn, || {
                    format!("the commit batch header of LSN {}", header.lsn)
                });
            }
            position += COMMIT_BATCH_ALIGNMENT as usize;
        }
        Ok(found)
    }
}
