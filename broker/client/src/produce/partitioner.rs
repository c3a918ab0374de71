//! Key partitioning that is compatible with Java's default partitioner.

const MURMUR2_SEED: u32 = 0x9747_b28c;
const MURMUR2_MULTIPLIER: u32 = 0x5bd1_e995;
const MURMUR2_SHIFT: u32 = 24;

/// Returns the partition for a key. `partitions` must not be 0.
pub fn partition_of(key: &[u8], partitions: usize) -> usize {
    (murmur2(key) & 0x7fff_ffff) as usize % partitions
}

/// MurmurHash2 with Kafka's seed (`Utils.murmur2`).
pub fn murmur2(bytes: &[u8]) -> u32 {
    // Truncate the length to 32 bits, as in Java.
    let mut hash = MURMUR2_SEED ^ bytes.len() as u32;
    let (words, rest) = bytes.as_chunks::<4>();
    for word in words {
        let mut word = u32::from_le_bytes(*word).wrapping_mul(MURMUR2_MULTIPLIER);
        word ^= word >> MURMUR2_SHIFT;
        hash = hash.wrapping_mul(MURMUR2_MULTIPLIER) ^ word.wrapping_mul(MURMUR2_MULTIPLIER);
    }
    for (index, byte) in rest.iter().enumerate().rev() {
        hash ^= u32::from(*byte) << (8 * index);
    }
    if !rest.is_empty() {
        hash = hash.wrapping_mul(MURMUR2_MULTIPLIER);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(MURMUR2_MULTIPLIER);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From Kafka's own test of its hash (`UtilsTest.testMurmur2`).
    #[test]
    fn murmur2_matches_java() {
        for (key, hash) in [
            ("21", -973932308),
            ("foobar", -790332482),
            ("a-little-bit-long-string", -985981536),
            ("a-little-bit-longer-string", -1486304829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58897971),
            ("abc", 479470107),
        ] {
            assert_eq!(murmur2(key.as_bytes()) as i32, hash, "{key}");
        }
        assert_eq!(partition_of(b"21", 10), ((-973932308i32) & 0x7fff_ffff) as usize % 10);
    }
}
