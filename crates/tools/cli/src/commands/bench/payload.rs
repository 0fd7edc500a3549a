//! Generates values of a fixed size. Like much real data, they differ from each other and compress to about
//! half their size.

use bytes::Bytes;
use highwater_types::Random;

/// Minimum size of the pool that values are taken from. Once the pool is used up, the values repeat. This does
/// not improve compression, because the pool is larger than the window of every compressor.
const POOL_BYTES_MIN: usize = 4 << 20;
/// The pool alternates between random bytes and this text.
const FILLER: &[u8; 32] = b"what every record has in common ";

#[derive(Debug, Clone)]
pub(super) struct PayloadGenerator {
    pool: Bytes,
    value_bytes: usize,
    at: usize,
}

impl PayloadGenerator {
    pub(super) fn new(value_bytes: usize, random: &dyn Random) -> Self {
        let mut pool = vec![0; POOL_BYTES_MIN.max(value_bytes).next_multiple_of(2 * FILLER.len())];
        random.fill(&mut pool);
        for piece in pool.as_chunks_mut::<{ 2 * FILLER.len() }>().0 {
            piece[FILLER.len()..].copy_from_slice(FILLER);
        }
        Self { pool: Bytes::from(pool), value_bytes, at: 0 }
    }

    /// Returns the generator for one of `parts` producers. Each producer starts at a different position in the
    /// pool.
    pub(super) fn part(&self, part: usize, parts: usize) -> Self {
        Self { at: (self.pool.len() - self.value_bytes) / parts * part, ..self.clone() }
    }

    pub(super) fn value_bytes(&self) -> usize {
        self.value_bytes
    }

    /// Returns the next value without copying it.
    pub(super) fn next(&mut self) -> Bytes {
        if self.at + self.value_bytes > self.pool.len() {
            self.at = 0;
        }
        let value = self.pool.slice(self.at..self.at + self.value_bytes);
        self.at += self.value_bytes;
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_client::Compression;
    use highwater_records::BatchBuilder;
    use highwater_types::{SystemRandom, TimestampMs};

    #[test]
    fn values_have_the_requested_size_and_compress_to_about_half() {
        for value_bytes in [0, 1, 100, 5000] {
            let mut values = PayloadGenerator::new(value_bytes, &SystemRandom).part(2, 3);
            let mut batch = BatchBuilder::new().compression(Compression::Lz4);
            let mut bytes = 0;
            while value_bytes > 0 && bytes < 64_000 {
                let value = values.next();
                assert_eq!(value.len(), value_bytes);
                bytes += value_bytes;
                batch.append(None, Some(&value), &[], TimestampMs(0)).expect("it fits");
            }
            if value_bytes >= 100 {
                let compressed = batch.build().expect("a batch").size_in_bytes();
                assert!((bytes / 3..bytes * 3 / 4).contains(&compressed), "{bytes} became {compressed}");
            }
        }
    }

    #[test]
    fn the_pool_grows_with_the_size_of_values() {
        let length = POOL_BYTES_MIN + 1;
        let mut values = PayloadGenerator::new(length, &SystemRandom);
        assert_eq!((values.next().len(), values.next().len()), (length, length));
    }
}
