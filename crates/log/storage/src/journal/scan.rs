//! Reads the journal from a given position to its end. The scan relies only on checksums and LSN order.

mod damaged_records;
mod flipped_bit;
mod torn_or_corrupt;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use highwater_types::FilePosition;

use super::file_name::{self, FileKind};
use super::frame::{
    COMMIT_BATCH_HEADER_LEN, CommitBatchHeader, FILE_HEADER_LEN, FIRST_COMMIT_BATCH_POSITION, FRAME_HEADER_LEN,
    FileHeader, FrameHeader, Origin,
};
use super::position::Position;
use crate::disk::Disk;

pub(crate) use flipped_bit::FlippedBit;
pub use torn_or_corrupt::{Corruption, Ending};

/// A frame read by the scan.
pub struct FrameAt {
    /// Position of the commit batch that contains the frame.
    pub commit_batch: Position,
    /// Position of the payload in the file.
    pub payload_at: FilePosition,
    /// Header of the frame.
    pub header: FrameHeader,
    /// Payload of the frame. It keeps the whole file in memory, so drop it as early as possible. A record
    /// batch in it may be damaged, and then fails its own checksum.
    pub payload: Bytes,
    /// The bit in which the payload on the disk differs from `payload`.
    pub(crate) flipped_bit: Option<FlippedBit>,
}

/// Result of a scan.
#[derive(Debug)]
pub struct ScanEnd {
    /// LSN after the last readable commit batch.
    pub next_lsn: u64,
    /// Highest LSN that is durable according to the headers and the checkpoint.
    pub durable_lsn: u64,
    /// How the journal ends: cleanly, in a torn write, or in corruption.
    pub ending: Ending,
    /// Generation, last LSN and length of each file read.
    pub files: Vec<(u64, u64, u64)>,
    /// Highest generation of any file, or 0 if there are no files.
    pub last_generation: u64,
}

/// An error that stopped a scan.
#[derive(Debug, thiserror::Error)]
pub enum ScanError {
    /// Disk I/O failed.
    #[error("reading the journal failed: {0}")]
    Io(#[from] io::Error),
    /// A frame has a valid checksum but cannot be decoded. Either another version wrote it, or there is a
    /// bug.
    #[error("journal file {}, LSN {lsn}: a frame with a valid checksum cannot be decoded; was it written by another version?", path.display())]
    Malformed {
        /// Path of the file.
        path: PathBuf,
        /// LSN of the commit batch.
        lsn: u64,
    },
    /// A file referenced by the checkpoint or by the previous file is missing.
    #[error("journal file {} is missing; it is needed from LSN {lsn} on", path.display())]
    Missing {
        /// Path of the missing file.
        path: PathBuf,
        /// First LSN needed from the file.
        lsn: u64,
    },
}

/// Starting point of a scan, taken from the checkpoint.
#[derive(Debug, Clone, Copy)]
pub struct ScanStart {
    /// Journal id.
    pub journal_id: u64,
    /// Position of the first commit batch to read.
    pub from: Position,
    /// Highest LSN known to be durable.
    pub durable_lsn: u64,
}

/// Reads all commit batches from `start` onward and passes each frame to `visit`, in order.
///
/// # Errors
/// Returns an error if the disk fails, a file is missing, a frame cannot be decoded, or `visit` fails.
/// Corruption is not an error (see [`ScanEnd::ending`]).
pub fn scan(
    disk: &Arc<dyn Disk>,
    directory: &Path,
    start: &ScanStart,
    visit: &mut dyn FnMut(FrameAt) -> Result<(), ScanError>,
) -> Result<ScanEnd, ScanError> {
    let mut scanner = Scanner {
        disk,
        directory,
        journal_id: start.journal_id,
        live_files: live_files(&**disk, directory)?,
        durable_lsn: start.durable_lsn,
        stated_by: "the checkpoint".to_owned(),
        files: Vec::new(),
        at: start.from,
    };
    scanner.run(visit)
}

/// Returns the lengths of all live files, by generation.
pub fn live_files(disk: &dyn Disk, directory: &Path) -> io::Result<BTreeMap<u64, u64>> {
    let mut found = BTreeMap::new();
    for name in disk.list(directory)? {
        if let FileKind::Live(generation) = file_name::classify(&name) {
            found.insert(generation, disk.open(&directory.join(name))?.len()?);
        }
    }
    Ok(found)
}

struct Scanner<'a> {
    disk: &'a Arc<dyn Disk>,
    directory: &'a Path,
    journal_id: u64,
    live_files: BTreeMap<u64, u64>,
    durable_lsn: u64,
    stated_by: String,
    files: Vec<(u64, u64, u64)>,
    at: Position,
}

