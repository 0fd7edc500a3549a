//! Protobuf-style variable-length integers: zigzag-encoded, seven bits per byte, least significant bits first.
//!
//! This module encodes integers and reverses the zigzag encoding. [`decode_record`](crate::decode_record) does
//! the rest of the decoding: it reads the bytes from a buffer or a stream.

/// Maximum encoded size of a 32-bit integer, in bytes.
pub(crate) const BYTES_MAX_32: usize = 5;
/// Maximum encoded size of a 64-bit integer, in bytes.
pub(crate) const BYTES_MAX_64: usize = 10;

/// Appends the encoded `value`.
pub(crate) fn put(out: &mut Vec<u8>, value: i64) {
    let mut rest = zigzag(value);
    while rest >= 0x80 {
        out.push((rest & 0x7f) as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

/// Returns the encoded size of `value` in bytes. The size is the same for a 32-bit and a 64-bit integer.
pub(crate) fn size(value: i64) -> usize {
    let bits = 64 - (zigzag(value) | 1).leading_zeros() as usize;
    bits.div_ceil(7)
}

fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

/// Reverses the zigzag encoding.
pub(crate) fn unzigzag(value: u64) -> i64 {
    (value >> 1) as i64 ^ -((value & 1) as i64)
}

/// Like [`unzigzag`], but for 32-bit integers.
pub(crate) fn unzigzag_32(value: u32) -> i32 {
    (value >> 1) as i32 ^ -((value & 1) as i32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_predicted_size_is_the_written_size() {
        for shift in 0..64 {
            for value in [1_i64 << shift, (1_i64 << shift).wrapping_sub(1), (1_i64 << shift).wrapping_neg()] {
                let mut out = Vec::new();
                put(&mut out, value);
                assert_eq!(out.len(), size(value), "value {value}");
                assert!(out.len() <= BYTES_MAX_64);
                assert_eq!(unzigzag(zigzag(value)), value);
            }
        }
    }
}
