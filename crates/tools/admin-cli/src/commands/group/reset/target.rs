//! Parses `group reset --to`. It accepts the same positions as `consume --from`, with one difference: a signed
//! number of records counts from the committed offset.

use highwater_cli::args::position;
use highwater_client::StartPosition;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ResetTarget {
    At(StartPosition),
    /// Number of records after the committed offset, or before it if negative.
    By(i64),
    /// The offsets of another group. Partitions without one stay as they are.
    Copied(super::Committed),
}

/// Parses `--to`. A sign followed only by digits (`+100`) is a number of records. With a unit (`-1h`), the
/// value is an age.
pub(super) fn parse(text: &str) -> Result<ResetTarget, String> {
    let digits = text.strip_prefix(['+', '-']).filter(|rest| rest.bytes().all(|byte| byte.is_ascii_digit()));
    if let Some(Ok(by)) = digits.map(|_| text.parse()) {
        return Ok(ResetTarget::By(by));
    }
    let expected =
        format!("{}, or a number of records relative to the committed offset (+100, -100)", position::EXPECTED);
    position::parse(text, &expected).map(ResetTarget::At)
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_types::Offset;

    #[test]
    fn signed_numbers_are_relative_and_ages_are_times() {
        for (text, by) in [("+100", 100), ("-5", -5), ("-0", 0)] {
            assert_eq!(parse(text), Ok(ResetTarget::By(by)), "{text}");
        }
        for (text, at) in [("earliest", StartPosition::Earliest), ("17", StartPosition::Offset(Offset(17)))] {
            assert_eq!(parse(text), Ok(ResetTarget::At(at)), "{text}");
        }
        for text in ["-1h", "2023-11-14T22:13:20Z", "1700000000000"] {
            assert!(matches!(parse(text), Ok(ResetTarget::At(StartPosition::Time(_)))), "{text}");
        }
        for text in ["+", "-", "+1h", "first", "+99999999999999999999"] {
            assert!(
                parse(text).is_err_and(|error| error.contains("relative to the committed offset")),
                "{text}"
            );
        }
    }
}
