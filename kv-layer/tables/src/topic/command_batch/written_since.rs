//! Whether a key was written after a point in the log. The table keeps nothing of a deleted key, so only the log can tell.
//!
//! Invariant: the answer is "no" only if every offset since that point was read.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use model::Result;

use crate::catalog::NeededPartitions;
use crate::store::{for_each_batch, for_each_key, read_log};
use crate::table::Table;
use crate::topic::Topic;

/// The maximum number of bytes that one check reads from a partition's log.
const MAX_SCAN_BYTES: usize = 256 << 20;

impl Topic {
    /// The offset in a key's partition below which no record can still change its row; 0 if the topic does not exist.
    pub async fn visible_end(&self, key: &[u8]) -> Result<i64> {
        let Some((key, table)) = self.locate_key(key).await? else {
            return Ok(0);
        };
        let marks = table.reader.watermarks();
        match marks.stable.offset < marks.committed.offset && table.is_undecided(&key) {
            true => Ok(marks.stable.offset),
            false => Ok(marks.committed.offset),
        }
    }

    /// Whether any key may have been given a value at or after the offset paired with it, even if it was deleted again.
    /// Also returns true if the log has since lost records, or grown by more than 256 MiB. Must run on the leader, and
    /// may block on the disk.
    pub async fn may_be_written_since(&self, keys: &[(Bytes, i64)]) -> Result<bool> {
        let mut partitions = BTreeMap::new();
        for (key, since) in keys {
            let Some((key, table)) = self.locate_key(key).await? else {
                return Ok(keys.iter().any(|(_, since)| *since > 0));
            };
            let partition = partitions.entry(table.partition.id.partition);
            partition.or_insert((table, HashMap::new())).1.insert(key, *since);
        }
        for (table, keys) in partitions.values() {
            // The caller's command batch sees uncommitted records too.
            table.await_leadership().await?;
            table.settle_all().await?;
            if table.may_be_written_since(keys)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// A key as it is stored, and the table of its partition.
    async fn locate_key(&self, key: &[u8]) -> Result<Option<(Vec<u8>, Arc<Table>)>> {
        let Some(tables) = self.local_partitions(NeededPartitions::Key(key)).await? else {
            return Ok(None);
        };
        let key = tables.stored_key(key)?;
        let (_, table) = tables.table_for_key(&key)?;
        Ok(Some((key.into_owned(), table.clone())))
    }
}

impl Table {
    /// Like [`Topic::may_be_written_since`], for stored keys and the committed records of this partition.
    pub(crate) fn may_be_written_since(&self, keys: &HashMap<Vec<u8>, i64>) -> Result<bool> {
        let limit = self.reader.high_watermark();
        let mut next = keys.values().copied().min().unwrap_or(limit.offset);
        if !(self.reader.start_offset()..=self.reader.end_offset()).contains(&next) {
            return Ok(true);
        }
        let (mut is_written, mut read) = (false, 0);
        while next < limit.offset && !is_written {
            let Some(bytes) = read_log(&self.reader, next, limit)?.filter(|_| read < MAX_SCAN_BYTES) else {
                return Ok(true);
            };
            read += bytes.len();
            for_each_batch(&bytes, |_, header, batch| {
                // Compaction leaves gaps between batches and within them.
                let has_gaps = header.record_count <= header.last_offset_delta && !header.is_skipping();
                is_written |= header.base_offset > next || has_gaps;
                next = header.next_offset();
                for_each_key(header, batch, None, self.max_decompressed, |key, location, value| {
                    is_written |= value.is_some() && keys.get(key).is_some_and(|since| location.offset >= *since);
                })
            })?;
        }
        Ok(is_written)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};
    use storage::disk::SimulatedDisk;

    use super::*;
    use crate::tests::fixture::{DELETE_RETENTION_MS, TestClock, TestEnv, compact, wait};
    use crate::{OnlyIf, Write};

    #[test]
    fn detects_all_writes_with_false_positives_only_after_compaction() {
        for seed in 0..20 {
            let (disk, clock) = (SimulatedDisk::new(seed), Arc::<TestClock>::default());
            let (env, mut random) = (TestEnv::start(&disk, &clock), StdRng::seed_from_u64(seed));
            let (mut puts, mut compacted_below) = (Vec::new(), 0);
            for _ in 0..150 {
                let key = vec![random.random_range(0..8)];
                let write = Write {
                    key: key.clone().into(),
                    value: random.random_bool(0.4).then(|| Bytes::from_static(b"{}")),
                    only_if: OnlyIf::Always,
                    ends_ms: None,
                };
                puts.extend(write.value.is_some().then(|| (key, env.table.reader.end_offset())));
                wait(&env.node, env.table.write(write)).unwrap();
                let end = env.table.reader.end_offset();
                if random.random_bool(0.05) {
                    clock.advance(2 * DELETE_RETENTION_MS);
                    compact(&env.node);
                    compacted_below = end;
                }
                let (key, since) = (
                    vec![random.random_range(0..8)],
                    random.random_range((end - 20).max(0)..=end),
                );
                let is_written = puts.iter().any(|(put, offset)| *put == key && *offset >= since);
                let answer = env.table.may_be_written_since(&[(key, since)].into()).unwrap();
                assert!(
                    answer == is_written || answer && since < compacted_below,
                    "seed {seed}, {since}..{end}"
                );
            }
        }
    }
}
