//! Formats the locations of records in the input, for use in messages (for example, `orders.txt, line 3`).

use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Maximum number of locations listed in a message. The rest are only counted.
pub(super) const LOCATIONS_MAX: usize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct InputLocation {
    /// Index of the file, starting at 0.
    pub(super) file: usize,
    /// Line number, starting at 1. `None` if the whole file is one record.
    pub(super) line: Option<u64>,
}

/// Names of the input files.
#[derive(Debug, Clone)]
pub(crate) struct FileNames(Arc<[String]>);

impl FileNames {
    /// Creates the list of names. An empty `files` means stdin.
    pub(super) fn new(files: &[PathBuf]) -> Self {
        let name = |file: &PathBuf| {
            if file == Path::new("-") { "stdin".to_owned() } else { file.display().to_string() }
        };
        Self(if files.is_empty() {
            [name(&PathBuf::from("-"))].into()
        } else {
            files.iter().map(name).collect()
        })
    }

    pub(super) fn file(&self, number: usize) -> &str {
        &self.0[number]
    }

    pub(super) fn location(&self, location: InputLocation) -> String {
        self.locations(&[location], 1)
    }

    /// Formats the given locations. `count` is the total number, including locations that are not listed.
    pub(super) fn locations(&self, locations: &[InputLocation], count: u64) -> String {
        let in_file = |locations: &[InputLocation]| {
            let lines: Vec<String> =
                locations.iter().filter_map(|location| Some(location.line?.to_string())).collect();
            let name = self.file(locations[0].file);
            match lines.as_slice() {
                [] => name.to_owned(),
                [line] => format!("{name}, line {line}"),
                lines => format!("{name}, lines {}", lines.join(", ")),
            }
        };
        let files: Vec<String> = locations.chunk_by(|a, b| a.file == b.file).map(in_file).collect();
        match count.saturating_sub(locations.len() as u64) {
            0 => files.join("; "),
            more => format!("{} and {more} more", files.join("; ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_are_named_by_file_and_line() {
        let names = FileNames::new(&["a.txt", "-"].map(PathBuf::from));
        let at = |file, line| InputLocation { file, line };
        assert_eq!(FileNames::new(&[]).location(at(0, Some(2))), "stdin, line 2");
        assert_eq!(names.location(at(0, None)), "a.txt");
        let locations = [at(0, Some(2)), at(0, Some(3)), at(1, Some(1))];
        assert_eq!(names.locations(&locations, 3), "a.txt, lines 2, 3; stdin, line 1");
        assert_eq!(names.locations(&locations, 9), "a.txt, lines 2, 3; stdin, line 1 and 6 more");
    }
}
