//! Validates the paths passed to a disk. They must be relative to the root, without `.` or `..`.

use std::io;
use std::path::{Component, Path};

/// Maximum length of a path, in bytes. Equal to the maximum length of a file name, because a marker file has
/// the path of the unreadable file in its name (see [`super::sigbus`]).
pub(crate) const PATH_BYTES_MAX: usize = 255;

/// Splits `path` into its components. The root has none.
///
/// # Errors
/// Returns `InvalidInput` if the path is absolute, contains `..`, is not UTF-8, or is longer than
/// [`PATH_BYTES_MAX`].
pub(crate) fn components(path: &Path) -> io::Result<Vec<&str>> {
    if path.as_os_str().len() > PATH_BYTES_MAX {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    path.components()
        .map(|component| match component {
            Component::Normal(name) => name.to_str().ok_or_else(|| io::ErrorKind::InvalidInput.into()),
            _ => Err(io::ErrorKind::InvalidInput.into()),
        })
        .collect()
}

/// Returns the parent directory of `path`. Both are relative to the root of the disk, which is the empty path.
pub(crate) fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new(""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_relative_paths_are_taken() {
        assert_eq!(components(Path::new("a/b")).unwrap(), ["a", "b"]);
        assert!(components(Path::new("")).unwrap().is_empty());
        for bad in ["/a", "../a", "a/../b"] {
            assert!(components(Path::new(bad)).is_err(), "{bad}");
        }
    }
}
