//! The checkpoint file, which stores the state of all Raft groups on a node, except for the data in segments.
//! Recovery loads the checkpoint and replays the journal from the position recorded in it.
//!
//! ```text
//!  0       8         12     16            24
//!  ├─magic─┼─version─┼─crc──┼─body_len────┼─ body (protobuf `Checkpoint`) ─┤
//! ```
//!
//! There are two copies: `a` is written first, then `b`. Each is written to a temporary file, synced and
//! renamed into place, and then the directory is synced. Recovery uses the newest intact copy. Journal files
//! before the replay position are recycled only after both copies are durable, so either copy is sufficient.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use highwater_types::FilePosition;
use prost::Message;

use crate::directory::START_EMPTY;
use crate::disk::Disk;
use crate::journal::Position;
use crate::raft_log::RaftLogSection;

const MAGIC: [u8; 8] = *b"HWCHECKP";
/// In versions 1 and 2, the body is not compressed. Version 1 has no histories.
const PLAIN_VERSION: u32 = 2;
/// In version 3, the body is a zstd frame. The length and the checksum are those of the frame.
const VERSION: u32 = 3;
/// A smaller body takes one page anyway.
const COMPRESSED_BYTES_MIN: usize = 4096 - HEADER_LEN;
/// Ids and timestamps repeat so much that the fastest level finds nearly all there is to save.
const ZSTD_LEVEL: i32 = 1;
const HEADER_LEN: usize = 24;
const COPIES: [&str; 2] = ["a", "b"];
const UNFINISHED: &str = "unfinished";

/// Contents of a checkpoint.
#[derive(Clone, PartialEq, Message)]
pub struct Checkpoint {
    /// Sequence number, incremented with each checkpoint.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// Journal id, chosen at random when the data directory was created.
    #[prost(fixed64, tag = "2")]
    pub journal_id: u64,
    /// Journal position at which replay starts. `None` in the first checkpoint of a new directory, which has
    /// no journal yet.
    #[prost(message, optional, tag = "3")]
    pub replay_from: Option<PositionMessage>,
    /// Highest log sequence number (LSN) known to be durable.
    #[prost(uint64, tag = "4")]
    pub durable_lsn: u64,
    /// State of every Raft group on the node.
    #[prost(message, repeated, tag = "5")]
    pub groups: Vec<RaftLogSection>,
    /// Encoded ids of removed groups whose directories may still exist.
    #[prost(bytes = "vec", repeated, tag = "6")]
    pub removed: Vec<Vec<u8>>,
}

/// Persisted form of a [`Position`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct PositionMessage {
    /// See [`Position::lsn`].
    #[prost(uint64, tag = "1")]
    pub lsn: u64,
    /// See [`Position::generation`].
    #[prost(uint64, tag = "2")]
    pub generation: u64,
    /// See [`Position::file_position`].
    #[prost(uint64, tag = "3")]
    pub at: u64,
}

impl From<Position> for PositionMessage {
    fn from(position: Position) -> Self {
        Self { lsn: position.lsn, generation: position.generation, at: position.file_position.0 }
    }
}

impl From<PositionMessage> for Position {
    fn from(message: PositionMessage) -> Self {
        Self { lsn: message.lsn, generation: message.generation, file_position: FilePosition(message.at) }
    }
}

/// Error returned when the checkpoint cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// Disk I/O failed.
    #[error("the checkpoint cannot be read or written: {0}")]
    Io(#[from] io::Error),
    /// Both copies are corrupt.
    #[error("both copies of the checkpoint are damaged ({first}; {second}): {START_EMPTY}")]
    Damaged {
        /// Problem with copy `a`.
        first: String,
        /// Problem with copy `b`.
        second: String,
    },
    /// The checkpoint was written by a newer version.
    #[error(
        "the checkpoint has format version {found}, but this program supports only up to {VERSION}: start the \
         newer version again"
    )]
    Newer {
        /// Format version of the checkpoint.
        found: u32,
    },
}

enum Copy {
    Absent,
    Whole(Checkpoint),
    Damaged(String),
    Newer(u32),
}

