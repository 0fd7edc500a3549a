//! Determines whether a directory is a data directory, can become one, or contains unrelated files.
//!
//! A directory without an identity file can become a data directory only if it is empty or contains only
//! leftovers of an interrupted [creation](super::create): empty subdirectories and temporary files.

use std::io;
use std::path::Path;

use super::error::DirectoryError;
use super::layout::{
    ADMIN_SOCKET, BIRTH, BOOT, EXTRA_RESERVE, IDENTITY, LOCK, LOST_AND_FOUND, PEERS, RESERVE, SUBDIRECTORIES,
    TEMPORARY_SUFFIX, TIME,
};
use crate::disk::Disk;

/// Maximum number of names listed in an error message.
const NAMES_SHOWN: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DirectoryState {
    /// The directory has an identity file.
    Initialized,
    /// The directory is missing or empty, or its creation was interrupted.
    Uninitialized,
}

/// Classifies the root of `disk` without changing anything. `root` is used only in messages.
pub(super) fn classify(disk: &dyn Disk, root: &Path) -> Result<DirectoryState, DirectoryError> {
    let failed = |source| DirectoryError::from_io(root, source);
    let names = match disk.list(Path::new("")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(DirectoryState::Uninitialized),
        names => names.map_err(failed)?,
    };
    if names.iter().any(|name| name == IDENTITY) {
        return Ok(DirectoryState::Initialized);
    }
    let foreign = show(names.iter().filter(|name| !is_known(name)));
    if !foreign.is_empty() {
        return Err(DirectoryError::Foreign { path: root.to_path_buf(), found: foreign });
    }
    let mut data: Vec<String> = names.iter().filter(|name| *name == BOOT).cloned().collect();
    for name in names.iter().filter(|name| SUBDIRECTORIES.contains(&name.as_str())) {
        match disk.list(Path::new(name)) {
            Ok(inside) => data.extend(inside.iter().map(|inside| format!("{name}/{inside}"))),
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
                return Err(DirectoryError::Foreign { path: root.to_path_buf(), found: name.clone() });
            }
            Err(error) => return Err(failed(error)),
        }
    }
    if !data.is_empty() {
        return Err(DirectoryError::IdentityMissing { path: root.to_path_buf(), found: show(data.iter()) });
    }
    Ok(DirectoryState::Uninitialized)
}

/// Returns whether this name is allowed in the root of a data directory.
fn is_known(name: &str) -> bool {
    let final_name = name.strip_suffix(TEMPORARY_SUFFIX).unwrap_or(name);
    [IDENTITY, BIRTH, BOOT, PEERS, TIME].contains(&final_name)
        || [LOCK, LOST_AND_FOUND, ADMIN_SOCKET, RESERVE, EXTRA_RESERVE].contains(&name)
        || SUBDIRECTORIES.contains(&name)
}

/// Formats the first few names for an error message. Returns an empty string if there are none.
fn show<'a>(names: impl Iterator<Item = &'a String>) -> String {
    let names: Vec<&str> = names.map(String::as_str).collect();
    let mut shown = names[..names.len().min(NAMES_SHOWN)].join(", ");
    if names.len() > NAMES_SHOWN {
        shown.push_str(&format!(" and {} more", names.len() - NAMES_SHOWN));
    }
    shown
}
