//! Chooses the partition of a record that was copied from another topic.
//!
//! Invariant: a key ends up where the source's producers would put it, so that their later updates and tombstones find it.

use client::produce::partition_of;

/// Where a JSON record was consumed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) partition: Option<u32>,
    /// The number of partitions of its topic.
    pub(crate) partition_count: Option<u32>,
}

/// How records are assigned to partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Placement {
    /// By key, with the topic's partitioner.
    ByKey,
    /// All in this partition.
    Fixed(i32),
    /// As in the source, in a topic with this many partitions.
    Copied(u32),
}

impl Placement {
    /// Returns `None` to leave the choice to the producer.
    pub(super) fn partition(self, key: Option<&[u8]>, origin: Origin) -> Result<Option<i32>, String> {
        let (count, partition) = match (self, origin.partition) {
            (Placement::Fixed(partition), _) => return Ok(Some(partition)),
            (Placement::Copied(count @ 2..), Some(partition)) => (count, partition),
            _ => return Ok(None),
        };
        let source_count = origin.partition_count.unwrap_or(count);
        match key {
            _ if source_count == count && partition < count => Ok(Some(partition as i32)),
            // Keeps the order of each source partition.
            None => Ok(Some((partition % count) as i32)),
            Some(key) if partition < source_count && partition_of(key, source_count as usize) == partition as usize => {
                Ok(None)
            }
            Some(_) => {
                let wanted = origin
                    .partition_count
                    .map_or("as many as the source".to_owned(), |it| it.to_string());
                Err(format!(
                    "it comes from partition {partition}, which the Java client's partitioner did not choose, so its place among {count} \
                     partitions is unknown: copy into a topic with {wanted}, or add --repartition to place keys as the Java client does"
                ))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(partition: usize, partition_count: Option<u32>) -> Origin {
        Origin {
            partition: Some(partition as u32),
            partition_count,
        }
    }

    #[test]
    fn copied_key_keeps_its_partition_or_its_partitioner() {
        let (key, java) = (Some(&b"k"[..]), partition_of(b"k", 3));
        let other = (java + 1) % 3;
        for count in [Some(3), None] {
            assert_eq!(
                Placement::Copied(3).partition(key, from(other, count)),
                Ok(Some(other as i32))
            );
        }
        assert_eq!(Placement::Copied(6).partition(key, from(java, Some(3))), Ok(None));
        assert!(Placement::Copied(6).partition(key, from(other, Some(3))).is_err());
        assert!(Placement::Copied(2).partition(key, from(2, None)).is_err());
        assert_eq!(Placement::Copied(2).partition(None, from(5, Some(6))), Ok(Some(1)));
        assert_eq!(Placement::Copied(1).partition(key, from(other, Some(3))), Ok(None));
        assert_eq!(Placement::Copied(3).partition(key, Origin::default()), Ok(None));
        assert_eq!(Placement::ByKey.partition(key, from(other, Some(3))), Ok(None));
        assert_eq!(Placement::Fixed(2).partition(key, from(0, Some(3))), Ok(Some(2)));
    }
}
