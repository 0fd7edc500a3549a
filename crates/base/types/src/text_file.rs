//! Decodes text files that start with a byte order mark, as saved by Windows programs. Supports UTF-8 and
//! UTF-16.
//!
//! Text without a mark is returned unchanged. Its encoding is not guessed.

use std::borrow::Cow;
use std::io::{self, BufRead, BufReader, Cursor, Read};

const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";
/// UTF-16 byte order marks: little-endian, then big-endian.
const UTF16_MARKS: [&[u8]; 2] = [b"\xff\xfe", b"\xfe\xff"];
/// Number of bytes to check for valid text if the input starts with a UTF-16 mark. Binary data can start with
/// the same two bytes.
const PROBE_BYTES: usize = 1024;
const READ_BYTES: usize = 64 << 10;

/// Returns a reader that decodes the source to UTF-8, without the byte order mark. If there is no mark, the
/// bytes are returned unchanged.
///
/// Reads ahead only as far as necessary to recognize a mark, so that typed input still arrives line by line.
///
/// # Errors
/// Returns an error if the source cannot be read. The returned reader fails on invalid UTF-16.
pub fn as_utf8(mut source: impl BufRead + 'static) -> io::Result<Box<dyn BufRead>> {
    let (mut start, mut probe) = (Vec::new(), [0; PROBE_BYTES]);
    while start.is_empty() || is_part_of_mark(&start) {
        match source.read(&mut probe)? {
            0 => break,
            read => start.extend_from_slice(&probe[..read]),
        }
    }
    if start.starts_with(UTF8_MARK) {
        start.drain(..UTF8_MARK.len());
    } else if let Some(is_big) = utf16_mark(&start) {
        let decoded = Utf16 { source, is_big, bytes: start.split_off(2), text: Cursor::default() };
        return Ok(Box::new(BufReader::new(decoded)));
    }
    Ok(Box::new(Cursor::new(start).chain(source)))
}

/// Converts the contents of a file to UTF-8. Returns the bytes unchanged if they have no byte order mark or are
/// invalid UTF-16.
pub fn bytes_as_utf8(bytes: &[u8]) -> Cow<'_, [u8]> {
    if let Some(text) = bytes.strip_prefix(UTF8_MARK) {
        return Cow::Borrowed(text);
    }
    let text = utf16_mark(bytes).and_then(|is_big| decode_utf16(&bytes[2..], is_big));
    text.map_or(Cow::Borrowed(bytes), |text| Cow::Owned(text.into_bytes()))
}

/// Returns true if the byte order mark, or the first UTF-16 unit after it, may be incomplete. In that case,
/// more input is needed.
fn is_part_of_mark(start: &[u8]) -> bool {
    let is_part = |mark: &[u8]| start.len() < mark.len() && mark.starts_with(start);
    // A read from a pipe might end in the middle of a two-byte unit.
    let is_cut = |mark: &[u8]| start == mark || (start.starts_with(mark) && !start.len().is_multiple_of(2));
    is_part(UTF8_MARK) || UTF16_MARKS.iter().any(|mark| is_part(mark) || is_cut(mark))
}

/// Detects UTF-16 based on the byte order mark and the text after it. Returns true for big-endian and false for
/// little-endian text, or `None` if the text is not UTF-16.
fn utf16_mark(start: &[u8]) -> Option<bool> {
    let is_big = UTF16_MARKS.iter().position(|mark| start.starts_with(mark))? == 1;
    let text = &start[2..start.len().min(PROBE_BYTES)];
    let mut chars = char::decode_utf16(utf16_units(text, is_big)).peekable();
    while let Some(next) = chars.next() {
        match next {
            Ok(text) if text != '\0' => {}
            // The end of the probe may cut the last character in half.
            Err(_) if chars.peek().is_none() => {}
            _ => return None,
        }
    }
    text.len().is_multiple_of(2).then_some(is_big)
}

/// Decodes UTF-16. Returns `None` if the bytes are invalid.
fn decode_utf16(bytes: &[u8], is_big: bool) -> Option<String> {
    let text = char::decode_utf16(utf16_units(bytes, is_big)).collect::<Result<_, _>>().ok();
    text.filter(|_| bytes.len().is_multiple_of(2))
}

fn utf16_units(bytes: &[u8], is_big: bool) -> impl Iterator<Item = u16> {
    let (pairs, _) = bytes.as_chunks();
    pairs.iter().map(move |&pair| if is_big { u16::from_be_bytes(pair) } else { u16::from_le_bytes(pair) })
}

/// Decodes UTF-16 from another reader.
struct Utf16<R> {
    source: R,
    is_big: bool,
    /// Bytes read from the source but not yet decoded.
    bytes: Vec<u8>,
    /// Decoded text that has not been returned yet.
    text: Cursor<String>,
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.text.read(out)?;
            if read > 0 || out.is_empty() {
                return Ok(read);
            }
            let mut whole = self.bytes.len() / 2 * 2;
            // Keep a trailing high surrogate until its low surrogate has been read.
            if utf16_units(&self.bytes[..whole], self.is_big)
                .last()
                .is_some_and(|unit| (0xd800..0xdc00).contains(&unit))
            {
                whole -= 2;
            }
            if whole == 0 {
                let mut more = vec![0; READ_BYTES];
                match self.source.read(&mut more)? {
                    0 if self.bytes.is_empty() => return Ok(0),
                    0 => return Err(damaged_utf16()),
                    read => self.bytes.extend_from_slice(&more[..read]),
                }
                continue;
            }
            let text = decode_utf16(&self.bytes[..whole], self.is_big).ok_or_else(damaged_utf16)?;
            self.bytes.drain(..whole);
            self.text = Cursor::new(text);
        }
    }
}

fn damaged_utf16() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "it has the byte order mark of UTF-16 but is not valid UTF-16")
}

#[cfg(test)]
mod tests {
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
            let marked = [UTF8_MARK, text.as_bytes()].concat();
            for bytes in [
                text.clone().into_bytes(),
                marked,
                utf16(&text, u16::to_le_bytes),
                utf16(&text, u16::to_be_bytes),
            ] {
                assert!(read(&bytes).expect("text") == text.as_bytes(), "{:?}", &bytes[..bytes.len().min(10)]);
                assert!(*bytes_as_utf8(&bytes) == *text.as_bytes(), "{:?}", &bytes[..bytes.len().min(10)]);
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
    fn bytes_that_are_not_text_stay_unchanged() {
        for bytes in [
            &b"\xff\xfe\x00\x00\x01\x02"[..],
            b"\xfe\xff\xd8\x00\xd8\x00",
            b"\xff\xfe\x01\x02\n",
            b"caf\xe9\r\n",
            b"\xff",
            b"",
        ] {
            assert_eq!(read(bytes).expect("bytes"), bytes, "{bytes:?}");
            assert_eq!(*bytes_as_utf8(bytes), *bytes);
        }
    }

    #[test]
    fn damaged_utf_16_is_an_error() {
        let mut bytes = utf16(&"a\n".repeat(10_000), u16::to_le_bytes);
        bytes.extend([0x00, 0xdc, 0x0a, 0x00]);
        assert_eq!(read(&bytes).expect_err("half of a character").kind(), io::ErrorKind::InvalidData);
        assert_eq!(*bytes_as_utf8(&bytes), *bytes);
    }
}
