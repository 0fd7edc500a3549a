//! A writer's token: all that decides the partitions and sequences of its next request. It gives no rights.
//!
//! ```text
//! 0         1          17            25         29           33            37        41
//! | version | topic id | producer id | sequence | partitions | split bytes | murmur2 |
//! ```
//!
//! Numbers are big-endian, and the text is URL-safe base64. Version 1 lacks the split bytes, and version 2 has them.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{Buf as _, BufMut as _};
use highwater_broker::{BrokerError, WriteTarget};
use highwater_records::murmur2;
use highwater_types::{ProducerId, Sequence, TopicId};
use uuid::Uuid;

const BYTES: usize = 41;
const BYTES_OF_VERSION_1: usize = 37;
/// A partition can order only sequences that are at most 2^30 apart, and a writer may leave it out for any time.
const SEQUENCES_PER_PRODUCER: i32 = 1 << 29;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Token {
    pub(super) topic: TopicId,
    pub(super) producer: ProducerId,
    /// Of the first record in each batch.
    pub(super) sequence: Sequence,
    /// At least 1. Keys are hashed by it, so that a retry finds its partitions although the topic has grown.
    pub(super) partitions: u32,
    /// The size at which batches are split, so that a retry splits alike although the topic's limit has risen.
    /// `None` in a token of version 1, which a program may have stored.
    pub(super) split_bytes: Option<usize>,
}

impl Token {
    /// Two writers in one transaction share its producer id. The random start keeps the equal records of one from
    /// passing for a retry of the other.
    pub(super) fn first(target: &WriteTarget, producer: ProducerId, random: u64) -> Self {
        let sequence = Sequence(random as i32 & i32::MAX);
        let (partitions, split_bytes) = (target.partition_count(), Some(target.split_bytes()));
        Self { topic: target.id(), producer, sequence, partitions, split_bytes }
    }

    /// Returns whether the writer needs a new producer id to go on at `next`.
    pub(super) fn is_used_up_at(self, next: Sequence) -> bool {
        self.sequence.0 / SEQUENCES_PER_PRODUCER != next.0 / SEQUENCES_PER_PRODUCER
    }

    /// Returns a number that differs from request to request, but not between retries.
    pub(super) fn seed(self) -> u64 {
        self.producer.0.unsigned_abs().rotate_left(32) ^ u64::from(self.sequence.0.unsigned_abs())
    }

    pub(super) fn encode(self) -> String {
        let mut bytes: Vec<u8> = Vec::with_capacity(BYTES);
        bytes.put_u8(if self.split_bytes.is_some() { 2 } else { 1 });
        bytes.put_u128(self.topic.0.as_u128());
        bytes.put_i64(self.producer.0);
        bytes.put_i32(self.sequence.0);
        bytes.put_u32(self.partitions);
        if let Some(split_bytes) = self.split_bytes {
            bytes.put_u32(u32::try_from(split_bytes).expect("the size of a batch fits 32 bits"));
        }
        let checksum = murmur2(&bytes);
        bytes.put_u32(checksum);
        URL_SAFE_NO_PAD.encode(bytes)
    }

    pub(super) fn decode(text: &str) -> Result<Self, BrokerError> {
        let message = "the token is damaged, or is not a writer's: pass that of InitWriter or of the last Write unchanged";
        Self::parse(text).ok_or_else(|| BrokerError::invalid_request(message))
    }

    fn parse(text: &str) -> Option<Self> {
        if text.len() > 2 * BYTES {
            return None;
        }
        let bytes = URL_SAFE_NO_PAD.decode(text).ok().filter(|bytes| bytes.len() >= BYTES_OF_VERSION_1)?;
        let mut fields = &bytes[1..];
        let token = Self {
            topic: TopicId(Uuid::from_u128(fields.get_u128())),
            producer: ProducerId(fields.get_i64()),
            sequence: Sequence(fields.get_i32()),
            partitions: fields.get_u32(),
            split_bytes: (bytes.len() == BYTES).then(|| fields.get_u32() as usize),
        };
        let is_possible = token.producer.is_some() && token.sequence.0 >= 0 && token.partitions > 0;
        // This also compares the version and the checksum.
        (is_possible && token.encode() == text).then_some(token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: Token = Token {
        topic: TopicId(Uuid::from_u128(7)),
        producer: ProducerId(3),
        sequence: Sequence(i32::MAX - 1),
        partitions: 12,
        split_bytes: Some(1000),
    };

    #[test]
    fn a_token_that_is_cut_changed_or_impossible_is_refused() {
        let text = TOKEN.encode();
        assert_eq!(Token::parse(&text), Some(TOKEN));
        for at in 0..text.len() {
            assert_eq!(Token::parse(&text[..at]), None);
            for other in ["A", "z", "=", "ä"] {
                let changed = [&text[..at], other, &text[at + 1..]].concat();
                assert_eq!(Token::parse(&changed).is_some(), changed == text);
            }
        }
        assert_eq!(Token::parse(&Token { partitions: 0, ..TOKEN }.encode()), None);
    }

    #[test]
    fn a_token_of_version_1_keeps_its_text() {
        let (text, token) =
            ("AQAAAAAAAAAAAAAAAAAAAAcAAAAAAAAAA3____4AAAAMa6RApQ", Token { split_bytes: None, ..TOKEN });
        assert_eq!(Token::parse(text), Some(token));
    }

    #[test]
    fn a_producer_id_does_not_outlast_the_end_of_the_sequences() {
        assert!(!TOKEN.is_used_up_at(TOKEN.sequence.plus(1)));
        assert!(TOKEN.is_used_up_at(TOKEN.sequence.plus(2)));
    }
}
