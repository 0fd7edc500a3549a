//! Joins small HTTP/2 DATA frames from a client before the HTTP/2 library reads them.
//!
//! The library keeps each frame until the handler reads it. If too many unread frames are smaller than 256
//! bytes, the library closes the connection with `ENHANCE_YOUR_CALM`. A client that pipelines 30-byte requests
//! on several streams reaches this limit before flow control stops it. Joining turns the same bytes into a few
//! large frames.
//!
//! ```text
//! frame (RFC 9113):  length, 3 bytes │ type, 1 │ flags, 1 │ stream, 4 │ payload, length bytes
//!
//! read:       DATA 1 "a" │ DATA 3 "x" │ DATA 1 "b" │ PING │ DATA 3 "y" │ DATA 1 "c…
//! passed on:               PING │ DATA 1 "ab" │ DATA 3 "xy" │ DATA 1 "c…
//! ```
//!
//! Invariants:
//! - The bytes of each stream keep their order, and flow control counts the same number of bytes.
//! - Only complete frames from the same read are joined, so no frame is delayed.
//! - If the client does not speak HTTP/2, its bytes pass through unchanged.

use std::collections::BTreeMap;

/// First bytes sent by every HTTP/2 client.
const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEADER_BYTES: usize = 9;
/// A frame is small if its payload is smaller than this. The HTTP/2 library uses the same limit.
const SMALL_BYTES: usize = 256;
/// Maximum payload size of a joined frame. All HTTP/2 implementations must accept frames of this size.
const JOINED_BYTES_MAX: usize = 16 << 10;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const WINDOW_UPDATE: u8 = 8;
const END_HEADERS: u8 = 4;

/// Position within the bytes sent by the client.
#[derive(Debug)]
enum FramePosition {
    /// In the preface. Contains the number of preface bytes received.
    Preface(usize),
    /// In a frame header that spans several reads. Contains the header bytes received, and their number.
    Header([u8; HEADER_BYTES], usize),
    /// In a payload. Contains the number of payload bytes still missing.
    Payload(usize),
    /// The client does not speak HTTP/2.
    Other,
}

/// Joins the small frames of one connection.
#[derive(Debug)]
pub(super) struct DataFrameJoiner {
    place: FramePosition,
}

/// A complete frame.
#[derive(Debug, Clone, Copy)]
struct Frame<'a> {
    kind: u8,
    flags: u8,
    stream: u32,
    /// The complete frame, including its header.
    bytes: &'a [u8],
}

impl<'a> Frame<'a> {
    fn first_of(bytes: &'a [u8]) -> Option<Self> {
        let header: &[u8; HEADER_BYTES] = bytes.first_chunk()?;
        let bytes = bytes.get(..HEADER_BYTES + payload_bytes(header))?;
        let [.., kind, flags, a, b, c, d] = *header;
        Some(Self { kind, flags, stream: u32::from_be_bytes([a & 0x7f, b, c, d]), bytes })
    }

    /// Returns whether the frame is a small DATA frame without flags: not padded and not the last frame of
    /// its stream.
    fn is_joinable(&self) -> bool {
        let payload = self.bytes.len() - HEADER_BYTES;
        self.kind == DATA && self.flags == 0 && (1..SMALL_BYTES).contains(&payload)
    }
}

fn payload_bytes(header: &[u8; HEADER_BYTES]) -> usize {
    let [a, b, c, ..] = *header;
    usize::from(a) << 16 | usize::from(b) << 8 | usize::from(c)
}

impl DataFrameJoiner {
    pub(super) fn new() -> Self {
        Self { place: FramePosition::Preface(0) }
    }

    pub(super) fn is_http2(&self) -> bool {
        !matches!(self.place, FramePosition::Preface(_) | FramePosition::Other)
    }

    /// Joins the small frames in newly read bytes, in place. Returns the resulting number of bytes.
    pub(super) fn join(&mut self, read: &mut [u8]) -> usize {
        let begun = self.pass(read);
        let mut small = 0;
        let mut rest = &read[begun..];
        while let Some(frame) = Frame::first_of(rest) {
            small += usize::from(frame.is_joinable());
            rest = &rest[frame.bytes.len()..];
        }
        let whole = read.len() - rest.len();
        let left = match small {
            0 | 1 => read.len(),
            _ => {
                let joined = joined(&read[begun..whole]);
                let end = begun + joined.len();
                read[begun..end].copy_from_slice(&joined);
                read.copy_within(whole.., end);
                end + read.len() - whole
            }
        };
        let begun = self.pass(&read[left - (read.len() - whole)..left]);
        debug_assert!(begun <= left, "only what was read is passed");
        left
    }

