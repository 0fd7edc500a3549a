//! Rejects world-readable secret files.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// Permission bit that makes a file world-readable.
const READABLE_BY_OTHERS: u32 = 0o004;

/// Beginning of each private key in a PEM text.
const KEY_MARK: &str = "PRIVATE KEY-----";

/// A world-readable secret file. The file's group is allowed to read it, because packages and Kubernetes use
/// the group to give the node access.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} contains a secret, and every user of this machine can read it (mode {mode:04o}): type `chmod {:o} {}`",
    .path.display(), .mode & 0o770, .path.display()
)]
pub struct ExposedSecret {
    /// Path of the file.
    pub path: PathBuf,
    /// Permissions of the file.
    pub mode: u32,
}

/// Checks that a secret file is not world-readable.
///
/// # Errors
/// Returns an error if the file is world-readable.
pub fn check_secret_file(path: &Path) -> Result<(), ExposedSecret> {
    // Ignore a missing file, because reading it later fails with a clear error.
    let Ok(metadata) = std::fs::metadata(path) else { return Ok(()) };
    let mode = metadata.permissions().mode() & 0o7777;
    match mode & READABLE_BY_OTHERS {
        0 => Ok(()),
        _ => Err(ExposedSecret { path: path.to_owned(), mode }),
    }
}

/// Returns whether a text contains a private key.
pub fn contains_private_key(text: &str) -> bool {
    text.contains(KEY_MARK)
}
