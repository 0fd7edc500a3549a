//! Identity of a test record: the producer's number and the record's sequence number.

use std::fmt;

/// Identifies a record. Unique within a test run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordId {
    /// Identifies the producer.
    pub producer: u32,
    /// Sequence number of the record, counted separately for each producer.
    pub number: u64,
}

impl RecordId {
    /// Returns the prefix of the record's value, `PRODUCER:NUMBER:` in decimal. Any bytes may follow it.
    pub fn to_prefix(self) -> Vec<u8> {
        format!("{}:{}:", self.producer, self.number).into_bytes()
    }

    /// Parses the prefix of a record's value. Returns `None` if there is no valid prefix.
    pub fn parse(value: &[u8]) -> Option<Self> {
        let mut parts = value.splitn(3, |byte| *byte == b':');
        let producer = std::str::from_utf8(parts.next()?).ok()?.parse().ok()?;
        let number = std::str::from_utf8(parts.next()?).ok()?.parse().ok()?;
        parts.next()?;
        Some(Self { producer, number })
    }
}

impl fmt::Display for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "record {} of producer {}", self.number, self.producer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_is_read_back_from_a_value_with_any_tail() {
        let record = RecordId { producer: 3, number: 17 };
        for tail in [&b""[..], b"a:b", &[0xff, 0]] {
            assert_eq!(RecordId::parse(&[&record.to_prefix(), tail].concat()), Some(record));
        }
        for value in [&b""[..], b"3:17", b"x:17:", b"3:-1:", &[0xff, b':', b'1', b':']] {
            assert_eq!(RecordId::parse(value), None, "{value:?}");
        }
    }
}
