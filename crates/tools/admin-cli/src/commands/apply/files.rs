//! Finds the files that paths stand for, and reads them.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

/// All objects that a cluster can have fit into it.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// The `*.toml` files of some paths. Hidden files and directories, such as those of Git and Kubernetes, do not count.
#[derive(Default)]
pub(super) struct Files {
    pub(super) paths: Vec<PathBuf>,
    /// The subdirectories with such files that were not entered.
    pub(super) left_out: Vec<PathBuf>,
    pub(super) unreadable: Vec<(PathBuf, io::Error)>,
    /// A file that is named twice is no conflict, and a link to a parent directory is no loop.
    seen: BTreeSet<PathBuf>,
}

impl Files {
    pub(super) fn find(paths: &[PathBuf], is_recursive: bool) -> Self {
        let mut files = Self::default();
        for path in paths {
            let mut own = Self::default();
            own.visit(path, is_recursive);
            if own.paths.is_empty() && own.unreadable.is_empty() {
                let advice =
                    if own.left_out.is_empty() { "" } else { "; name its subdirectories, or use --recursive" };
                let error = io::Error::other(format!("the directory has no file that ends with .toml{advice}"));
                files.unreadable.push((path.clone(), error));
            }
            files.paths.extend(own.paths.into_iter().filter(|file| files.seen.insert(identity(file))));
            files.unreadable.extend(own.unreadable);
            files.left_out.extend(own.left_out);
        }
        let is_read = |file: &PathBuf| files.seen.contains(&identity(file));
        files.left_out.retain(|directory| {
            let mut below = Self::default();
            below.visit(directory, true);
            !below.unreadable.is_empty() || !below.paths.iter().all(is_read)
        });
        files
    }

    fn visit(&mut self, path: &Path, is_recursive: bool) {
        if !path.is_dir() {
            return self.paths.push(path.to_owned());
        }
        if !self.seen.insert(identity(path)) {
            return;
        }
        let listed = fs::read_dir(path).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
        let mut entries: Vec<PathBuf> =
            listed.map_err(|error| self.unreadable.push((path.to_owned(), error))).unwrap_or_default();
        entries.sort();
        for entry in entries {
            let name = entry.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
            match entry.is_dir() {
                _ if name.starts_with('.') => {}
                true if is_recursive => self.visit(&entry, is_recursive),
                true => self.left_out.push(entry),
                false => self.paths.extend(name.ends_with(".toml").then_some(entry)),
            }
        }
    }
}

fn identity(path: &Path) -> PathBuf {
    fs::canonicalize(path).unwrap_or_else(|_| path.to_owned())
}

pub(super) fn contents(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if fs::File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        let max = FILE_BYTES_MAX >> 20;
        return Err(io::Error::other(format!("it is larger than {max} MiB; split it into several files")));
    }
    Ok(bytes)
}
