//! Parses settings of topics and of the cluster. Like Kafka, the cluster accepts durations and sizes only as integers. The command line
//! also accepts units, as in `7d` and `64MiB`.

use crate::args::parse_bytes;
use highwater_types::time_text::parse_duration;

/// Parses `NAME=VALUE`, such as `retention.ms=7d` or `segment.bytes=64MiB`.
pub fn parse(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), plain_value(name, value)?)),
        _ => Err("expected NAME=VALUE, such as retention.ms=7d".to_owned()),
    }
}

/// Returns the value of a setting as the cluster takes it: bytes for sizes and rates, milliseconds for `.ms` settings.
/// The cluster validates all values without a unit.
///
/// # Errors
/// Names the units if the value has an unknown one.
pub fn plain_value(name: &str, value: &str) -> Result<String, String> {
    let has_unit = value.starts_with(|c: char| c.is_ascii_digit()) && value.parse::<f64>().is_err();
    let is_size = [".bytes", ".size", ".rate", ".bytes.per.second"].iter().any(|suffix| name.ends_with(suffix));
    let (plain, takes) = if has_unit && is_size {
        (parse_bytes(value).map(u128::from), "a size in kB, MB, GB, TB, KiB, MiB, GiB or TiB, such as 10GiB")
    } else if has_unit && name.ends_with(".ms") {
        (parse_duration(value).ok().map(|time| time.as_millis()), "a time in ms, s, m, h, d or w, such as 7d")
    } else {
        return Ok(value.to_owned());
    };
    plain.map(|plain| plain.to_string()).ok_or_else(|| format!("{name} takes {takes}, not \"{value}\""))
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
            ("retention.ms=7D", "retention.ms", "604800000"),
            ("retention.bytes=10Gi", "retention.bytes", "10737418240"),
            ("durability=memory", "durability", "memory"),
            ("a=b=c", "a", "b=c"),
        ] {
            assert_eq!(parse(typed), Ok((name.to_owned(), value.to_owned())), "{typed}");
        }
        for typed in ["", "retention.ms", "=1"] {
            assert!(parse(typed).is_err(), "{typed}");
        }
        for (typed, example) in
            [("segment.bytes=1h", "10GiB"), ("retention.ms=7x", "7d"), ("retention.ms=1H30M", "7d")]
        {
            assert!(parse(typed).is_err_and(|error| error.contains(example)), "{typed}");
        }
    }
}
