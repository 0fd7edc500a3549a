//! Format of the small text files in a data directory, such as `identity` and `boot`.
//!
//! ```text
//! highwater identity          kind of file
//! format 1                    version of the lines that follow
//! node 1                      name, space, value; any number of these lines
//! crc32c 8f00a1b2             hexadecimal checksum of all preceding bytes
//! ```
//!
//! The first two lines and the last line have the same format in all versions, so an older program can
//! distinguish a newer file from a corrupt one. Files are always replaced as a whole.

use std::fmt::Write as _;
use std::io::{self, IoSlice};
use std::path::Path;

use super::layout::TEMPORARY_SUFFIX;
use crate::disk::Disk;

/// Maximum file size in bytes. Applies to all format versions.
const TEXT_BYTES_MAX: u64 = 4096;

/// Contents of a checksummed text file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ChecksummedText {
    pub(super) format: u32,
    fields: Vec<(String, String)>,
}

/// Error returned when a file cannot be read.
#[derive(Debug)]
pub(super) enum ReadError {
    Missing,
    Damaged(&'static str),
    Io(io::Error),
}

impl ChecksummedText {
    pub(super) fn new(format: u32) -> Self {
        Self { format, fields: Vec::new() }
    }

    /// Adds a line with this name and value.
    pub(super) fn with(mut self, name: &str, value: impl ToString) -> Self {
        self.fields.push((name.to_owned(), value.to_string()));
        self
    }

    /// Returns the value of the line with this name.
    pub(super) fn field(&self, name: &str) -> Option<&str> {
        self.fields.iter().find(|(field, _)| field == name).map(|(_, value)| value.as_str())
    }

    /// Reads the file `name` in the disk's root and verifies its checksum.
    pub(super) fn read(disk: &dyn Disk, name: &str) -> Result<Self, ReadError> {
        Self::read_as(disk, name, name)
    }

    /// Like [`read`](Self::read), but for a file whose first line contains `kind` instead of `name`.
    pub(super) fn read_as(disk: &dyn Disk, kind: &str, name: &str) -> Result<Self, ReadError> {
        let file = match disk.open(Path::new(name)) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(ReadError::Missing);
            }
            Err(error) => return Err(ReadError::Io(error)),
        };
        let length = file.len().map_err(ReadError::Io)?;
        if length > TEXT_BYTES_MAX {
            return Err(ReadError::Damaged("it is too long"));
        }
        // The cast is lossless: the length is at most `TEXT_BYTES_MAX`.
        let mut bytes = vec![0; length as usize];
        file.read_exact_at(&mut bytes, 0).map_err(ReadError::Io)?;
        Self::decode(kind, &bytes).map_err(ReadError::Damaged)
    }

    /// Atomically replaces the file `name` in the disk's root. The new version is durable on return.
    pub(super) fn write(&self, disk: &dyn Disk, name: &str) -> io::Result<()> {
        let temporary = format!("{name}{TEMPORARY_SUFFIX}");
        let temporary = Path::new(&temporary);
        if disk.exists(temporary)? {
            disk.remove_file(temporary)?;
        }
        let file = disk.create(temporary)?;
        file.write_all_at(&mut [IoSlice::new(self.encode(name).as_bytes())], 0)?;
        file.sync_data()?;
        disk.rename(temporary, Path::new(name))?;
        disk.sync_dir(Path::new(""))
    }

    fn encode(&self, kind: &str) -> String {
        let mut text = format!("highwater {kind}\nformat {}\n", self.format);
        for (name, value) in &self.fields {
            assert!(!value.contains('\n'), "the value of {name} has a line break");
            // Ignore the result, because writing to a `String` cannot fail.
            let _ = writeln!(text, "{name} {value}");
        }
        let checksum = crc32c::crc32c(text.as_bytes());
        let _ = writeln!(text, "crc32c {checksum:08x}");
        text
    }

    fn decode(kind: &str, bytes: &[u8]) -> Result<Self, &'static str> {
        let text = std::str::from_utf8(bytes).map_err(|_| "it is not text")?;
        let body = text.strip_suffix('\n').ok_or("it has been cut")?;
        let (_, last_line) = body.rsplit_once('\n').ok_or("it has been cut")?;
        let covered = &bytes[..body.len() - last_line.len()];
        if last_line != format!("crc32c {:08x}", crc32c::crc32c(covered)) {
            return Err("its checksum does not match");
        }
        let mut lines = text.lines();
        if lines.next() != Some(&format!("highwater {kind}")) {
            return Err("its first line is another file's");
        }
        let format =
            lines.next().and_then(|line| line.strip_prefix("format ")).and_then(|format| format.parse().ok());
        let format = format.ok_or("it has no format version")?;
        let fields = lines.filter_map(|line| line.split_once(' '));
        let fields = fields.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Ok(Self { format, fields })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_and_every_cut_is_detected() {
        let text = ChecksummedText::new(1).with("node", 7).with("cluster", "x");
        let whole = text.encode("identity").into_bytes();
        let read = ChecksummedText::decode("identity", &whole).unwrap();
        assert_eq!((read.format, read.field("node"), read.field("cluster")), (1, Some("7"), Some("x")));
        assert_eq!(read.field("missing"), None);
        for position in 0..whole.len() {
            assert!(ChecksummedText::decode("identity", &whole[..position]).is_err(), "cut at {position}");
            for bit in 0..8 {
                let mut damaged = whole.clone();
                damaged[position] ^= 1 << bit;
                assert!(ChecksummedText::decode("identity", &damaged).is_err(), "bit {bit} of byte {position}");
            }
        }
    }

    #[test]
    fn a_file_of_another_kind_is_refused() {
        let boot = ChecksummedText::new(1).encode("boot");
        assert!(ChecksummedText::decode("identity", boot.as_bytes()).is_err());
    }
}
