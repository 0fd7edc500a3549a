//! Gives a new incarnation to a node whose data may be incomplete, and moves the old data to `quarantine/`.
//!
//! A node that may have lost a vote or an acknowledged entry must not continue as the same Raft member. With a
//! new incarnation, it joins as a new member, starts empty and receives its data from the other nodes.
//!
//! Each step is durable before the next one begins:
//! 1. The identity file gets the new incarnation and records the old one as `replaces`.
//! 2. `journal/`, `checkpoint/` and `topics/` are moved to `quarantine/aside-{old incarnation}/`. A journal
//!    with a directory of its own goes to the `quarantine/` there.
//! 3. `replaces` is removed from the identity file.
//!
//! This order makes a crash at any point harmless:
//! - The new incarnation is recorded before any data is moved. A node therefore never starts with the old
//!   incarnation and an empty directory.
//! - After an interruption, the next start completes the replacement before reading any data.
//! - Nothing is moved after step 3. From then on, an operator can delete any of the moved data.

use std::io;
use std::path::{Path, PathBuf};

use highwater_types::{Clock, Incarnation, Random};

use super::identity::Identity;
use super::layout::{CHECKPOINT, JOURNAL, QUARANTINE, TOPICS};
use super::set_aside;
use crate::disk::Disk;

/// Prefix of the directories in `quarantine/` that contain old data. Marker files never have this prefix,
/// because their names start with the name of a subdirectory, such as `topics`.
const OLD_DATA_PREFIX: &str = "aside-";
/// Subdirectories moved to `quarantine/`.
const MOVED: [&str; 3] = [JOURNAL, CHECKPOINT, TOPICS];

/// Replaces the incarnation and moves the old incarnation's data to quarantine, in place of any earlier copy.
/// Returns the new identity and the path of the old data. On return, the directory is as empty as a new one, and all
/// changes are durable.
pub(super) fn begin(
    disk: &dyn Disk,
    old: Identity,
    clock: &dyn Clock,
    random: &dyn Random,
) -> io::Result<(Identity, PathBuf)> {
    set_aside::delete(disk)?;
    let incarnation = Incarnation(random.next_u64());
    let replaces = Some(old.incarnation);
    let identity = Identity { incarnation, created: clock.now(), founder: false, replaces, ..old };
    identity.write(disk)?;
    Ok((finish(disk, identity)?, old_data(old.incarnation)))
}

/// Completes an interrupted replacement, if any: moves the remaining data and removes `replaces` from the
/// identity file. Returns the resulting identity.
pub(super) fn finish(disk: &dyn Disk, identity: Identity) -> io::Result<Identity> {
    let Some(replaced) = identity.replaces else { return Ok(identity) };
    move_all(disk, &old_data(replaced))?;
    let identity = Identity { replaces: None, ..identity };
    identity.write(disk)?;
    Ok(identity)
}

/// Returns whether `name`, an entry of `quarantine/`, is a directory with old data. All other entries are
/// marker files.
pub(super) fn is_old_data(name: &str) -> bool {
    name.starts_with(OLD_DATA_PREFIX)
}

fn old_data(incarnation: Incarnation) -> PathBuf {
    Path::new(QUARANTINE).join(format!("{OLD_DATA_PREFIX}{incarnation}"))
}

fn move_all(disk: &dyn Disk, old_data: &Path) -> io::Result<()> {
    disk.create_dir_all(old_data)?;
    if let Some(journal) = disk.journal_disk() {
        journal.create_dir_all(old_data)?;
    }
    for name in MOVED {
        let disk: &dyn Disk = match disk.journal_disk() {
            Some(journal) if name == JOURNAL => &**journal,
            _ => disk,
        };
        let (from, to) = (Path::new(name), old_data.join(name));
        if disk.exists(&to)? {
            // An earlier attempt moved this directory, but may not have created its empty replacement.
            disk.create_dir_all(from)?;
            continue;
        }
        if disk.exists(from)? {
            disk.rename(from, &to)?;
            disk.sync_dir(old_data)?;
            disk.sync_dir(Path::new(""))?;
        }
        disk.create_dir_all(from)?;
    }
    Ok(())
}
