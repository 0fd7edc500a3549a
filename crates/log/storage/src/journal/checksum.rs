//! Derives the CRC32C over a whole record batch from the batch's own, instead of reading the records once more.
//!
//! A CRC is the remainder of a polynomial division, so `crc(a ‖ b) = crc(a) · x^(8 · len(b)) + crc(b)`. The crate's
//! `crc32c_combine` computes these powers anew in each call, which takes as long as reading 300 kB.

use highwater_records::{StampedBatch, field};

/// The polynomial of CRC32C, with its lowest bit first.
pub(super) const POLYNOMIAL: u32 = 0x82F6_3B78;
/// A smaller batch is read faster.
pub(super) const DERIVED_BYTES_MIN: usize = 16 << 10;

/// Element `n` is `x^(8 · 2^n)`.
const POWERS: [u32; u32::BITS as usize] = {
    let (mut powers, mut n) = ([1 << (31 - 8); _], 1);
    while n < powers.len() {
        powers[n] = multiply(powers[n - 1], powers[n - 1]);
        n += 1;
    }
    powers
};

/// Continues `crc` with a batch of a log. Its own checksum was verified when it arrived.
pub(super) fn append_batch(crc: u32, batch: &StampedBatch) -> u32 {
    let (head, body) = batch.parts();
    let (uncovered, covered) = body.split_at(field::ATTRIBUTES - head.len());
    let crc = crc32c::crc32c_append(crc32c::crc32c_append(crc, head), uncovered);
    if covered.len() < DERIVED_BYTES_MIN || batch.is_stand_in() {
        return crc32c::crc32c_append(crc, covered);
    }
    let powers = POWERS.into_iter().enumerate().filter(|(n, _)| covered.len() >> n & 1 == 1);
    powers.fold(crc, |crc, (_, power)| multiply(crc, power)) ^ batch.header().crc
}

const fn multiply(left: u32, mut right: u32) -> u32 {
    let (mut product, mut bit) = (0, u32::BITS);
    while bit > 0 {
        bit -= 1;
        product ^= (left >> bit & 1) * right;
        right = (right >> 1) ^ ((right & 1) * POLYNOMIAL);
    }
    product
}

#[cfg(test)]
mod tests {
    use highwater_records::{Batch, BatchBuilder};
    use highwater_types::{LeaderEpoch, Offset, TimestampMs};

    use super::*;

    #[test]
    fn the_derived_checksum_is_that_of_the_bytes_also_for_a_stand_in() {
        for bytes in [0, DERIVED_BYTES_MIN - 60, DERIVED_BYTES_MIN, 100_001, (1 << 20) - 1, 3 << 20] {
            let (mut builder, value) =
                (BatchBuilder::new(), Vec::from_iter((0..bytes).map(|at| (at % 251) as u8)));
            builder.append(None, Some(&value), &[], TimestampMs(1)).unwrap();
            for batch in [builder.build().unwrap(), Batch::stand_in(value, 1).unwrap()] {
                let batch = batch.stamp(Offset(7), LeaderEpoch(3));
                assert_eq!(append_batch(99, &batch), crc32c::crc32c_append(99, &batch.to_bytes()), "{bytes}");
            }
        }
    }
}
