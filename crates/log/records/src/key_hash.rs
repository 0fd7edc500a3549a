//! Hashes keys like Kafka's default partitioner: murmur2 without the sign bit, modulo the number of partitions.

use highwater_types::PartitionIndex;

/// Returns the partition for a key. `partitions` is the topic's partition count, at least 1.
pub fn partition_for_key(key: &[u8], partitions: u32) -> PartitionIndex {
    partition_for_hash(murmur2(key), partitions)
}

/// Like [`partition_for_key`], given the key's [`murmur2`].
pub fn partition_for_hash(hash: u32, partitions: u32) -> PartitionIndex {
    PartitionIndex((hash & 0x7fff_ffff) % partitions.max(1))
}

/// Computes the 32-bit MurmurHash2 with the seed used by Kafka's clients.
pub fn murmur2(data: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const MULTIPLIER: u32 = 0x5bd1_e995;
    const ROTATION: u32 = 24;

    // Like Kafka, hash the length as a 32-bit number. No key is longer than that.
    #[expect(clippy::cast_possible_truncation, reason = "keys are shorter than 4 GiB")]
    let mut hash = SEED ^ data.len() as u32;
    let (words, rest) = data.as_chunks();
    for &word in words {
        let mut k = u32::from_le_bytes(word);
        k = k.wrapping_mul(MULTIPLIER);
        k ^= k >> ROTATION;
        k = k.wrapping_mul(MULTIPLIER);
        hash = hash.wrapping_mul(MULTIPLIER) ^ k;
    }
    for (index, byte) in rest.iter().enumerate() {
        hash ^= u32::from(*byte) << (8 * index);
    }
    if !rest.is_empty() {
        hash = hash.wrapping_mul(MULTIPLIER);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(MULTIPLIER);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Hashes computed by Kafka's Java client.
    const GOLDEN: [(&[u8], i32); 6] = [
        (b"21", -973_932_308),
        (b"foobar", -790_332_482),
        (b"a-little-bit-long-string", -985_981_536),
        (b"a-little-bit-longer-string", -1_486_304_829),
        (b"lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
        (b"abc", 479_470_107),
    ];

    #[test]
    fn hashes_are_those_of_kafkas_java_client() {
        for (key, expected) in GOLDEN {
            assert_eq!(murmur2(key).cast_signed(), expected, "{}", String::from_utf8_lossy(key));
        }
    }

    #[test]
    fn a_key_goes_to_a_partition_that_exists_and_always_the_same() {
        for partitions in 1..20 {
            for number in 0..100_u32 {
                let key = number.to_be_bytes();
                let partition = partition_for_key(&key, partitions);
                assert!(partition.0 < partitions);
                assert_eq!(partition, partition_for_key(&key, partitions));
            }
        }
    }
}
