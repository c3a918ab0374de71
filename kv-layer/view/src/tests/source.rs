//! A simulated source partition, with transactions, leader changes, retention and compaction.

use serde_json::{Value, json};

use crate::{DecodeError, MappedBatch, Mapper, Position, Share, ShareBuilder, SourceBounds, SourceRecord};

pub(super) const PLACEHOLDER: &str = "__debezium_unavailable_value";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    Number(i64),
    /// An update that leaves the tag unchanged, and does not repeat it.
    Partial(i64),
    Truncate,
    Tombstone,
    Invalid,
    Commit,
    Abort,
}

#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) key: u8,
    pub(super) content: Content,
    /// The order in which entries were produced, across partitions.
    pub(super) lsn: u64,
    /// Set if the entry is from one of two MySQL tables. It starts again after a failover.
    pub(super) binlog_position: Option<u64>,
    /// When its schema is registered.
    pub(super) registered_ms: i64,
    pub(super) timestamp: i64,
    pub(super) is_transactional: bool,
    pub(super) produced_ms: i64,
    pub(super) epoch: i32,
    pub(super) is_compacted_away: bool,
}

/// Keeps the entries that retention and compaction remove, because the oracle needs them. At most one transaction is
/// open.
#[derive(Debug, Default)]
pub(super) struct SourceLog {
    pub(super) entries: Vec<Entry>,
    pub(super) start: usize,
    pub(super) high_watermark: usize,
    pub(super) epoch: i32,
}

/// A row of a source whose rows change.
pub(super) fn row(key: u8, n: i64, tag: &str) -> Value {
    json!({"k": format!("k{key}"), "n": n, "tag": tag, "price": (n - 50) as f64 / 10.0})
}

pub(super) fn tag(n: i64) -> String {
    format!("t{}", n % 3)
}

impl Entry {
    fn is_marker(&self) -> bool {
        matches!(self.content, Content::Commit | Content::Abort)
    }

    /// The table that has the entry's key, or that it truncates.
    pub(super) fn table(&self) -> u8 {
        self.binlog_position.map_or(0, |_| self.key % 2)
    }

