//! Writes an object of a `file://` bucket so that only the node's user can read it. `object_store` follows the umask.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;

const FILE_MODE: u32 = 0o600;
const FOLDER_MODE: u32 = 0o700;
const RIGHTS_OF_OTHERS: u32 = 0o007;

/// Blocks until the file is durable. Readers see all of it or nothing. Never creates or changes `root`.
pub(crate) fn write(root: &Path, key: &Path, parts: &[Bytes]) -> io::Result<()> {
    let path = root.join(key);
    let folders: Vec<&Path> = path.ancestors().skip(1).take(key.components().count()).collect();
    for folder in folders.iter().rev().skip(1) {
        create_folder(folder)?;
    }
    let (file, staged) = create_staged(&path)?;
    if let Err(error) = fill(file, parts).and_then(|()| fs::rename(&staged, &path)) {
        let _ = fs::remove_file(&staged);
        return Err(error);
    }
    // Another upload may have created one of the folders, and not have synced it yet.
    folders.iter().try_for_each(|folder| File::open(folder)?.sync_all())
}

fn create_folder(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(FOLDER_MODE).create(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        created => return created,
    }
    // Version 0.3 left its folders open. Some network file systems have fixed modes, which must not stop a backup.
    if fs::metadata(path)?.permissions().mode() & RIGHTS_OF_OTHERS != 0 {
        let _ = fs::set_permissions(path, Permissions::from_mode(FOLDER_MODE));
    }
    Ok(())
}

/// The listings of `object_store` skip a name that ends with `#` and a number.
fn create_staged(path: &Path) -> io::Result<(File, PathBuf)> {
    let mut number = 1_u64;
    loop {
        let mut staged = path.as_os_str().to_owned();
        staged.push(format!("#{number}"));
        match File::options().write(true).create_new(true).mode(FILE_MODE).open(&staged) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
            opened => return Ok((opened?, PathBuf::from(staged))),
        }
    }
}

fn fill(mut file: File, parts: &[Bytes]) -> io::Result<()> {
    parts.iter().try_for_each(|part| file.write_all(part))?;
    file.sync_all()
}
