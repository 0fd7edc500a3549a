//! The two files by which a journal directory and its data directory name each other.
//!
//! ```text
//! highwater owner             in the journal directory
//! format 1
//! pair 5eed…                  16 hexadecimal digits, as in the data directory's identity file
//! cluster 6f1c2a9e-…          the data directory's identity when the journal moved here
//! node 1
//! incarnation 00c0ffee…
//! moving false                true while the journal is being copied here or back
//! crc32c 8f00a1b2
//!
//! highwater paths             in the data directory
//! format 1
//! journal /mnt/journal        the two directories at the last start
//! data "/var/lib/highwater"
//! crc32c 8f00a1b2
//! ```

use std::io;
use std::path::{Path, PathBuf};

use highwater_types::{ClusterId, Incarnation, NodeId};

use super::checksummed_text::{ChecksummedText, ReadError};
use super::error::JournalProblem;
use super::identity::{Identity, PairId};
use super::layout::{OWNER, PATHS};
use crate::disk::Disk;

/// Format version of both files.
const FORMAT: u32 = 1;

/// The data directory that a journal directory belongs to.
#[derive(Debug, Clone, Copy)]
pub(super) struct Owner {
    pub(super) pair: PairId,
    pub(super) cluster: ClusterId,
    pub(super) node: NodeId,
    pub(super) incarnation: Incarnation,
    pub(super) is_moving: bool,
}

impl Owner {
    pub(super) fn moving(pair: PairId, identity: Identity) -> Self {
        let Identity { cluster, node, incarnation, .. } = identity;
        Self { pair, cluster, node, incarnation, is_moving: true }
    }

    /// Returns `None` if the file or the whole directory is missing.
    pub(super) fn read(disk: &dyn Disk) -> Result<Option<Self>, JournalProblem> {
        let damaged = |problem| JournalProblem::OwnerDamaged { problem };
        match ChecksummedText::read(disk, OWNER) {
            Ok(text) => Self::decode(&text).map(Some).ok_or_else(|| damaged("a line is missing or malformed")),
            Err(ReadError::Missing) => Ok(None),
            Err(ReadError::Damaged(problem)) => Err(damaged(problem)),
            Err(ReadError::Io(source)) => Err(source.into()),
        }
    }

    /// The file is durable on return.
    pub(super) fn write(&self, disk: &dyn Disk) -> io::Result<()> {
        ChecksummedText::new(FORMAT)
            .with("pair", self.pair)
            .with("cluster", self.cluster)
            .with("node", self.node)
            .with("incarnation", self.incarnation)
            .with("moving", self.is_moving)
            .write(disk, OWNER)
    }

    fn decode(text: &ChecksummedText) -> Option<Self> {
        Some(Self {
            pair: PairId::parse(text.field("pair")?)?,
            cluster: text.field("cluster")?.parse().ok()?,
            node: NodeId(text.field("node")?.parse().ok()?),
            incarnation: Incarnation(u64::from_str_radix(text.field("incarnation")?, 16).ok()?),
            is_moving: text.field("moving")?.parse().ok()?,
        })
    }
}

/// Where the two directories were at the last start. This helps to find the journal, but proves nothing about it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LastPaths {
    pub(super) journal: PathBuf,
    /// Quoted, because the path of a data directory may contain any byte.
    data: String,
}

impl LastPaths {
    pub(super) fn new(journal: &Path, data: &Path) -> Self {
        Self { journal: journal.to_path_buf(), data: quoted(data) }
    }

    /// Returns `None` if the file is missing or unreadable. The next start writes it again.
    pub(super) fn read(data: &dyn Disk) -> Option<Self> {
        let text = ChecksummedText::read(data, PATHS).ok()?;
        Some(Self { journal: text.field("journal")?.into(), data: text.field("data")?.to_owned() })
    }

    pub(super) fn has_data(&self, path: &Path) -> bool {
        self.data == quoted(path)
    }

    /// The file is durable on return.
    pub(super) fn write(&self, data: &dyn Disk) -> io::Result<()> {
        let text = ChecksummedText::new(FORMAT).with("journal", self.journal.display());
        text.with("data", &self.data).write(data, PATHS)
    }
}

/// Returns the absolute path, without symbolic links if it exists.
pub(super) fn full_path(path: &Path) -> PathBuf {
    path.canonicalize().or_else(|_| std::path::absolute(path)).unwrap_or_else(|_| path.to_path_buf())
}

fn quoted(path: &Path) -> String {
    format!("{:?}", path.to_string_lossy())
}
