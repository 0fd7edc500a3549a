//! Reads the length of each gRPC message in a body without buffering the messages.
//!
//! ```text
//! ┌────────────┬───────────────────┬───────────────┐
//! │ compressed │ length, big-endian│ message       │
//! │ 1          │ 4                 │ length bytes  │
//! └────────────┴───────────────────┴───────────────┘
//! ```

use http::Uri;

use super::decoded_size::DecodedSize;

/// A message of this size decodes to at most 4 MiB, which needs no reservation.
const UNESTIMATED_BYTES_MAX: usize = 64 << 10;
/// Size of the prefix of each message, in bytes.
pub(super) const PREFIX_BYTES: usize = 5;

/// Tracks the position within the messages of one body.
#[derive(Debug)]
pub(super) struct MessageLengths {
    message_bytes_max: usize,
    prefix: [u8; PREFIX_BYTES],
    prefix_filled: usize,
    /// Number of bytes of the current message that have not been received yet.
    missing: usize,
    /// Whether a message has exceeded the size limit. The decoder fails at that message, so everything after it
    /// is ignored.
    is_refused: bool,
    /// `None` for a response.
    pub(super) method: Option<Uri>,
    estimate: Option<Box<DecodedSize>>,
    /// The largest decoded size among the messages that the last call of `advance` has completed.
    pub(super) decoded_bytes: usize,
}

impl MessageLengths {
    pub(super) fn new(message_bytes_max: usize) -> Self {
        Self {
            message_bytes_max,
            prefix: [0; PREFIX_BYTES],
            prefix_filled: 0,
            missing: 0,
            is_refused: false,
            method: None,
            estimate: None,
            decoded_bytes: 0,
        }
    }

    /// Processes the next bytes of the body. Returns the total size, including prefixes, of all messages whose
    /// length prefix ends within these bytes.
    pub(super) fn advance(&mut self, mut data: &[u8]) -> usize {
        let mut begun = 0;
        self.decoded_bytes = 0;
        while !data.is_empty() && !self.is_refused {
            if self.missing > 0 {
                let taken = self.missing.min(data.len());
                self.missing -= taken;
                let decoded = self.estimate.as_mut().map_or(0, |estimate| estimate.advance(&data[..taken]));
                if self.missing == 0 {
                    self.decoded_bytes = self.decoded_bytes.max(decoded);
                }
                data = &data[taken..];
                continue;
            }
            let taken = (PREFIX_BYTES - self.prefix_filled).min(data.len());
            self.prefix[self.prefix_filled..self.prefix_filled + taken].copy_from_slice(&data[..taken]);
            self.prefix_filled += taken;
            data = &data[taken..];
            if self.prefix_filled == PREFIX_BYTES {
                begun += self.begin();
            }
        }
        begun
    }

    fn begin(&mut self) -> usize {
        self.prefix_filled = 0;
        let [_, a, b, c, d] = self.prefix;
        let length = usize::try_from(u32::from_be_bytes([a, b, c, d])).unwrap_or(usize::MAX);
        if length > self.message_bytes_max {
            self.is_refused = true;
            return 0;
        }
        self.missing = length;
        let method = self.method.as_ref().filter(|_| length > UNESTIMATED_BYTES_MAX);
        self.estimate = method.and_then(|method| DecodedSize::of_request(method.path())).map(Box::new);
        PREFIX_BYTES + length
    }

    /// Returns whether the length of a message has been received, but not yet the whole message.
    pub(super) fn is_within_message(&self) -> bool {
        self.missing > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(length: u32) -> Vec<u8> {
        let mut bytes = vec![0];
        bytes.extend(length.to_be_bytes());
        bytes.extend(std::iter::repeat_n(0xff, usize::try_from(length).expect("small")));
        bytes
    }

    #[test]
    fn each_message_is_counted_once_however_its_bytes_are_split() {
        let stream: Vec<u8> = [0, 1, 7, 300, 0, 2].into_iter().flat_map(message).collect();
        for cut in 1..=stream.len() {
            let mut lengths = MessageLengths::new(1000);
            let begun: usize = stream.chunks(cut).map(|chunk| lengths.advance(chunk)).sum();
            assert_eq!(begun, stream.len(), "cut into {cut}");
            assert!(!lengths.is_within_message(), "cut into {cut}");
        }
    }

    #[test]
    fn a_message_is_incomplete_until_its_last_byte() {
        let bytes = message(10);
        let mut lengths = MessageLengths::new(1000);
        assert_eq!(lengths.advance(&bytes[..4]), 0);
        assert!(!lengths.is_within_message());
        assert_eq!(lengths.advance(&bytes[4..14]), 15);
        assert!(lengths.is_within_message());
        assert_eq!(lengths.advance(&bytes[14..]), 0);
        assert!(!lengths.is_within_message());
    }

    #[test]
    fn a_message_beyond_the_limit_is_not_counted() {
        let mut lengths = MessageLengths::new(9);
        assert_eq!(lengths.advance(&message(10)), 0);
        assert_eq!(lengths.advance(&message(1)), 0);
        assert!(!lengths.is_within_message());
    }
}
