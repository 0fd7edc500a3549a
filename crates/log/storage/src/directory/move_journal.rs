//! Moves the journal to a journal directory, or back. A new node moves its empty journal in the same way.
//!
//! Each step is durable before the next one begins:
//! 1. `owner` in the journal directory says that a move is under way.
//! 2. The journal's files are copied.
//! 3. The identity file gets or loses the pair id. From here on, the copy is the journal.
//! 4. The old files are deleted.
//! 5. `owner` says that the move is over, or is deleted if the journal has gone back.
//!
//! Because of this order, the place that the identity file names always has the whole journal. Only files in the other
//! place are deleted, and only while `owner` says that a move is under way.

use std::io::{self, IoSlice};
use std::path::Path;

use highwater_types::Random;

use super::detect_power_loss::revoke_boot_record;
use super::error::{DirectoryError, JournalProblem};
use super::identity::{Identity, PairId};
use super::journal_owner::{LastPaths, Owner, full_path};
use super::journal_place::{JournalDirectory, JournalPlace, journal_names};
use super::layout::{EXTRA_RESERVE, JOURNAL, OWNER, PATHS, RESERVE};
use crate::disk::{Disk, is_device_failure};
use crate::journal::file_name::{self, FileKind};

/// Bytes copied at a time: enough for the disk's full rate, and little for a node with a tight memory limit.
const CHUNK_BYTES: u64 = 1 << 20;

/// Brings the journal to `place`, which must have passed [`JournalPlace::check`]. Returns the resulting identity.
pub(super) fn settle(
    place: &JournalPlace,
    data: &dyn Disk,
    root: &Path,
    identity: Identity,
    random: &dyn Random,
) -> Result<Identity, DirectoryError> {
    let (directory, settled) = match (place, identity.journal) {
        (JournalPlace::Inside, _) | (JournalPlace::Returning(_), None) => return Ok(identity),
        (JournalPlace::Outside(directory), _) => (directory, move_out(directory, data, root, identity, random)),
        (JournalPlace::Returning(directory), Some(pair)) => {
            (directory, move_back(&*directory.disk, data, pair, identity).map_err(JournalProblem::Io))
        }
    };
    if matches!(&settled, Err(JournalProblem::Io(error)) if is_device_failure(error)) {
        revoke_boot_record(data);
    }
    settled.map_err(|problem| directory.error(problem))
}

fn move_out(
    directory: &JournalDirectory,
    data: &dyn Disk,
    root: &Path,
    mut identity: Identity,
    random: &dyn Random,
) -> Result<Identity, JournalProblem> {
    let outside = &*directory.disk;
    let full_root = if data.is_simulated() { root.to_path_buf() } else { full_path(root) };
    let paths = LastPaths::new(&directory.path, &full_root);
    if LastPaths::read(data).as_ref() != Some(&paths) {
        paths.write(data)?;
    }
    if identity.journal.is_none() {
        let pair = PairId(random.next_u64());
        // The directory exists, but the operator may have created it a moment ago. This makes its name durable.
        outside.create_dir_all(Path::new(""))?;
        Owner::moving(pair, identity).write(outside)?;
        copy(data, outside)?;
        identity.journal = Some(pair);
        identity.write(data)?;
        tracing::info!(path = %directory.path.display(), "the journal is now in its own directory");
    }
    let owner = Owner::read(outside)?.ok_or(JournalProblem::Missing)?;
    if owner.is_moving {
        clear(data)?;
        Owner { is_moving: false, ..owner }.write(outside)?;
    }
    // A killed process may have replaced `owner` without making that durable.
    outside.sync_dir(Path::new(""))?;
    Ok(identity)
}

fn move_back(outside: &dyn Disk, data: &dyn Disk, pair: PairId, identity: Identity) -> io::Result<Identity> {
    Owner::moving(pair, identity).write(outside)?;
    copy(outside, data)?;
    let identity = Identity { journal: None, ..identity };
    identity.write(data)?;
    tracing::info!("the journal is back in the data directory");
    clear(outside)?;
    for (disk, name) in [(outside, RESERVE), (outside, EXTRA_RESERVE), (outside, OWNER), (data, PATHS)] {
        if disk.exists(Path::new(name))? {
            disk.remove_file(Path::new(name))?;
            disk.sync_dir(Path::new(""))?;
        }
    }
    Ok(identity)
}

/// Replaces the journal on `to` with a durable copy of the live files on `from`.
fn copy(from: &dyn Disk, to: &dyn Disk) -> io::Result<()> {
    clear(to)?;
    let mut buffer = vec![0; CHUNK_BYTES as usize];
    for name in journal_names(from)? {
        if !matches!(file_name::classify(&name), FileKind::Live(_)) {
            continue;
        }
        let path = Path::new(JOURNAL).join(name);
        let (source, target) = (from.open(&path)?, to.create(&path)?);
        // Only a sync of the original reveals that the kernel has failed to write what a killed process left.
        source.sync_data()?;
        let length = source.len()?;
        for position in (0..length).step_by(CHUNK_BYTES as usize) {
            let chunk = &mut buffer[..(length - position).min(CHUNK_BYTES) as usize];
            source.read_exact_at(chunk, position)?;
            target.write_all_at(&mut [IoSlice::new(chunk)], position)?;
        }
        target.sync_data()?;
    }
    to.sync_dir(Path::new(JOURNAL))
}

/// Durably leaves a `journal/` without journal files.
fn clear(disk: &dyn Disk) -> io::Result<()> {
    let directory = Path::new(JOURNAL);
    disk.create_dir_all(directory)?;
    for name in disk.list(directory)? {
        if file_name::classify(&name) != FileKind::Foreign {
            disk.remove_file(&directory.join(name))?;
        }
    }
    disk.sync_dir(directory)
}
