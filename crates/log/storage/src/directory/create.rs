//! Creates a data directory. On later starts, checks that no subdirectory is missing.
//!
//! The identity file is written last, once the subdirectories are durable. If it exists, the directory is
//! complete. Otherwise, the next start repeats the creation.
//!
//! If the node was set up with `highwater cluster init`, the directory also gets a `birth` file, written before
//! the identity file:
//!
//! ```text
//! highwater birth
//! format 1
//! ask 10.0.0.1:7400,10.0.0.2:7400   seeds to query until the node has the cluster's metadata
//! crc32c 8f00a1b2
//! ```

use std::io;
use std::path::Path;

use highwater_types::{Clock, ClusterId, Incarnation, Random};

use super::DirectoryOptions;
use super::checksummed_text::{ChecksummedText, ReadError};
use super::error::DirectoryError;
use super::identity::Identity;
use super::layout::{BIRTH, QUARANTINE, SUBDIRECTORIES};
use crate::disk::Disk;

/// Format version of the `birth` file.
const FORMAT: u32 = 1;
/// Maximum number of seeds in the `birth` file.
const SEEDS_MAX: usize = 12;
/// Maximum length of a seed address in bytes: a host name of 253 characters plus a port.
const SEED_BYTES_MAX: usize = 260;

/// Creates the data directory at the root of `disk`. It is durable on return.
pub(super) fn create(
    disk: &dyn Disk,
    options: &DirectoryOptions,
    clock: &dyn Clock,
    random: &dyn Random,
) -> io::Result<Identity> {
    for name in SUBDIRECTORIES {
        disk.create_dir_all(Path::new(name))?;
    }
    if !options.seeds.is_empty() {
        let fits = |seed: &&String| seed.len() <= SEED_BYTES_MAX && !seed.contains(['\n', ',']);
        let seeds: Vec<&str> = options.seeds.iter().filter(fits).take(SEEDS_MAX).map(String::as_str).collect();
        ChecksummedText::new(FORMAT).with("ask", seeds.join(",")).write(disk, BIRTH)?;
    }
    let identity = Identity {
        founder: options.cluster.is_none() || options.founds_cluster,
        cluster: options.cluster.unwrap_or_else(|| ClusterId::draw(random)),
        node: options.node,
        incarnation: Incarnation(random.next_u64()),
        created: clock.now(),
        replaces: None,
        journal: None,
    };
    identity.write(disk)?;
    Ok(identity)
}

/// Reads the seeds from the `birth` file. A corrupt file is treated as empty, because the node's
/// configuration contains seeds too.
pub(super) fn read_seeds(disk: &dyn Disk) -> io::Result<Vec<String>> {
    match ChecksummedText::read(disk, BIRTH) {
        Ok(record) => {
            let seeds = record.field("ask").unwrap_or_default();
            Ok(seeds.split(',').filter(|address| !address.is_empty()).map(str::to_owned).collect())
        }
        Err(ReadError::Missing) => Ok(Vec::new()),
        Err(ReadError::Damaged(problem)) => {
            tracing::warn!(
                problem,
                "the file 'birth' in the data directory is damaged: the node uses its configured seeds only"
            );
            Ok(Vec::new())
        }
        Err(ReadError::Io(error)) => Err(error),
    }
}

/// Returns an error if a subdirectory is missing. Only `quarantine/` is recreated, because operators may delete
/// it together with the old data in it. If that also deletes markers of unreadable files, the corruption will
/// be detected again.
pub(super) fn check_subdirectories(disk: &dyn Disk, root: &Path) -> Result<(), DirectoryError> {
    let failed = |source| DirectoryError::from_io(root, source);
    for name in SUBDIRECTORIES {
        if disk.exists(Path::new(name)).map_err(failed)? {
            continue;
        }
        if name == QUARANTINE {
            disk.create_dir_all(Path::new(name)).map_err(failed)?;
        } else {
            return Err(DirectoryError::Incomplete { path: root.to_path_buf(), missing: name });
        }
    }
    Ok(())
}
