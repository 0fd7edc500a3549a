//! A profile whose addresses are to change. The rest of its text, its owner and its mode stay.

use std::fs;
use std::io::{self, Write as _};
use std::ops::Range;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use highwater_cli::error::CliError;
use toml::de::DeTable;

use super::folder::{failed, read};
use super::node_file::texts;

pub(super) struct ProfileFile {
    pub(super) path: PathBuf,
    pub(super) servers: Vec<String>,
    text: String,
    /// Where the list of servers is in the text.
    place: Range<usize>,
}

impl ProfileFile {
    /// Returns `None` if the file is no profile.
    pub(super) fn read(path: &Path) -> Result<Option<Self>, CliError> {
        let text = read(path)?;
        let found = DeTable::parse(&text).ok().and_then(|table| {
            let servers = table.get_ref().get("servers")?;
            Some((texts(servers.get_ref())?, servers.span()))
        });
        Ok(found.map(|(servers, place)| Self { path: path.to_owned(), servers, text, place }))
    }

    /// Replaces the file atomically, because it may have the only copy of a password.
    pub(super) fn write(mut self) -> Result<PathBuf, CliError> {
        self.text.replace_range(self.place, &format!("{:?}", self.servers));
        let replace = || -> io::Result<()> {
            let path = fs::canonicalize(&self.path)?;
            let before = fs::metadata(&path)?;
            let mut new = tempfile::NamedTempFile::new_in(path.parent().expect("a file is in a folder"))?;
            new.write_all(self.text.as_bytes())?;
            fchown(new.as_file(), Some(before.uid()), Some(before.gid()))?;
            new.as_file().set_permissions(before.permissions())?;
            new.as_file().sync_all()?;
            new.persist(path).map(drop).map_err(io::Error::from)
        };
        replace().map_err(failed(&self.path))?;
        Ok(self.path)
    }
}