    /// Returns the number of bytes before the first complete frame. These bytes pass through unchanged.
    fn pass(&mut self, bytes: &[u8]) -> usize {
        let mut passed = 0;
        while passed < bytes.len() {
            let rest = &bytes[passed..];
            match &mut self.place {
                FramePosition::Other => return bytes.len(),
                FramePosition::Preface(seen) => {
                    let taken = rest.len().min(PREFACE.len() - *seen);
                    let is_http2 = rest[..taken] == PREFACE[*seen..*seen + taken];
                    *seen += taken;
                    passed += taken;
                    if !is_http2 {
                        self.place = FramePosition::Other;
                    } else if *seen == PREFACE.len() {
                        self.place = FramePosition::Payload(0);
                    }
                }
                FramePosition::Payload(0) if Frame::first_of(rest).is_some() => return passed,
                FramePosition::Payload(0) => self.place = FramePosition::Header([0; HEADER_BYTES], 0),
                FramePosition::Payload(left) => {
                    let taken = rest.len().min(*left);
                    *left -= taken;
                    passed += taken;
                }
                FramePosition::Header(header, seen) => {
                    let taken = rest.len().min(HEADER_BYTES - *seen);
                    header[*seen..*seen + taken].copy_from_slice(&rest[..taken]);
                    *seen += taken;
                    passed += taken;
                    if *seen == HEADER_BYTES {
                        self.place = FramePosition::Payload(payload_bytes(header));
                    }
                }
            }
        }
        passed
    }
}

/// Returns a copy of `frames` with the small frames joined.
fn joined(mut frames: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(frames.len());
    let mut waiting: BTreeMap<u32, Vec<u8>> = BTreeMap::new();
    while let Some(frame) = Frame::first_of(frames) {
        frames = &frames[frame.bytes.len()..];
        if frame.is_joinable() {
            let payload = waiting.entry(frame.stream).or_default();
            payload.extend_from_slice(&frame.bytes[HEADER_BYTES..]);
            if payload.len() > JOINED_BYTES_MAX - SMALL_BYTES {
                write_data(&mut out, frame.stream, payload);
                payload.clear();
            }
            continue;
        }
        if frame.kind == HEADERS && frame.flags & END_HEADERS == 0 {
            // Write the waiting DATA frames first. They must not end up between HEADERS and its CONTINUATION,
            // which might arrive only in a later read.
            waiting.iter().for_each(|(stream, payload)| write_data(&mut out, *stream, payload));
            waiting.clear();
        } else if frame.kind != WINDOW_UPDATE
            && let Some(payload) = waiting.remove(&frame.stream)
        {
            write_data(&mut out, frame.stream, &payload);
        }
        out.extend_from_slice(frame.bytes);
    }
    waiting.iter().for_each(|(stream, payload)| write_data(&mut out, *stream, payload));
    out
}

