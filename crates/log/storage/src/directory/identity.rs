//! The identity file, which records the node and cluster that a data directory belongs to. It is checked on
//! every start.
//!
//! ```text
//! highwater identity
//! format 1                    2 if there is a line `journal`
//! cluster 6f1c2a9e-…          UUID of the cluster
//! node 1                      id of the node
//! incarnation 00c0ffee…       16 hexadecimal digits
//! created_ms 1760000000000    milliseconds since the Unix epoch
//! founder true                true if the node bootstrapped the cluster, false if it joined
//! replaces 00c0ffed…          previous incarnation, until its data has been moved to quarantine
//! journal 5eed…               pair id, while the journal is in a directory of its own
//! crc32c 8f00a1b2
//! ```

use std::fmt;
use std::path::Path;

use highwater_types::{ClusterId, Incarnation, NodeId, TimestampMs};

use super::DirectoryOptions;
use super::checksummed_text::{ChecksummedText, ReadError};
use super::error::DirectoryError;
use super::layout::IDENTITY;
use crate::disk::Disk;

/// Highest format version of the whole data directory. Directories with a higher version are rejected.
pub const FORMAT_VERSION: u32 = 2;
/// Format version of a directory that contains its journal. Builds that know no journal directory open only these.
const FORMAT_WITH_JOURNAL: u32 = 1;

/// Node and cluster that a data directory belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    /// Cluster id.
    pub cluster: ClusterId,
    /// Node id.
    pub node: NodeId,
    /// Incarnation of the node. It changes when the directory is emptied or its data is moved to quarantine.
    pub incarnation: Incarnation,
    /// Creation time of this incarnation, according to the node's wall clock.
    pub created: TimestampMs,
    /// Whether the node bootstrapped the cluster. No other node is allowed to initialize the cluster's
    /// metadata.
    pub founder: bool,
    /// Previous incarnation. `None` once all of its data has been moved from the directory to quarantine.
    pub replaces: Option<Incarnation>,
    /// Names the journal directory. `None` if the journal is in the data directory.
    pub journal: Option<PairId>,
}

/// Random number that a data directory shares with its journal directory. Each move of the journal draws a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PairId(pub(super) u64);

impl PairId {
    pub(super) fn parse(text: &str) -> Option<Self> {
        u64::from_str_radix(text, 16).ok().map(Self)
    }
}

impl fmt::Display for PairId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl Identity {
    /// Reads the identity file at the root of `disk`. Returns `None` if the file does not exist. `root` is
    /// used only in messages.
    ///
    /// # Errors
    /// Returns an error if the file is corrupt, was written by a newer version, or cannot be read.
    pub fn read(disk: &dyn Disk, root: &Path) -> Result<Option<Self>, DirectoryError> {
        let damaged = |problem| DirectoryError::IdentityDamaged { path: root.to_path_buf(), problem };
        let text = match ChecksummedText::read(disk, IDENTITY) {
            Ok(text) => text,
            Err(ReadError::Missing) => return Ok(None),
            Err(ReadError::Damaged(problem)) => return Err(damaged(problem)),
            Err(ReadError::Io(source)) => return Err(DirectoryError::from_io(root, source)),
        };
        if text.format > FORMAT_VERSION {
            let (path, found, supported) = (root.to_path_buf(), text.format, FORMAT_VERSION);
            return Err(DirectoryError::NewerFormat { path, found, supported });
        }
        Self::decode(&text).map(Some).ok_or_else(|| damaged("a line is missing or malformed"))
    }

    /// Writes the identity file. It is durable on return.
    pub(super) fn write(&self, disk: &dyn Disk) -> std::io::Result<()> {
        let format = if self.journal.is_some() { FORMAT_VERSION } else { FORMAT_WITH_JOURNAL };
        let text = ChecksummedText::new(format)
            .with("cluster", self.cluster)
            .with("node", self.node)
            .with("incarnation", self.incarnation)
            .with("created_ms", self.created)
            .with("founder", self.founder);
        let text = match self.replaces {
            Some(replaced) => text.with("replaces", replaced),
            None => text,
        };
        let text = match self.journal {
            Some(pair) => text.with("journal", pair),
            None => text,
        };
        text.write(disk, IDENTITY)
    }

    /// Returns an error if the directory belongs to another node or cluster.
    pub(super) fn check(&self, root: &Path, options: &DirectoryOptions) -> Result<(), DirectoryError> {
        let path = || root.to_path_buf();
        if let Some(expected) = options.cluster
            && expected != self.cluster
        {
            return Err(DirectoryError::OtherCluster { path: path(), expected, found: self.cluster });
        }
        if options.node != self.node {
            return Err(DirectoryError::OtherNode { path: path(), expected: options.node, found: self.node });
        }
        Ok(())
    }

    fn decode(text: &ChecksummedText) -> Option<Self> {
        let incarnation = |text: &str| u64::from_str_radix(text, 16).ok().map(Incarnation);
        Some(Self {
            cluster: text.field("cluster")?.parse().ok()?,
            node: NodeId(text.field("node")?.parse().ok()?),
            incarnation: incarnation(text.field("incarnation")?)?,
            created: TimestampMs(text.field("created_ms")?.parse().ok()?),
            // Early versions did not write `founder`. Their nodes could not join an existing cluster, so each
            // node had bootstrapped its own.
            founder: text.field("founder").is_none_or(|founder| founder == "true"),
            replaces: match text.field("replaces") {
                Some(replaced) => Some(incarnation(replaced)?),
                None => None,
            },
            journal: match text.field("journal") {
                Some(pair) => Some(PairId::parse(pair)?),
                None => None,
            },
        })
    }
}