/// Reads the newest intact copy. Returns `None` if neither copy exists, which is normal only in a new
/// directory.
///
/// If only one copy is corrupt, logs a warning and uses the other one. The next checkpoint replaces the
/// corrupt copy.
pub fn read(disk: &dyn Disk, directory: &Path) -> Result<Option<Checkpoint>, CheckpointError> {
    let first = read_copy(disk, &directory.join(COPIES[0]))?;
    let second = read_copy(disk, &directory.join(COPIES[1]))?;
    for (name, copy) in COPIES.iter().zip([&first, &second]) {
        match copy {
            Copy::Damaged(reason) => {
                tracing::warn!(copy = name, reason, "a copy of the checkpoint is damaged");
            }
            Copy::Newer(found) => return Err(CheckpointError::Newer { found: *found }),
            Copy::Absent | Copy::Whole(_) => {}
        }
    }
    match (first, second) {
        (Copy::Whole(a), Copy::Whole(b)) => Ok(Some(if b.sequence > a.sequence { b } else { a })),
        (Copy::Whole(whole), _) | (_, Copy::Whole(whole)) => Ok(Some(whole)),
        (Copy::Absent, Copy::Absent) => Ok(None),
        (first, second) => Err(CheckpointError::Damaged { first: first.describe(), second: second.describe() }),
    }
}

/// Returns the corrupt or missing copies, each with a description of the problem.
pub fn findings(disk: &dyn Disk, directory: &Path) -> Result<Vec<(PathBuf, String)>, CheckpointError> {
    let mut found = Vec::new();
    for name in COPIES {
        let path = directory.join(name);
        match read_copy(disk, &path)? {
            Copy::Whole(_) => {}
            other => found.push((path, other.describe())),
        }
    }
    Ok(found)
}

impl Copy {
    fn describe(&self) -> String {
        match self {
            Self::Absent => "it is missing".to_owned(),
            Self::Whole(_) => "it is whole".to_owned(),
            Self::Damaged(reason) => reason.clone(),
            Self::Newer(version) => format!("it has the newer format version {version}"),
        }
    }
}

fn read_copy(disk: &dyn Disk, path: &Path) -> io::Result<Copy> {
    if !disk.exists(path)? {
        return Ok(Copy::Absent);
    }
    let file = disk.open(path)?;
    let length = usize::try_from(file.len()?).map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))?;
    let mut bytes = vec![0; length];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(decode(&bytes))
}

fn decode(bytes: &[u8]) -> Copy {
    let damaged = |reason: &str| Copy::Damaged(reason.to_owned());
    let Some(mut header) = bytes.get(..HEADER_LEN) else {
        return damaged("it is shorter than its header");
    };
    if header[..8] != MAGIC {
        return damaged("it does not start with a checkpoint's magic bytes");
    }
    header.advance(8);
    let version = header.get_u32_le();
    let crc = header.get_u32_le();
    let body_len = header.get_u64_le();
    let body = &bytes[HEADER_LEN..];
    if crc != checksum(version, body) {
        return damaged("its checksum is wrong");
    }
    if version > VERSION {
        return Copy::Newer(version);
    }
    if body_len != body.len() as u64 {
        return damaged("its length is wrong");
    }
    let decoded = match version {
        VERSION => zstd::decode_all(body).and_then(|body| Ok(Checkpoint::decode(&body[..])?)),
        _ => Checkpoint::decode(body).map_err(io::Error::from),
    };
    match decoded {
        Ok(checkpoint) => Copy::Whole(checkpoint),
        Err(error) => Copy::Damaged(format!("its content cannot be read: {error}")),
    }
}

/// Computes the CRC32C of the version, the body length and the body.
fn checksum(version: u32, body: &[u8]) -> u32 {
    let crc = crc32c::crc32c(&version.to_le_bytes());
    crc32c::crc32c_append(crc32c::crc32c_append(crc, &(body.len() as u64).to_le_bytes()), body)
}

/// Writes both copies of the checkpoint, and returns their total size. They are durable on return.
///
/// # Errors
/// Returns an error if the disk fails. Each copy that was intact before the call remains intact, with either
/// its old or its new contents. After a failed sync, the process must exit.
pub fn write(disk: &dyn Disk, directory: &Path, checkpoint: &Checkpoint) -> io::Result<u64> {
    let (version, body) = match checkpoint.encode_to_vec() {
        body if body.len() > COMPRESSED_BYTES_MIN => (VERSION, zstd::bulk::compress(&body, ZSTD_LEVEL)?),
        body => (PLAIN_VERSION, body),
    };
    let mut header = Vec::with_capacity(HEADER_LEN);
    header.put_slice(&MAGIC);
    header.put_u32_le(version);
    header.put_u32_le(checksum(version, &body));
    header.put_u64_le(body.len() as u64);
    for name in COPIES {
        let unfinished = directory.join(UNFINISHED);
        if disk.exists(&unfinished)? {
            disk.remove_file(&unfinished)?;
        }
        let file = disk.create(&unfinished)?;
        file.write_all_at(&mut [IoSlice::new(&header), IoSlice::new(&body)], 0)?;
        file.sync_data()?;
        disk.rename(&unfinished, &directory.join(name))?;
        disk.sync_dir(directory)?;
    }
    Ok((COPIES.len() * (HEADER_LEN + body.len())) as u64)
}
