//! Source of a certificate or key: a file, or text in the configuration.

use std::fmt;
use std::io;
use std::path::PathBuf;

/// Start of each item in a PEM text. No path contains this text.
const PEM_MARK: &str = "-----BEGIN ";

/// PEM text, or the file that contains it. Debug output omits the text, which might be a private key.
#[derive(Clone, PartialEq, Eq)]
pub enum PemSource {
    /// Path of the file.
    File(PathBuf),
    /// The PEM text itself.
    Text(String),
}

impl PemSource {
    /// Interprets the value of a setting: text that contains a PEM item, or a path.
    pub fn new(value: &str) -> Self {
        match value.contains(PEM_MARK) {
            true => Self::Text(value.to_owned()),
            false => Self::File(value.into()),
        }
    }

    /// Returns the PEM text.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or is not text.
    pub fn read(&self) -> io::Result<String> {
        match self {
            Self::File(path) => std::fs::read_to_string(path),
            Self::Text(text) => Ok(text.clone()),
        }
    }
}

impl fmt::Display for PemSource {
    /// Writes the path. For text in the configuration, writes only a description.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Text(_) => "the PEM text in the configuration".fmt(f),
        }
    }
}

impl fmt::Debug for PemSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PemSource({self})")
    }
}