    fn map(&self, offset: usize, Pull { mapper, now_ms, .. }: &Pull<'_>, batch: &mut MappedBatch) {
        let key = format!("k{}", self.key);
        let source = match self.binlog_position {
            Some(pos) => json!({"file": "bin.000001", "pos": pos, "ts_ms": self.produced_ms, "table": self.table()}),
            None => json!({"lsn": self.lsn}),
        };
        let event = |op: &str, row: Value| match mapper.definition().unwrap {
            Some(_) => {
                Some(json!({"op": op, "after": row, "source": source, "ts_ms": self.produced_ms + 5}).to_string())
            }
            None => (!row.is_null()).then(|| row.to_string()),
        };
        let value = match self.content {
            Content::Number(n) if mapper.definition().is_upsert => event("u", row(self.key, n, &tag(n))),
            Content::Partial(n) => event("u", row(self.key, n, PLACEHOLDER)),
            Content::Truncate => event("t", Value::Null),
            Content::Tombstone if offset.is_multiple_of(2) => event("d", Value::Null),
            Content::Number(n) => Some(format!(r#"{{"k":"{key}","n":{n}}}"#)),
            Content::Tombstone => None,
            _ => Some("oops".to_owned()),
        };
        let record = SourceRecord {
            offset: offset as i64,
            timestamp: self.timestamp,
            key: (self.content != Content::Truncate).then_some(key.as_bytes()),
            value: value.as_deref().map(str::as_bytes),
        };
        let registry = |value: &[u8]| match *now_ms < self.registered_ms {
            true => Err(DecodeError::UnknownSchema(1)),
            false => Ok(bytes::Bytes::copy_from_slice(value)),
        };
        mapper.map(&record, &registry, batch).unwrap();
    }
}

impl SourceLog {
    pub(super) fn last_stable(&self) -> usize {
        let committed = &self.entries[..self.high_watermark];
        let after_markers = committed.iter().rposition(Entry::is_marker).map_or(0, |it| it + 1);
        let first_open = (after_markers..committed.len()).find(|it| committed[*it].is_transactional);
        first_open.unwrap_or(self.high_watermark)
    }

    fn is_aborted(&self, offset: usize) -> bool {
        let marker = self.entries[offset..].iter().find(|it| it.is_marker());
        self.entries[offset].is_transactional && marker.is_some_and(|it| it.content == Content::Abort)
    }

    /// The records that a `read_committed` consumer would have got below `end`, had nothing been deleted.
    pub(super) fn visible(&self, end: usize) -> impl Iterator<Item = (usize, &Entry)> {
        let entries = self.entries[..end.min(self.last_stable())].iter().enumerate();
        entries.filter(|(offset, entry)| !entry.is_marker() && !self.is_aborted(*offset))
    }

    /// Commits everything that was produced before this time.
    pub(super) fn commit_before(&mut self, ms: i64) {
        let old = self.entries.iter().take_while(|it| it.produced_ms < ms).count();
        self.high_watermark = self.high_watermark.max(old);
    }

    pub(super) fn change_leader(&mut self) {
        self.entries.truncate(self.high_watermark);
        self.epoch += 1;
    }

    /// Removes overwritten records, and tombstones that were produced before this time.
    pub(super) fn compact(&mut self, tombstones_before_ms: i64) {
        // An invalid record that overwrote a row would make the result of skipping it depend on the cleaner's timing.
        let valid = self.visible(usize::MAX).filter(|it| it.1.content != Content::Invalid);
        let visible: Vec<_> = valid.map(|(offset, it)| (offset, it.key)).collect();
        for (place, (offset, key)) in visible.iter().enumerate() {
            let entry = &mut self.entries[*offset];
            entry.is_compacted_away |= visible[place + 1..].iter().any(|(_, later)| later == key)
                || (entry.content == Content::Tombstone && entry.produced_ms < tombstones_before_ms);
        }
    }

    /// Serves a pull as the broker does. It reads at most `max_batches`, of up to three records each.
    pub(super) fn pull(&self, pull: Pull<'_>) -> Share {
        let later = self.entries.iter().position(|it| it.epoch > pull.from.epoch);
        let bounds = SourceBounds {
            start: self.start as i64,
            last_stable: self.last_stable() as i64,
            high_watermark: self.high_watermark as i64,
            end: self.entries.len() as i64,
            epoch_end: Some(later.unwrap_or(self.entries.len()) as i64),
        };
        let mut share = ShareBuilder::new(pull.partition, pull.from, bounds, pull.view_partition, pull.max_bytes);
        for _ in 0..pull.max_batches {
            let Some(from) = share.wanted().map(|it| it as usize) else {
                break;
            };
            let end = self.last_stable().max(from + 1);
            match (from..end).find(|it| !self.entries[*it].is_compacted_away) {
                Some(first) => share.push(&self.batch(first, end, &pull)),
                None => share.skip_to_end(),
            }
        }
        share.finish()
    }

    fn batch(&self, first: usize, end: usize, pull: &Pull<'_>) -> MappedBatch {
        let epoch = self.entries[first].epoch;
        let same_epoch = (first..end).take(3).take_while(|it| self.entries[*it].epoch == epoch);
        let offsets = first..first + same_epoch.count();
        let is_read = |offset: &usize| {
            let entry = &self.entries[*offset];
            !entry.is_compacted_away && !entry.is_marker() && (pull.reads_aborted || !self.is_aborted(*offset))
        };
        let has_gaps = self.entries[offsets.clone()].iter().any(|it| it.is_compacted_away);
        let mut batch = MappedBatch::new(first as i64..offsets.end as i64, epoch, has_gaps);
        for offset in offsets.filter(is_read) {
            self.entries[offset].map(offset, pull, &mut batch);
        }
        batch
    }
}

pub(super) struct Pull<'a> {
    pub(super) mapper: &'a Mapper,
    pub(super) partition: i32,
    pub(super) from: Position,
    pub(super) view_partition: i32,
    pub(super) max_batches: usize,
    pub(super) max_bytes: usize,
    pub(super) reads_aborted: bool,
    pub(super) now_ms: i64,
}