impl Scanner<'_> {
    fn run(&mut self, visit: &mut dyn FnMut(FrameAt) -> Result<(), ScanError>) -> Result<ScanEnd, ScanError> {
        let last_generation = self.live_files.keys().next_back().copied().unwrap_or(0);
        if !self.live_files.contains_key(&self.at.generation) {
            return Err(ScanError::Missing { path: self.path(self.at.generation), lsn: self.at.lsn });
        }
        loop {
            let bytes = self.read_file(self.at.generation)?;
            if let Some(corruption) = self.check_length(&bytes, self.at.generation) {
                return Ok(self.end(Ending::Corrupt(corruption), last_generation));
            }
            self.read_commit_batches(&bytes, visit)?;
            self.files.push((self.at.generation, self.at.lsn.saturating_sub(1), bytes.len() as u64));
            if !self.enter_next_file()? {
                let ending = self.judge(&bytes)?;
                return Ok(self.end(ending, last_generation));
            }
        }
    }

    fn end(&mut self, ending: Ending, last_generation: u64) -> ScanEnd {
        ScanEnd {
            next_lsn: self.at.lsn,
            durable_lsn: self.durable_lsn.min(self.at.lsn.saturating_sub(1)),
            ending,
            files: std::mem::take(&mut self.files),
            last_generation,
        }
    }

    /// Reads commit batches from the current position until the next one is missing or corrupt.
    fn read_commit_batches(
        &mut self,
        bytes: &Bytes,
        visit: &mut dyn FnMut(FrameAt) -> Result<(), ScanError>,
    ) -> Result<(), ScanError> {
        while let Some((header, body)) = commit_batch_at(bytes, self.at, self.journal_id) {
            let Some((body, flipped_bit)) = self.usable_body(&header, body, bytes)? else { break };
            self.note_durable(header.durable_lsn, || format!("the commit batch header of LSN {}", header.lsn));
            visit_frames(&body, flipped_bit, self.at, visit).map_err(|()| ScanError::Malformed {
                path: self.path(self.at.generation),
                lsn: self.at.lsn,
            })??;
            self.at.lsn += 1;
            self.at.file_position = FilePosition(header.end(self.at.file_position.0));
            if header.last_in_file {
                let next = self.at.generation + 1;
                if !self.live_files.contains_key(&next) {
                    return Err(ScanError::Missing { path: self.path(next), lsn: self.at.lsn });
                }
                break;
            }
        }
        Ok(())
    }

    /// Returns the frames of the commit batch at the current position, if they are intact, have lost only records, or can be
    /// corrected. A torn one can look the same, but has lost nothing that was acknowledged, and is cut off.
    fn usable_body(
        &mut self,
        header: &CommitBatchHeader,
        body: Bytes,
        file: &Bytes,
    ) -> Result<Option<(Bytes, Option<FlippedBit>)>, ScanError> {
        if crc32c::crc32c(&body) == header.body_crc {
            return Ok(Some((body, None)));
        }
        if self.durable_lsn < header.lsn {
            // This reads the durable LSNs of all later headers.
            self.judge(file)?;
        }
        if self.durable_lsn < header.lsn {
            return Ok(None);
        }
        if damaged_records::are_only_damage(&body, header.body_crc) {
            return Ok(Some((body, None)));
        }
        let corrected = flipped_bit::correct_body(&body, header.body_crc);
        Ok(corrected.inspect(|_| warn_of_flipped_bit(self.at)).map(|(body, bit)| (body, Some(bit))))
    }

    /// Moves on to the next file if it continues the journal. Returns `false` if it does not.
    fn enter_next_file(&mut self) -> Result<bool, ScanError> {
        let generation = self.at.generation + 1;
        if !self.live_files.contains_key(&generation) {
            return Ok(false);
        }
        let next =
            Position { generation, file_position: FilePosition(FIRST_COMMIT_BATCH_POSITION), lsn: self.at.lsn };
        let bytes = self.read_file(generation)?;
        let enters = match self.header(&bytes, generation) {
            Some(header) => header.origin == Origin::Continued && header.first_lsn == self.at.lsn,
            // A corrupt file header is harmless if the expected commit batch follows.
            None => commit_batch_at(&bytes, next, self.journal_id).is_some(),
        };
        if enters {
            self.at = next;
        }
        Ok(enters)
    }

    fn note_durable(&mut self, lsn: u64, stated_by: impl FnOnce() -> String) {
        if lsn > self.durable_lsn {
            self.durable_lsn = lsn;
            self.stated_by = stated_by();
        }
    }

    /// Returns the file's header. Returns `None` if it is corrupt or left over from an earlier use of the
    /// file.
    fn header(&self, bytes: &Bytes, generation: u64) -> Option<FileHeader> {
        let header: &[u8; FILE_HEADER_LEN] = bytes.get(..FILE_HEADER_LEN)?.try_into().ok()?;
        FileHeader::decode(header)
            .filter(|header| header.journal_id == self.journal_id && header.generation == generation)
    }

    fn read_file(&self, generation: u64) -> Result<Bytes, ScanError> {
        let length = self.live_files.get(&generation).copied().unwrap_or(0);
        let mut bytes =
            vec![0; usize::try_from(length).map_err(|_| io::ErrorKind::FileTooLarge).map_err(io::Error::from)?];
        self.disk.open(&self.path(generation))?.read_exact_at(&mut bytes, 0)?;
        Ok(bytes.into())
    }

    fn path(&self, generation: u64) -> PathBuf {
        file_name::live_path(self.directory, generation)
    }
}

