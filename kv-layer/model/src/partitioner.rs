//! Assigns keys to partitions as Kafka's clients do, so that all writers agree.

use std::fmt;
use std::str::FromStr;

use crate::{Error, Result};

/// The hash that maps keys to partitions, set by `kv.partitioner`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[non_exhaustive]
pub enum KeyPartitioner {
    /// `murmur2`: the default of the Java client, franz-go and kafka-python.
    #[default]
    Murmur2,
    /// `crc32`: the default of librdkafka and the clients built on it.
    Crc32,
    /// `fnv1a`: the default of sarama (`NewHashPartitioner`).
    Fnv1a,
}

impl KeyPartitioner {
    /// All partitioners, the default first.
    pub const ALL: &[Self] = &[Self::Murmur2, Self::Crc32, Self::Fnv1a];

    /// Returns the key's partition. A partition count below 1 is treated as 1.
    pub fn partition(self, key: &[u8], partitions: i32) -> i32 {
        let partitions = partitions.max(1);
        match self {
            // Kafka drops the sign bit; it does not take the absolute value.
            Self::Murmur2 => (murmur2(key) & i32::MAX) % partitions,
            // Less than `partitions`, so it fits.
            Self::Crc32 => (i64::from(crc32fast::hash(key)) % i64::from(partitions)) as i32,
            // sarama takes the absolute value of the signed remainder; it does not drop the sign bit.
            Self::Fnv1a => (fnv1a(key) % partitions).abs(),
        }
    }

    /// Names the clients that use this partitioner by default.
    pub fn clients(self) -> &'static str {
        match self {
            Self::Murmur2 => "Java clients",
            Self::Crc32 => "librdkafka clients",
            Self::Fnv1a => "sarama clients",
        }
    }

    /// Explains how to configure a producer for this partitioner.
    pub fn producer_advice(self) -> &'static str {
        match self {
            Self::Murmur2 => "partition as Java clients do (librdkafka: partitioner=murmur2_random)",
            Self::Crc32 => "partition by the key's CRC-32 (librdkafka: partitioner=consistent_random, its default)",
            Self::Fnv1a => "partition as sarama does (librdkafka: partitioner=fnv1a_random)",
        }
    }
}

impl fmt::Display for KeyPartitioner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Murmur2 => "murmur2",
            Self::Crc32 => "crc32",
            Self::Fnv1a => "fnv1a",
        })
    }
}

impl FromStr for KeyPartitioner {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        match text {
            "murmur2" => Ok(Self::Murmur2),
            "crc32" => Ok(Self::Crc32),
            "fnv1a" => Ok(Self::Fnv1a),
            _ => bail!("kv.partitioner must be murmur2, crc32 or fnv1a, not '{text}'"),
        }
    }
}

/// FNV-1a with 32 bits.
fn fnv1a(key: &[u8]) -> i32 {
    const OFFSET_BASIS: u32 = 0x811C_9DC5;
    const PRIME: u32 = 0x0100_0193;
    let step = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(PRIME);
    key.iter().fold(OFFSET_BASIS, step) as i32
}

/// MurmurHash2 with 32 bits and Kafka's seed.
fn murmur2(key: &[u8]) -> i32 {
    const SEED: u32 = 0x9747_B28C;
    const FACTOR: u32 = 0x5BD1_E995;
    // Kafka hashes the low 32 bits of the length; a key is far shorter.
    let mut hash = SEED ^ key.len() as u32;
    let (words, rest) = key.as_chunks::<4>();
    for word in words {
        let mixed = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash = hash.wrapping_mul(FACTOR) ^ (mixed ^ mixed >> 24).wrapping_mul(FACTOR);
    }
    if !rest.is_empty() {
        let last = rest.iter().rev().fold(0, |last, byte| last << 8 | u32::from(*byte));
        hash = (hash ^ last).wrapping_mul(FACTOR);
    }
    hash = (hash ^ hash >> 13).wrapping_mul(FACTOR);
    (hash ^ hash >> 15) as i32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn murmur2_matches_kafka() {
        for (key, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ] {
            assert_eq!(murmur2(key.as_bytes()), hash, "{key}");
        }
    }

    #[test]
    fn fnv1a_handles_the_sign_as_sarama_does() {
        // FNV's test vectors 0xE40C292C and 0xBF9CF968, signed. Dropping the sign bit would give 572 and 72.
        assert_eq!((fnv1a(b"a"), fnv1a(b"foobar")), (-468_965_076, -1_080_231_576));
        assert_eq!(KeyPartitioner::Fnv1a.partition(b"a", 1000), 76);
        assert_eq!(KeyPartitioner::Fnv1a.partition(b"foobar", 1000), 576);
        for partitioner in KeyPartitioner::ALL {
            assert_eq!(partitioner.partition(b"a", 0), 0);
            assert_eq!(partitioner.to_string().parse(), Ok(*partitioner));
        }
    }

    #[test]
    fn maps_keys_to_expected_partitions() {
        // The hashes are 479470107 and -973932308, whose sign bit is dropped.
        assert_eq!(KeyPartitioner::Murmur2.partition(b"abc", 100), 7);
        assert_eq!(KeyPartitioner::Murmur2.partition(b"21", 1000), 340);
        // The check value of CRC-32 is 0xCBF43926, 3421780262.
        assert_eq!(KeyPartitioner::Crc32.partition(b"123456789", 1000), 262);
        for partitioner in [KeyPartitioner::Murmur2, KeyPartitioner::Crc32] {
            assert_eq!(
                (partitioner.partition(b"abc", 1), partitioner.partition(b"abc", 0)),
                (0, 0)
            );
            assert_eq!(partitioner.to_string().parse(), Ok(partitioner));
        }
        assert!("Murmur2".parse::<KeyPartitioner>().is_err());
    }
}
