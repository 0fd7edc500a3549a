//! Names of the files in the journal directory.
//!
//! The name of a journal file contains its generation, so the generation is known even if the file's header is
//! corrupt.

use std::path::{Path, PathBuf};

const LIVE_SUFFIX: &str = ".journal";
const SPARE_SUFFIX: &str = ".spare";
const UNFINISHED_SUFFIX: &str = ".unfinished";

/// Kind of file in the journal directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileKind {
    /// A live file with the commit batches of this generation.
    Live(u64),
    /// A spare file, ready for use. The number serves only to make the name unique.
    Spare(u64),
    /// A spare file whose preparation was interrupted by a crash.
    Unfinished,
    /// Not a journal file.
    Foreign,
}

/// Determines a file's kind from its name.
pub fn classify(name: &str) -> FileKind {
    if name.ends_with(UNFINISHED_SUFFIX) {
        return FileKind::Unfinished;
    }
    let number = |suffix| name.strip_suffix(suffix).and_then(|hex: &str| u64::from_str_radix(hex, 16).ok());
    match (number(LIVE_SUFFIX), number(SPARE_SUFFIX)) {
        (Some(generation), _) => FileKind::Live(generation),
        (_, Some(spare)) => FileKind::Spare(spare),
        _ => FileKind::Foreign,
    }
}

/// Returns the path of the live file of this generation.
pub fn live_path(directory: &Path, generation: u64) -> PathBuf {
    directory.join(format!("{generation:016x}{LIVE_SUFFIX}"))
}

pub(super) fn spare_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number:016x}{SPARE_SUFFIX}"))
}

/// Returns the path of a spare file while it is being filled with zeros.
pub(super) fn unfinished_path(spare: &Path) -> PathBuf {
    spare.with_extension(&UNFINISHED_SUFFIX[1..])
}
