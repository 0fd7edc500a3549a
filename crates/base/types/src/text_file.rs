//! Turns the bytes of a file into text. It is UTF-8, unless it begins with the byte order mark of UTF-16, as files saved by
//! Windows programs do. An encoding is never guessed, because that would change names and passwords.

use std::borrow::Cow;
use std::io::{self, BufRead, BufReader};

use encoding_rs::UTF_8;
use encoding_rs_io::DecodeReaderBytesBuilder;

const READ_BYTES: usize = 64 << 10;

/// Bytes that are no text, from this line on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not UTF-8; save the file as UTF-8")]
pub struct NotText {
    /// Counts from 1.
    pub line: usize,
}

/// Returns the text of a whole file, without its byte order mark.
///
/// # Errors
/// Refuses invalid characters, and the zero bytes that UTF-16 without a mark has.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    let (text, _, is_damaged) = UTF_8.decode(bytes);
    match if is_damaged { text.find(char::REPLACEMENT_CHARACTER) } else { text.find('\0') } {
        Some(position) => Err(NotText { line: text[..position].split('\n').count() }),
        None => Ok(text),
    }
}

/// Like [`decode`], for the outcome of reading a file.
///
/// # Errors
/// Also returns the error of that read.
pub fn text_of(read: io::Result<Vec<u8>>) -> io::Result<String> {
    Ok(decode(&read?).map_err(io::Error::other)?.into_owned())
}

/// Returns lines as they arrive, without a byte order mark. UTF-16 becomes UTF-8, and all other bytes stay as they are.
///
/// # Errors
/// Returns an error if the source cannot be read.
pub fn as_utf8(mut source: impl BufRead + 'static) -> io::Result<Box<dyn BufRead>> {
    // The decoder waits for three bytes, and would hold back a short first line that somebody has typed.
    if matches!(source.fill_buf()?, [] | [b'\n'] | [_, b'\n']) {
        return Ok(Box::new(source));
    }
    let decoder = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(source);
    Ok(Box::new(BufReader::with_capacity(READ_BYTES, decoder)))
}

#[cfg(test)]
mod tests {
    use std::io::{Cursor, Read as _};

    use super::*;

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(to_bytes).collect()
    }

    fn read(bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut text = Vec::new();
        as_utf8(Cursor::new(bytes.to_vec()))?.read_to_end(&mut text)?;
        Ok(text)
    }

    #[test]
    fn text_with_a_mark_is_decoded_without_it() {
        // The crab is a surrogate pair in UTF-16. In these texts, buffer boundaries split it at different
        // points.
        for text in [String::new(), "a\r\né\n".to_owned(), "x🦀".repeat(50_000), "🦀".repeat(50_000)] {
            let marked = format!("\u{feff}{text}").into_bytes();
            for bytes in [
                text.clone().into_bytes(),
                marked,
                utf16(&text, u16::to_le_bytes),
                utf16(&text, u16::to_be_bytes),
            ] {
                assert!(read(&bytes).expect("text") == text.as_bytes(), "{:?}", &bytes[..bytes.len().min(10)]);
                assert!(decode(&bytes).expect("text") == text, "{:?}", &bytes[..bytes.len().min(10)]);
            }
        }
    }

    #[test]
    fn utf_16_may_arrive_in_pieces() {
        let bytes = utf16("order 1\n", u16::to_le_bytes);
        for cut in 0..bytes.len() {
            let (first, rest) = bytes.split_at(cut);
            let source = Cursor::new(first.to_vec()).chain(Cursor::new(rest.to_vec()));
            let mut text = String::new();
            as_utf8(source).and_then(|mut source| source.read_to_string(&mut text)).expect("text");
            assert_eq!(text, "order 1\n", "after {cut} bytes");
        }
    }

    #[test]
    fn lines_without_a_mark_keep_their_bytes() {
        for bytes in [&b"caf\xe9\r\n"[..], b"a\0b\0", b"\xff", b"a\n", b""] {
            assert_eq!(read(bytes).expect("bytes"), bytes, "{bytes:?}");
        }
    }

    #[test]
    fn a_file_that_is_no_text_is_refused_with_its_line() {
        let damaged = [utf16("a\nb\n", u16::to_le_bytes), vec![0x00, 0xdc, 0x0a, 0x00]].concat();
        let unmarked = utf16("a\n", u16::to_le_bytes).split_off(2);
        for (bytes, line) in [(damaged, 3), (unmarked, 1), (b"a\ncaf\xe9".to_vec(), 2)] {
            assert_eq!(decode(&bytes), Err(NotText { line }));
        }
    }
}
