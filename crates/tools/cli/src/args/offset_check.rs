//! Checks a user-supplied offset against the log end offset before a command acts on it.
//!
//! An offset beyond the end is usually a mistake (for example, a time in seconds). Treating it as the end would
//! delete or skip every record.

use highwater_types::{Offset, PartitionIndex};

use crate::args::PartitionName;
use crate::error::CliError;
use crate::output::say;
use highwater_types::time_text::timestamp_from_seconds;

/// Rejects an offset that is beyond the log end offset of at least one partition. The log end offset itself
/// is accepted. Prints a note if a valid offset looks like a time in seconds.
///
/// # Errors
/// Returns [`CliError::OffsetBeyondEnd`] for the first partition that ends before the offset.
pub fn check_offset_within_log(
    topic: &str,
    offset: Offset,
    ends: impl IntoIterator<Item = (PartitionIndex, Offset)>,
) -> Result<(), CliError> {
    if let Some((partition, end)) = ends.into_iter().find(|(_, end)| offset > *end) {
        let partition = PartitionName { topic: topic.to_owned(), partition: partition.0 };
        return Err(CliError::OffsetBeyondEnd {
            offset: offset.0,
            partition: partition.to_string(),
            end: end.0,
        });
    }
    if let Some(time) = timestamp_from_seconds(offset.0) {
        let date = time.date();
        say(&format!("note: {offset} is treated as an offset; for the time {date}, type {date} or {time}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_beyond_the_end_is_rejected() {
        let ends = || [(PartitionIndex(0), Offset(10)), (PartitionIndex(1), Offset(3))];
        assert!(check_offset_within_log("t", Offset(3), ends()).is_ok());
        let error = check_offset_within_log("t", Offset(4), ends()).expect_err("t-1 ends at 3");
        assert_eq!(
            error.to_string(),
            "offset 4 is beyond the end of t-1, which is 3; nothing was done (OFFSET_OUT_OF_RANGE)"
        );
        let error = check_offset_within_log("t", Offset(1_766_000_000), ends()).expect_err("no such offset");
        let hint = error.hint().expect("what it looks like");
        assert!(hint.contains("seconds") && hint.contains("2025-12-17T19:33:20Z"), "{hint}");
    }
}
