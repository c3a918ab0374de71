//! Chooses the partition of a record that was copied from another topic.
//!
//! Invariant: a key ends up where the source's producers would put it, so that their later updates and tombstones find it. That is the
//! Java client's choice if it made the source's, and otherwise the same partition.

use std::collections::BTreeMap;

use client::produce::partition_of;

/// The Java client's hashes are below this.
const HASH_RANGE: usize = 1 << 31;

/// Where a JSON record was consumed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) topic: String,
    pub(crate) partition: Option<u32>,
    /// The number of partitions of its topic. `weir consume` gives it if the Java client would have chosen another partition.
    pub(crate) partition_count: Option<u32>,
}

/// How records are assigned to partitions.
#[derive(Debug)]
pub(super) enum Placement {
    /// By key, with the topic's partitioner.
    ByKey,
    /// All in this partition.
    Fixed(i32),
    /// As in each source topic, in a topic with this many partitions.
    Copied(u32, BTreeMap<String, Source>),
}

/// What the keys without a partition count reveal about their topic. Input that was written by hand has only such keys.
#[derive(Debug, Default)]
pub(super) struct Source {
    /// If the Java client has placed them, the partition count divides this number, and exceeds `last_partition`.
    divisor: usize,
    last_partition: usize,
    has_moved_keys: bool,
}

impl Placement {
    /// Takes note of a record, which may be placed later.
    pub(super) fn observe(&mut self, key: Option<&[u8]>, origin: &Origin) {
        if let (Placement::Copied(_, sources), Some(key), Some(partition), None) =
            (self, key, origin.partition, origin.partition_count)
        {
            let source = sources.entry(origin.topic.clone()).or_default();
            source.divisor = gcd(
                source.divisor,
                partition_of(key, HASH_RANGE).abs_diff(partition as usize),
            );
            source.last_partition = source.last_partition.max(partition as usize);
        }
    }

    /// Returns `None` to leave the choice to the producer.
    pub(super) fn partition(&mut self, key: Option<&[u8]>, origin: &Origin) -> Result<Option<i32>, String> {
        self.observe(key, origin);
        let (count, sources, partition) = match (self, origin.partition) {
            (Placement::Fixed(partition), _) => return Ok(Some(*partition)),
            (Placement::Copied(count, sources), Some(partition)) if *count > 1 => (*count, sources, partition),
            _ => return Ok(None),
        };
        // Keeps the order of each source partition.
        let Some(key) = key else {
            return Ok(Some((partition % count) as i32));
        };
        let fits = match (origin.partition_count, sources.get_mut(&origin.topic)) {
            (None, Some(source)) if source.divisor == 0 || source.divisor > source.last_partition => {
                source.has_moved_keys |= partition_of(key, count as usize) != partition as usize;
                return Ok(None);
            }
            (None, source) => source.is_none_or(|it| !it.has_moved_keys),
            (Some(source_count), _) => source_count == count,
        };
        if fits && partition < count {
            return Ok(Some(partition as i32));
        }
        let wanted = origin
            .partition_count
            .map_or("as many as the source".to_owned(), |it| it.to_string());
        Err(format!(
            "the Java client's partitioner did not choose its partition {partition}, so its place among {count} partitions is unknown: \
             copy into an empty topic with {wanted}, or add --repartition to place keys as the Java client does"
        ))
    }
}

fn gcd(one: usize, other: usize) -> usize {
    if other == 0 { one } else { gcd(other, one % other) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Copies 50 keys from a topic in which `place` has chosen their partitions.
    fn copy(count: u32, partition_count: Option<u32>, place: impl Fn(&[u8]) -> usize) -> Result<Vec<usize>, String> {
        let origin = |key: &[u8]| Origin {
            topic: String::new(),
            partition: Some(place(key) as u32),
            partition_count,
        };
        let mut placement = Placement::Copied(count, BTreeMap::new());
        (0..50).for_each(|key| placement.observe(Some(&[key]), &origin(&[key])));
        let placed = (0..50).map(|key| {
            let partition = placement.partition(Some(&[key]), &origin(&[key]))?;
            Ok(partition.map_or(partition_of(&[key], count as usize), |it| it as usize))
        });
        placed.collect()
    }

    #[test]
    fn copied_key_keeps_its_partition_or_its_partitioner() {
        let java = |count| Ok((0..50).map(|key| partition_of(&[key], count)).collect());
        for (from, to) in [(3, 3), (3, 6), (6, 4), (1, 5), (5, 1)] {
            assert_eq!(copy(to as u32, None, |key| partition_of(key, from)), java(to));
        }
        let custom = |key: &[u8]| key[0] as usize % 3;
        for count in [Some(3), None] {
            assert_eq!(copy(3, count, custom), Ok((0..50).map(|key| key % 3).collect()));
            assert!(copy(2, count, custom).is_err());
        }
        assert!(copy(6, Some(3), custom).is_err());
    }
}
