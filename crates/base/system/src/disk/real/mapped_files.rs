//! Finds the file to which a slice of mapped memory belongs.
//!
//! Readers get slices of mappings as ordinary byte strings. A network connection can send such a slice directly from the
//! page cache, but only if it knows the file.

use std::collections::BTreeMap;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::{Arc, Weak};

use parking_lot::RwLock;

use super::writeback::OpenFile;

/// All mapped ranges, by their first address.
static MAPPED: RwLock<BTreeMap<usize, MappedFile>> = RwLock::new(BTreeMap::new());

/// The file that a range shows, from the start of the file. A mapping does not keep its file open.
struct MappedFile {
    length: usize,
    file: Weak<OpenFile>,
}

/// Table entry of a mapped range. It must be dropped before the range is unmapped, because the addresses may then be
/// reused.
#[derive(Debug)]
pub(super) struct MappedRange {
    start: usize,
}

impl MappedRange {
    pub(super) fn register(start: usize, length: usize, file: &Arc<OpenFile>) -> Self {
        MAPPED.write().insert(start, MappedFile { length, file: Arc::downgrade(file) });
        Self { start }
    }
}

impl Drop for MappedRange {
    fn drop(&mut self) {
        MAPPED.write().remove(&self.start);
    }
}

/// The place of a slice in an open file. Keeps the file open.
#[derive(Debug)]
pub struct FilePart {
    file: Arc<OpenFile>,
    position: u64,
}

impl FilePart {
    /// Finds a slice of a mapping. Returns `None` if the slice does not belong to a mapped file, or if the file has been
    /// closed since.
    pub fn of(slice: &[u8]) -> Option<Self> {
        let address = slice.as_ptr() as usize;
        let mapped = MAPPED.read();
        let (start, found) = mapped.range(..=address).next_back()?;
        let position = address - start;
        if position + slice.len() > found.length {
            return None;
        }
        Some(Self { file: found.file.upgrade()?, position: position as u64 })
    }

    /// Returns the position in the file at which the slice starts.
    pub fn position(&self) -> u64 {
        self.position
    }
}

/// The file's descriptor.
impl AsFd for FilePart {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.file.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::IoSlice;
    use std::os::unix::fs::FileExt as _;
    use std::path::Path;

    use super::*;
    use crate::disk::{Disk as _, RealDisk};

    #[test]
    fn a_slice_belongs_to_its_file_as_long_as_the_file_is_open() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = RealDisk::new(directory.path().to_path_buf()).create(Path::new("a")).expect("created");
        file.write_all_at(&mut [IoSlice::new(&[7; 8192])], 0).expect("written");
        let slice = file.map(8192).expect("mapped").slice(100..8192);
        let part = FilePart::of(&slice[1000..5000]).expect("the file is open");
        assert_eq!(part.position(), 1100);
        let descriptor = File::from(part.as_fd().try_clone_to_owned().expect("a descriptor"));
        let mut read = [0; 4000];
        descriptor.read_exact_at(&mut read, part.position()).expect("written");
        assert_eq!(read[..], slice[1000..5000]);

        assert!(FilePart::of(&read).is_none(), "it is in no file");
        drop((file, part));
        assert!(FilePart::of(&slice).is_none(), "the file is closed");
    }
}
