//! Turns the bytes of a file into text. It is UTF-8, unless it begins with the byte order mark of UTF-16, as files saved by
//! Windows programs do. An encoding is never guessed, because that would change names and passwords.

use std::borrow::Cow;
use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

const READ_BYTES: usize = 64 << 10;

/// Bytes that are no text, from this line on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not UTF-8; save the file as UTF-8")]
pub struct NotText {
    /// Counts from 1.
    pub line: usize,
    /// Counts characters from 1.
    pub column: usize,
}

/// Returns the text of a whole file, without its byte order mark.
///
/// # Errors
/// Refuses invalid characters, and the zero bytes that UTF-16 without a mark has.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    let (text, _, is_damaged) = UTF_8.decode(bytes);
    let wrong = if is_damaged { text.find(['\0', char::REPLACEMENT_CHARACTER]) } else { text.find('\0') };
    let Some(valid) = wrong.map(|position| &text[..position]) else { return Ok(text) };
    let column = valid.chars().rev().take_while(|sign| *sign != '\n').count() + 1;
    Err(NotText { line: valid.split('\n').count(), column })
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
/// Returns an error if the source cannot be read. The returned reader fails at damaged UTF-16.
pub fn as_utf8(mut source: impl BufRead + 'static) -> io::Result<Box<dyn BufRead>> {
    // Only what can be a mark waits for three bytes. A short line that somebody has typed must not.
    let mark_bytes_max = if source.fill_buf()?.first() >= Some(&0xef) { 3 } else { 0 };
    let mut start = Vec::new();
    source.by_ref().take(mark_bytes_max).read_to_end(&mut start)?;
    let (encoding, mark_bytes) = Encoding::for_bom(&start).unwrap_or((UTF_8, 0));
    let source = Cursor::new(start.split_off(mark_bytes)).chain(source);
    if encoding == UTF_8 {
        return Ok(Box::new(source));
    }
    let decoder = Some(encoding.new_decoder_without_bom_handling());
    Ok(Box::new(BufReader::with_capacity(READ_BYTES, Utf16 { source, decoder })))
}

/// The reader of `encoding_rs_io` would replace damaged characters without a word.
struct Utf16<R> {
    source: R,
    /// `None` after the end.
    decoder: Option<Decoder>,
}

impl<R: BufRead> Read for Utf16<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while let Some(decoder) = &mut self.decoder {
            let input = self.source.fill_buf()?;
            let is_last = input.is_empty();
            let (result, read, written) = decoder.decode_to_utf8_without_replacement(input, out, is_last);
            self.source.consume(read);
            self.decoder.take_if(|_| is_last);
            if matches!(result, DecoderResult::Malformed(..)) || out[..written].contains(&0) {
                let message = "it has the byte order mark of UTF-16 but is not valid UTF-16";
                return Err(io::Error::new(io::ErrorKind::InvalidData, message));
            }
            if written > 0 {
                return Ok(written);
            }
        }
        Ok(0)
    }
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
    fn damaged_utf_16_is_an_error() {
        let text = utf16(&"a\n".repeat(10_000), u16::to_le_bytes);
        for bytes in
            [[&text[..], b"\x00\xdc\n\0"].concat(), [&text[..], b"x"].concat(), b"\xff\xfe\0\0a\0\0\0".to_vec()]
        {
            assert_eq!(read(&bytes).expect_err("it is damaged, or UTF-32").kind(), io::ErrorKind::InvalidData);
        }
    }

    #[test]
    fn a_file_that_is_no_text_is_refused_with_its_line() {
        let damaged = [utf16("a\nb\n", u16::to_le_bytes), vec![0x00, 0xdc, 0x0a, 0x00]].concat();
        let unmarked = utf16("a\né", u16::to_le_bytes).split_off(2);
        for (bytes, line) in [(damaged, 3), (unmarked, 1), (b"a\ncaf\xe9".to_vec(), 2)] {
            assert_eq!(decode(&bytes).map_err(|error| error.line), Err(line));
        }
    }
}
