//! Adds the operation and the path to disk errors. The original OS error is preserved, so callers can still
//! recognize a full disk.

use std::io;
use std::path::{Path, PathBuf};

/// Context that both disk implementations add to an [`io::Error`]. The error kind stays the same.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} {}: {source}", shown(path))]
struct Failure {
    operation: &'static str,
    path: PathBuf,
    source: io::Error,
}

/// Paths are relative to the disk's root, which itself has the empty one.
fn shown(path: &Path) -> std::path::Display<'_> {
    if path.as_os_str().is_empty() { Path::new("the directory").display() } else { path.display() }
}

/// Adds the operation and the path to an error.
pub(crate) fn failed(operation: &'static str, path: &Path, source: impl Into<io::Error>) -> io::Error {
    let source = source.into();
    let path = path.to_path_buf();
    io::Error::new(source.kind(), Failure { operation, path, source })
}

/// Removes the operation and the path from an error. Use this when the enclosing error already names both.
pub fn without_context(error: io::Error) -> io::Error {
    match error.downcast::<Failure>() {
        Ok(failure) => failure.source,
        Err(error) => error,
    }
}

/// Returns the OS error number, even if context has been added to the error.
pub fn os_error(error: &io::Error) -> Option<i32> {
    error.raw_os_error().or_else(|| {
        let failure = error.get_ref()?.downcast_ref::<Failure>()?;
        failure.source.raw_os_error()
    })
}

/// Returns whether the disk is full or the user's quota is exhausted.
pub fn is_no_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Returns whether the process or the machine is out of file descriptors. This is transient and does not
/// indicate a problem with the disk.
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    let numbers = [rustix::io::Errno::MFILE, rustix::io::Errno::NFILE].map(rustix::io::Errno::raw_os_error);
    os_error(error).is_some_and(|number| numbers.contains(&number))
}

/// Returns whether the operation failed only because the disk is full or no file descriptors are available.
/// Neither puts existing data at risk, and the operation can be retried later.
pub fn is_transient(error: &io::Error) -> bool {
    is_no_space(error) || is_out_of_descriptors(error)
}

/// Returns whether the device failed to read or write (`EIO`).
pub fn is_device_failure(error: &io::Error) -> bool {
    os_error(error) == Some(rustix::io::Errno::IO.raw_os_error())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_recognised_through_added_context() {
        let full = failed("write", Path::new("journal/1"), rustix::io::Errno::NOSPC);
        assert!(is_no_space(&full));
        assert_eq!(os_error(&full), Some(rustix::io::Errno::NOSPC.raw_os_error()));
        assert_eq!(full.to_string(), "cannot write journal/1: No space left on device (os error 28)");
        assert_eq!(without_context(full).raw_os_error(), Some(rustix::io::Errno::NOSPC.raw_os_error()));
    }

    #[test]
    fn a_lack_of_descriptors_is_transient_and_not_a_full_disk() {
        for number in [rustix::io::Errno::MFILE, rustix::io::Errno::NFILE] {
            let refused = failed("open", Path::new("journal/1"), number);
            assert!(is_out_of_descriptors(&refused) && is_transient(&refused));
            assert!(!is_no_space(&refused) && !is_device_failure(&refused));
        }
    }

    #[test]
    fn a_failed_device_is_not_a_full_one() {
        let broken = failed("sync", Path::new("journal/1"), rustix::io::Errno::IO);
        assert!(is_device_failure(&broken) && !is_transient(&broken));
    }
}