/// Returns the commit batch at `at`. Returns `None` if its header is corrupt or not the expected one. Does not
/// check the body.
fn commit_batch_at(bytes: &Bytes, at: Position, journal_id: u64) -> Option<(CommitBatchHeader, Bytes)> {
    let start = usize::try_from(at.file_position.0).ok()?;
    let rest = bytes.get(start..)?;
    let intact = CommitBatchHeader::decode(rest, journal_id);
    let header = intact.or_else(|| flipped_bit::correct_header(rest, journal_id))?;
    if header.generation != at.generation || header.lsn != at.lsn {
        return None;
    }
    if intact.is_none() {
        warn_of_flipped_bit(at);
    }
    let body_start = start + COMMIT_BATCH_HEADER_LEN;
    let body_end = body_start.checked_add(usize::try_from(header.body_len).ok()?)?;
    (body_end <= bytes.len()).then(|| (header, bytes.slice(body_start..body_end)))
}

fn warn_of_flipped_bit(at: Position) {
    tracing::warn!(%at, "a flipped bit in the journal was corrected; check this machine's disk and memory");
}

/// Passes each frame of a commit batch to `visit`. The inner result comes from `visit`. The outer result is an
/// error if a frame extends past the end of the commit batch.
fn visit_frames(
    body: &Bytes,
    flipped_bit: Option<FlippedBit>,
    commit_batch: Position,
    visit: &mut dyn FnMut(FrameAt) -> Result<(), ScanError>,
) -> Result<Result<(), ScanError>, ()> {
    let mut position = 0;
    while position < body.len() {
        let header = FrameHeader::decode(&body[position..]).ok_or(())?;
        let payload_start = position + FRAME_HEADER_LEN;
        let payload_end = payload_start + header.payload_len as usize;
        if payload_end > body.len() {
            return Err(());
        }
        let payload_at =
            FilePosition(commit_batch.file_position.0 + (COMMIT_BATCH_HEADER_LEN + payload_start) as u64);
        let frame = FrameAt {
            commit_batch,
            payload_at,
            header,
            payload: body.slice(payload_start..payload_end),
            flipped_bit: flipped_bit.and_then(|bit| bit.within(payload_start, header.payload_len)),
        };
        if let Err(error) = visit(frame) {
            return Ok(Err(error));
        }
        position = payload_end;
    }
    Ok(Ok(()))
}
