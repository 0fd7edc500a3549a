//! Parses settings of topics and of the cluster. Like Kafka, the cluster accepts durations and sizes only as integers. The command line
//! also accepts units, as in `7d` and `64MiB`.

use crate::args::parse_bytes;

/// Parses `NAME=VALUE`, such as `retention.ms=7d` or `segment.bytes=64MiB`.
pub fn parse(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), plain_value(name, value))),
        _ => Err("expected NAME=VALUE, such as retention.ms=7d".to_owned()),
    }
}

/// Returns the value of a setting as the cluster takes it.
pub fn plain_value(name: &str, value: &str) -> String {
    without_unit(name, value).unwrap_or_else(|| value.to_owned())
}

/// Converts a value with a unit to a plain number: bytes for sizes and rates, milliseconds for `.ms`
/// configs. Returns `None` for all other values, which the cluster validates.
fn without_unit(name: &str, value: &str) -> Option<String> {
    if value.parse::<i64>().is_ok() {
        return None;
    }
    if [".bytes", ".size", ".rate", ".bytes.per.second"].iter().any(|suffix| name.ends_with(suffix)) {
        return parse_bytes(value).map(|bytes| bytes.to_string());
    }
    let time = humantime::parse_duration(value).ok().filter(|_| name.ends_with(".ms"))?;
    Some(time.as_millis().to_string())
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn durations_and_sizes_may_have_units() {
        for (typed, name, value) in [
            ("retention.ms=7d", "retention.ms", "604800000"),
            ("retention.ms=-1", "retention.ms", "-1"),
            ("retention.ms=soon", "retention.ms", "soon"),
            ("log.cleaner.dedupe.buffer.size=1MiB", "log.cleaner.dedupe.buffer.size", "1048576"),
            ("log.cleaner.io.max.bytes.per.second=1MB", "log.cleaner.io.max.bytes.per.second", "1000000"),
            ("segment.bytes=64MiB", "segment.bytes", "67108864"),
            ("leader.replication.throttled.rate=20MB", "leader.replication.throttled.rate", "20000000"),
            ("segment.bytes=1h", "segment.bytes", "1h"),
            ("durability=memory", "durability", "memory"),
            ("a=b=c", "a", "b=c"),
        ] {
            assert_eq!(parse(typed), Ok((name.to_owned(), value.to_owned())), "{typed}");
        }
        for typed in ["", "retention.ms", "=1"] {
            assert!(parse(typed).is_err(), "{typed}");
        }
    }
}