fn write_data(out: &mut Vec<u8>, stream: u32, payload: &[u8]) {
    if let (Ok(length), false) = (u32::try_from(payload.len()), payload.is_empty()) {
        out.extend_from_slice(&length.to_be_bytes()[1..]);
        out.extend_from_slice(&[DATA, 0]);
        out.extend_from_slice(&stream.to_be_bytes());
        out.extend_from_slice(payload);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PING: u8 = 6;
    const CONTINUATION: u8 = 9;
    const END_STREAM: u8 = 1;

    fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        let mut bytes = u32::try_from(payload.len()).expect("small").to_be_bytes()[1..].to_vec();
        bytes.extend([kind, flags]);
        bytes.extend(stream.to_be_bytes());
        bytes.extend(payload);
        bytes
    }

    /// Returns the bytes that the library receives if `frames` is read in chunks of `cut` bytes.
    fn handed_on(frames: &[u8], cut: usize) -> Vec<u8> {
        let mut joined = DataFrameJoiner::new();
        let read = [PREFACE, frames].concat();
        let mut out = Vec::new();
        for chunk in read.chunks(cut) {
            let mut chunk = chunk.to_vec();
            let left = joined.join(&mut chunk);
            out.extend_from_slice(&chunk[..left]);
        }
        out.split_off(PREFACE.len())
    }

    /// Returns the frames of each stream in order, with DATA payloads split into single bytes. Joining frames
    /// must not change this result.
    fn meaning(mut bytes: &[u8]) -> BTreeMap<u32, Vec<(u8, u8, Vec<u8>)>> {
        let mut streams: BTreeMap<u32, Vec<(u8, u8, Vec<u8>)>> = BTreeMap::new();
        while let Some(frame) = Frame::first_of(bytes) {
            bytes = &bytes[frame.bytes.len()..];
            let said = streams.entry(frame.stream).or_default();
            let payload = &frame.bytes[HEADER_BYTES..];
            match (frame.kind, frame.flags) {
                (DATA, 0) => said.extend(payload.iter().map(|byte| (DATA, 0, vec![*byte]))),
                // The position of a WINDOW_UPDATE frame among the DATA frames is irrelevant.
                (WINDOW_UPDATE, _) => {}
                (kind, flags) => said.push((kind, flags, payload.to_vec())),
            }
        }
        assert!(bytes.is_empty(), "{} bytes are no frame", bytes.len());
        streams
    }

    #[test]
    fn small_frames_of_a_stream_are_joined() {
        let read = [
            frame(HEADERS, END_HEADERS, 1, b"h"),
            frame(DATA, 0, 1, b"a"),
            frame(DATA, 0, 3, b"x"),
            frame(DATA, 0, 1, b"b"),
            frame(PING, 0, 0, b"12345678"),
            frame(DATA, 0, 3, b"y"),
            frame(DATA, END_STREAM, 1, b"c"),
        ];
        let expected = [
            frame(HEADERS, END_HEADERS, 1, b"h"),
            frame(PING, 0, 0, b"12345678"),
            frame(DATA, 0, 1, b"ab"),
            frame(DATA, END_STREAM, 1, b"c"),
            frame(DATA, 0, 3, b"xy"),
        ];
        assert_eq!(handed_on(&read.concat(), 1 << 20), expected.concat());
    }

    #[test]
    fn no_frame_comes_between_headers_and_their_continuation() {
        let read = [
            frame(DATA, 0, 1, b"a"),
            frame(DATA, 0, 1, b"b"),
            frame(HEADERS, 0, 3, b"h"),
            frame(CONTINUATION, END_HEADERS, 3, b"i"),
        ];
        let expected =
            [frame(DATA, 0, 1, b"ab"), frame(HEADERS, 0, 3, b"h"), frame(CONTINUATION, END_HEADERS, 3, b"i")];
        let (all, cut) = (read.concat(), PREFACE.len() + 30);
        assert_eq!(handed_on(&all, 1 << 20), expected.concat());
        assert_eq!(handed_on(&all, cut), expected.concat(), "the continuation is read later");
    }

    #[test]
    fn joining_keeps_the_content_of_every_stream() {
        let mut read = Vec::new();
        for number in 0..400_u32 {
            let (stream, size) = (1 + 2 * (number % 3), usize::try_from(number * 7 % 300).expect("small"));
            let byte = u8::try_from(number % 251).expect("small");
            read.extend(match number % 17 {
                5 => frame(PING, 0, 0, b"12345678"),
                9 => frame(WINDOW_UPDATE, 0, stream, &[0, 0, 1, 0]),
                _ => frame(DATA, 0, stream, &vec![byte; size]),
            });
        }
        let expected = meaning(&read);
        for cut in (1..500).chain([4096, read.len()]) {
            let joined = handed_on(&read, cut);
            assert!(joined.len() <= read.len());
            assert_eq!(meaning(&joined), expected, "read {cut} bytes at a time");
        }
    }

    #[test]
    fn a_joined_frame_does_not_exceed_the_size_that_every_peer_accepts() {
        let read = frame(DATA, 0, 1, &[7; 200]).repeat(1000);
        let joined = handed_on(&read, 1 << 20);
        let mut rest = joined.as_slice();
        while let Some(frame) = Frame::first_of(rest) {
            assert!(frame.bytes.len() <= HEADER_BYTES + JOINED_BYTES_MAX);
            rest = &rest[frame.bytes.len()..];
        }
        assert_eq!(meaning(&joined), meaning(&read));
    }

    #[test]
    fn other_protocols_pass_unchanged() {
        let request = b"GET /metrics HTTP/1.1\r\nhost: a\r\n\r\n";
        let mut read = request.to_vec();
        assert_eq!(DataFrameJoiner::new().join(&mut read), request.len());
        assert_eq!(read, request);
    }
}
