//! Finds the setting that a user means by an unknown name: one of Kafka's other names for it, or a mistyped name. The
//! search is cheap even for long input, because the input is compared only with names of similar length.

use super::{ConfigError, Setting, setting_of_broker_name};

/// Returns the error for a name by which a user of Kafka means a topic setting: the name in a broker, or one with
/// another unit of time. The most similar name would mislead, as `retention.bytes` does for `retention.hours`.
pub(crate) fn renamed(name: &str) -> Option<ConfigError> {
    let stem = [".hours", ".minutes", ".seconds"].iter().find_map(|unit| name.strip_suffix(unit));
    let in_ms = stem.map_or_else(|| name.to_owned(), |stem| format!("{stem}.ms"));
    let setting = Setting::named(&in_ms).or_else(|| setting_of_broker_name(&in_ms))?;
    (setting.name != name).then(|| ConfigError::Renamed { name: name.to_owned(), instead: setting.name })
}

/// Returns the name in `known` most similar to `name`, if their edit distance is at most a third of the known
/// name's length. In a tie, the first one wins.
pub fn nearest(name: &str, known: impl Iterator<Item = &'static str>) -> Option<&'static str> {
    let folded = fold(name);
    known
        .filter(|candidate| candidate.len().abs_diff(folded.len()) <= candidate.len() / 3)
        .map(|candidate| (strsim::levenshtein(&folded, &fold(candidate)), candidate))
        .filter(|(distance, candidate)| *distance <= candidate.len() / 3)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

/// Converts a name to lower case and replaces `_` and `-` with `.`, because users often mix these up.
fn fold(name: &str) -> String {
    name.to_ascii_lowercase().replace(['_', '-'], ".")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_unlike_all_known_ones_has_no_suggestion() {
        let known = ["retention.ms", "segment.bytes"];
        assert_eq!(nearest("retention_ms", known.into_iter()), Some("retention.ms"));
        assert_eq!(nearest("segmnt.bytes", known.into_iter()), Some("segment.bytes"));
        assert_eq!(nearest("colour", known.into_iter()), None);
        assert_eq!(nearest(&"x".repeat(1 << 20), known.into_iter()), None);
    }
}
