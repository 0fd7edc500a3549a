//! Sizes, as options and settings give them.

/// Parses a size with an optional unit, which is case-insensitive. kB and MB are decimal units, while KiB,
/// MiB, Ki, Mi, K and M are binary. Fractions of a byte are dropped.
pub fn parse_bytes(text: &str) -> Option<u64> {
    const DECIMALS_MAX: usize = 9;
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let scale: u64 = match unit.trim_start().to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "kb" => 1000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "tb" => 1_000_000_000_000,
        "k" | "ki" | "kib" => 1 << 10,
        "m" | "mi" | "mib" => 1 << 20,
        "g" | "gi" | "gib" => 1 << 30,
        "t" | "ti" | "tib" => 1 << 40,
        _ => return None,
    };
    let Some((whole, decimals)) = number.split_once('.') else {
        return number.parse::<u64>().ok()?.checked_mul(scale);
    };
    if scale == 1 || decimals.len() > DECIMALS_MAX {
        return None;
    }
    let part = u128::from(decimals.parse::<u64>().ok()?) * u128::from(scale)
        / 10_u128.pow(u32::try_from(decimals.len()).ok()?);
    whole.parse::<u64>().ok()?.checked_mul(scale)?.checked_add(u64::try_from(part).ok()?)
}

#[cfg(test)]
mod tests {
    use super::parse_bytes;

    #[test]
    fn sizes_may_have_decimal_and_binary_units() {
        for (text, bytes) in [
            ("0", 0),
            ("17B", 17),
            ("1kB", 1000),
            ("1KB", 1000),
            ("20 MB", 20_000_000),
            ("64M", 64 << 20),
            ("64m", 64 << 20),
            ("64MiB", 64 << 20),
            ("1G", 1 << 30),
            ("10Gi", 10 << 30),
            ("1.5GiB", 3 << 29),
            ("0.5k", 512),
            ("2T", 2 << 40),
            ("1.1KiB", 1126),
        ] {
            assert_eq!(parse_bytes(text), Some(bytes), "{text}");
        }
        for text in [
            "",
            "M",
            "-1",
            "1.5",
            "1.5B",
            "1.",
            ".5M",
            "1.2.3M",
            "1X",
            "1h",
            "64 Mib s",
            "99999999999T",
            "1,5GiB",
        ] {
            assert_eq!(parse_bytes(text), None, "{text}");
        }
    }
}
