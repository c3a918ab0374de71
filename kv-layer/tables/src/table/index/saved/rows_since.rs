//! Iterates over the rows written since an offset.

use std::sync::Arc;

use model::Result;

use crate::store::{Row, for_each_batch, read_log, unavailable};
use crate::table::Table;

/// Reads the current rows from the log, up to the moving high watermark. Unapplied records may be omitted.
pub(super) struct RowsSince {
    table: Arc<Table>,
    next: i64,
    rows: std::vec::IntoIter<Row>,
}

impl RowsSince {
    pub(super) fn new(table: &Arc<Table>, from: i64) -> Self {
        RowsSince {
            table: table.clone(),
            next: from,
            rows: Vec::new().into_iter(),
        }
    }

    /// Reads the next chunk, and returns whether there was one.
    fn read_next_chunk(&mut self) -> Result<bool> {
        let table = &self.table;
        let limit = table.reader.high_watermark();
        let from = self.next.max(table.reader.start_offset());
        if from >= limit.offset {
            return Ok(false);
        }
        let Some(bytes) = read_log(&table.reader, from, limit)? else {
            // Either compaction has removed all records up to the limit, or the log is corrupt there.
            table.reader.check_damage(limit.offset - 1).map_err(unavailable)?;
            return Ok(false);
        };
        let (mut next, mut rows) = (from, Vec::new());
        for_each_batch(&bytes, |_, header, batch| {
            next = header.next_offset();
            if header.attributes.is_control() {
                return Ok(());
            }
            for record in table.records(batch)? {
                let record = record?;
                let (Some(key), Some(value)) = (record.key, record.value) else {
                    continue;
                };
                if table.keydir.is_latest(table.keydir.hash(&key), record.offset) {
                    rows.push(Row {
                        key,
                        value,
                        offset: record.offset,
                        // Index entries do not depend on the expiry time.
                        ends_ms: None,
                    });
                }
            }
            Ok(())
        })?;
        self.next = next;
        self.rows = rows.into_iter();
        Ok(true)
    }
}

impl Iterator for RowsSince {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(row) = self.rows.next() {
                return Some(Ok(row));
            }
            match self.read_next_chunk() {
                Ok(true) => {}
                Ok(false) => return None,
                Err(error) => return Some(Err(error)),
            }
        }
    }
}
