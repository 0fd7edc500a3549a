//! The tour's records. Every byte is determined by the record's partition and number, so the tour can verify
//! records without storing them.
//!
//! ```text
//!  0         4                  12                                             256
//!  ├─────────┼──────────────────┼───────────────────────────────────────────────┤
//!  │partition│ number           │ pseudorandom bytes, seeded by both            │
//!  └─────────┴──────────────────┴───────────────────────────────────────────────┘
//!  big-endian; the key is the number in decimal digits
//! ```

use bytes::Bytes;
use highwater_types::random::split_mix;

const VALUE_BYTES: usize = 256;
/// Size in bytes of the value's header, which contains the partition and the record's number.
const HEAD_BYTES: usize = 12;

pub(super) fn key(number: u64) -> Bytes {
    number.to_string().into()
}

pub(super) fn value(partition: u32, number: u64) -> Bytes {
    let mut value = Vec::with_capacity(VALUE_BYTES);
    value.extend(partition.to_be_bytes());
    value.extend(number.to_be_bytes());
    let mut state = number ^ (u64::from(partition) << 48);
    while value.len() < VALUE_BYTES {
        value.extend(split_mix(&mut state).to_le_bytes());
    }
    value.truncate(VALUE_BYTES);
    value.into()
}

/// Checks a record that was read, and returns its number. Returns `None` if any byte differs from the record
/// sent with that number.
pub(super) fn number_of(partition: u32, key_read: Option<&[u8]>, value_read: Option<&[u8]>) -> Option<u64> {
    let head = value_read?.get(HEAD_BYTES - 8..HEAD_BYTES)?;
    let number = u64::from_be_bytes(head.try_into().ok()?);
    let is_whole = key_read? == key(number) && value_read? == value(partition, number);
    is_whole.then_some(number)
}

/// Returns the total size of a record's key and value.
pub(super) fn bytes_of(number: u64) -> u64 {
    u64::try_from(key(number).len() + VALUE_BYTES).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_recognized_and_one_changed_byte_is_noticed() {
        let (key, value) = (key(7), value(2, 7));
        assert_eq!(number_of(2, Some(&key), Some(&value)), Some(7));
        assert_eq!(number_of(1, Some(&key), Some(&value)), None);
        assert_eq!(number_of(2, Some(b"8"), Some(&value)), None);
        assert_eq!(number_of(2, Some(&key), None), None);
        for byte in 0..value.len() {
            let mut changed = value.to_vec();
            changed[byte] ^= 1;
            assert_eq!(number_of(2, Some(&key), Some(&changed)), None, "byte {byte}");
        }
        assert_eq!(number_of(2, Some(&key), Some(&value[..100])), None);
    }
}
