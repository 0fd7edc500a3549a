//! The files that `cluster prepare` keeps. Only their owner can read them.
//!
//! ```text
//! highwater-secrets/
//! ├── .gitignore      keeps the private keys out of a checkout's commits
//! ├── ca.pem          certificate of the cluster's authority
//! ├── ca.key          its private key, which no node needs; elsewhere with --authority
//! ├── admin.toml      profile of the administrator
//! ├── node-1.toml     configuration of node 1, with its certificate and private key
//! ├── node-2.removed  that of a node after --remove
//! ├── cluster.toml    arguments and former addresses that later calls remember, if there are any
//! └── secret.yaml     with --kubernetes: admin.toml and the nodes' files
//! ```

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use highwater_cli::error::CliError;
use highwater_server::Authority;
use highwater_system::replace_file;
use highwater_types::text_file::text_of;

pub(super) const ADMIN_FILE: &str = "admin.toml";
const CERTIFICATE_FILE: &str = "ca.pem";
const KEY_FILE: &str = "ca.key";
const REMOVED: &str = "removed";
/// The files with private keys. They are listed one by one, because the folder may also have files of the user.
const IGNORED: &str =
    "# Private keys of Highwater\n/ca.key\n/admin.toml\n/node-*.toml\n/node-*.removed\n/secret.yaml\n/*.new\n";

pub(super) struct Folder {
    path: PathBuf,
    /// Where the authority's key belongs.
    key_folder: PathBuf,
}

impl Folder {
    pub(super) fn new(path: PathBuf, key_folder: Option<PathBuf>) -> Self {
        Self { key_folder: key_folder.unwrap_or_else(|| path.clone()), path }
    }

    pub(super) fn key_path(&self) -> PathBuf {
        self.key_folder.join(KEY_FILE)
    }

    /// The profile is written last, so a first call that was interrupted has left none.
    pub(super) fn has_admin(&self) -> bool {
        self.path.join(ADMIN_FILE).exists()
    }

    /// Fails if no call has created the authority yet.
    pub(super) fn check_authority(&self) -> Result<(), CliError> {
        read(&self.path.join(CERTIFICATE_FILE)).map(drop)
    }

    /// Returns `None` if the file does not exist.
    pub(super) fn read(&self, name: &str) -> Result<Option<String>, CliError> {
        let path = self.path.join(name);
        path.exists().then(|| read(&path)).transpose()
    }

    /// Returns the ids of all nodes that have a file, in order.
    pub(super) fn node_ids(&self) -> Result<Vec<u64>, CliError> {
        self.ids_of("toml")
    }

    /// Returns the ids of the nodes that were removed, in order.
    pub(super) fn removed_ids(&self) -> Result<Vec<u64>, CliError> {
        self.ids_of(REMOVED)
    }

    fn ids_of(&self, extension: &str) -> Result<Vec<u64>, CliError> {
        let id = |path: &PathBuf| path.file_stem()?.to_str()?.strip_prefix("node-")?.parse().ok();
        let mut ids: Vec<u64> = self.files(extension)?.iter().filter_map(id).collect();
        ids.sort_unstable();
        Ok(ids)
    }

    /// Returns the paths of the files with an extension, in order.
    pub(super) fn files(&self, extension: &str) -> Result<Vec<PathBuf>, CliError> {
        let entries = match fs::read_dir(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.and_then(Iterator::collect::<io::Result<Vec<_>>>).map_err(failed(&self.path))?,
        };
        let mut paths: Vec<PathBuf> = entries.iter().map(fs::DirEntry::path).collect();
        paths.retain(|path| path.extension().is_some_and(|own| own == extension));
        paths.sort();
        Ok(paths)
    }

    /// Renames the file of a node, so that its edits are not lost, and its id is not given out again.
    pub(super) fn retire(&self, name: &str) -> Result<(), CliError> {
        let path = self.path.join(name);
        fs::rename(&path, path.with_extension(REMOVED)).map_err(failed(&path))
    }

    /// Moves the authority's key to its own folder, if it is still among the other files. Returns whether it was.
    pub(super) fn move_key(&self) -> Result<bool, CliError> {
        let (beside, place) = (self.path.join(KEY_FILE), self.key_path());
        if !beside.exists() || fs::canonicalize(&beside).ok() == fs::canonicalize(&place).ok() {
            return Ok(false);
        }
        let key = read(&beside)?;
        if !place.exists() {
            write(&place, &key)?;
        } else if read(&place)? != key {
            return Err(self.refused(KEY_FILE, &format!("{} is the key of another authority", place.display())));
        }
        fs::remove_file(&beside).map_err(failed(&beside))?;
        Ok(true)
    }

    /// Loads the cluster's authority, or creates it if the folder has none.
    pub(super) fn authority(&self) -> Result<Authority, CliError> {
        let unusable = |error| self.refused(CERTIFICATE_FILE, &format!("{error}"));
        if let Some(certificate) = self.read(CERTIFICATE_FILE)? {
            return Authority::open(&certificate, &read(&self.key_path())?).map_err(unusable);
        }
        if self.key_path().exists() || !self.node_ids()?.is_empty() {
            let reason = "it is missing, but other files of a cluster exist; restore it, or delete all of them";
            return Err(self.refused(CERTIFICATE_FILE, reason));
        }
        let authority = Authority::create("Highwater cluster").map_err(unusable)?;
        write(&self.key_path(), &authority.key())?;
        self.write(CERTIFICATE_FILE, authority.certificate())?;
        Ok(authority)
    }

    /// Returns whether the file had another text.
    pub(super) fn write(&self, name: &str, text: &str) -> Result<bool, CliError> {
        let is_different = self.read(name)?.is_none_or(|known| known != text);
        if is_different {
            write(&self.path.join(name), text)?;
        }
        Ok(is_different)
    }

    pub(super) fn refused(&self, name: &str, reason: &str) -> CliError {
        failed(&self.path.join(name))(io::Error::new(io::ErrorKind::InvalidData, reason))
    }
}

pub(super) fn failed(path: &Path) -> impl FnOnce(io::Error) -> CliError + use<> {
    let path = path.to_owned();
    move |cause| CliError::Secrets { path, cause }
}

pub(super) fn read(path: &Path) -> Result<String, CliError> {
    let text = text_of(fs::read(path));
    text.map_err(failed(path))
}

fn hide_from_git(folder: &Path) -> Result<(), CliError> {
    let path = folder.join(".gitignore");
    let known = if path.exists() { read(&path)? } else { String::new() };
    if IGNORED.lines().all(|line| known.lines().any(|other| other == line)) {
        return Ok(());
    }
    let separator = if known.is_empty() { "" } else { "\n" };
    let file = fs::OpenOptions::new().create(true).append(true).mode(0o600).open(&path);
    file.and_then(|mut file| write!(file, "{separator}{IGNORED}")).map_err(failed(&path))
}

/// Replaces the file atomically, so that it never contains partial text.
fn write(path: &Path, text: &str) -> Result<(), CliError> {
    let folder = path.parent().expect("a file is in a folder");
    fs::DirBuilder::new().mode(0o700).recursive(true).create(folder).map_err(failed(folder))?;
    hide_from_git(folder)?;
    replace_file(path, text.as_bytes()).map_err(failed(path))
}
