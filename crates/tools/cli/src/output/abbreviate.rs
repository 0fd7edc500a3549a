//! Shortens keys, values and other bytes to fit on one line.

/// Returns at most `chars_max` characters, followed by the total size if the text was truncated. Bytes that
/// are not UTF-8 are shown in hexadecimal.
pub fn abbreviated(bytes: &[u8], chars_max: usize) -> String {
    // A character has at most four bytes. Take four extra bytes, because the last character may be cut off.
    let start = &bytes[..bytes.len().min(4 * chars_max + 4)];
    let text = match std::str::from_utf8(start) {
        Ok(text) => text,
        Err(error) if error.error_len().is_none() && start.len() < bytes.len() => {
            std::str::from_utf8(&start[..error.valid_up_to()]).unwrap_or_default()
        }
        Err(_) => return hexadecimal(bytes, chars_max),
    };
    let is_shown = |c: char| !c.is_control();
    let escaped = |c: char| if is_shown(c) { c.to_string() } else { c.escape_default().to_string() };
    let mut shown = String::new();
    let mut width = 0;
    for piece in text.chars().map(escaped) {
        width += piece.chars().count();
        if width > chars_max {
            return format!("{shown}… ({} B)", bytes.len());
        }
        shown.push_str(&piece);
    }
    shown
}

fn hexadecimal(bytes: &[u8], chars_max: usize) -> String {
    let digits: String = bytes.iter().take(chars_max / 2).map(|byte| format!("{byte:02x}")).collect();
    if bytes.len() > chars_max / 2 {
        format!("0x{digits}… ({} B)", bytes.len())
    } else {
        format!("0x{digits}")
    }
}

#[cfg(test)]
mod tests {
    use super::abbreviated;

    #[test]
    fn long_text_is_cut_between_characters() {
        for (bytes, expected) in [
            (&b""[..], ""),
            (b"short", "short"),
            (b"a\nb", "a\\nb"),
            (b"1234567890", "12345678… (10 B)"),
            (b"1234567\n", "1234567… (8 B)"),
            ("ééééééééé".as_bytes(), "éééééééé… (18 B)"),
            (b"\xff\x00", "0xff00"),
            (b"\xff\x00\x01\x02\x03", "0xff000102… (5 B)"),
        ] {
            assert_eq!(abbreviated(bytes, 8), expected);
        }
        let long = "é".repeat(1000);
        assert_eq!(abbreviated(&long.as_bytes()[..1999], 8), "éééééééé… (1999 B)");
        assert_eq!(abbreviated(format!("x{long}").as_bytes(), 8), "xééééééé… (2001 B)");
    }
}
