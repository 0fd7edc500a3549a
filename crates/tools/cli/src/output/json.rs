//! Writes JSON that cannot steer a terminal. JSON itself escapes only the control characters below U+0020, but a terminal
//! takes U+009B for the start of a command too.

use std::io::{self, Write};

use serde::Serialize;

/// Writes a value on one line, without its end.
pub fn write_json(out: impl Write, value: &impl Serialize) -> io::Result<()> {
    Ok(serde_json::to_writer(EscapingControls(out), value)?)
}

pub(super) fn write_indented_json(out: impl Write, value: &impl Serialize) -> io::Result<()> {
    Ok(serde_json::to_writer_pretty(EscapingControls(out), value)?)
}

/// Escapes U+007F to U+009F, which JSON has only within strings. `serde_json` never splits a character between writes.
struct EscapingControls<W>(W);

impl<W: Write> Write for EscapingControls<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut rest = bytes;
        while let Some(at) = rest.iter().position(|byte| matches!(byte, 0x7f | 0xc2)) {
            self.0.write_all(&rest[..at])?;
            rest = match &rest[at..] {
                [control @ 0x7f, after @ ..] | [0xc2, control @ 0x80..=0x9f, after @ ..] => {
                    write!(self.0, "\\u{control:04x}").map(|()| after)?
                }
                other => self.0.write_all(&other[..1]).map(|()| &other[1..])?,
            };
        }
        self.0.write_all(rest).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_and_the_text_stays_the_same() {
        let (text, mut json) = ("\u{9b}2J \u{7f} £ é \u{1b}", Vec::new());
        write_json(&mut json, &text).unwrap();
        assert_eq!(String::from_utf8_lossy(&json), r#""\u009b2J \u007f £ é \u001b""#);
        assert_eq!(serde_json::from_slice::<String>(&json).unwrap(), text);
    }
}
