//! Where a watcher has come to in a table.

use std::sync::Arc;

use model::{Error, Result, Revision, WatchPlace};

use crate::Table;

/// The place in these tables, of which each was read up to an offset.
pub(super) fn reached<'t>(read: impl Iterator<Item = (&'t Arc<Table>, i64)>, at_ms: i64) -> WatchPlace {
    let (mut topic, mut offsets) = (0, Vec::new());
    for (table, next) in read {
        topic = topic_of(table);
        offsets.push(next);
    }
    WatchPlace { topic, offsets, at_ms }
}

/// The next offset of each partition, if these are the tables that the place is of.
pub(super) fn offsets(place: &WatchPlace, tables: &[Arc<Table>]) -> Option<Vec<i64>> {
    let is_same = tables.len() == place.offsets.len() && tables.iter().all(|table| topic_of(table) == place.topic);
    is_same.then(|| place.offsets.clone())
}

fn topic_of(table: &Table) -> u16 {
    let [.., a, b] = table.partition().id.topic_id.into_bytes();
    u16::from_be_bytes([a, b])
}

/// The place behind a state of a row, and the time at which that was written, if it is still known.
pub(super) fn behind(revision: Revision, tables: &[Arc<Table>]) -> Result<(Vec<i64>, Option<i64>)> {
    let ([table], 0) = (tables, revision.partition) else {
        return Err(Error::invalid(format!(
            "{revision} is a place in one partition, and the table has {}: go on from a watcher's cursor",
            tables.len()
        )));
    };
    let reader = &table.reader;
    let is_there = (reader.start_offset()..reader.high_watermark().offset).contains(&revision.offset);
    let record = match is_there {
        true => table.record_at(revision.offset)?,
        false => None,
    };
    Ok((vec![revision.offset + 1], record.map(|record| record.timestamp)))
}

/// The place at offsets that come without a time. A deletion behind it stays in the log for its time from its writing on, so the oldest of
/// the next records says how old the place is; one that is gone makes it as old as any.
pub(crate) fn place_at(tables: &[Arc<Table>], offset_of: impl Fn(i32) -> Option<i64>) -> Result<WatchPlace> {
    let (mut read, mut at_ms) = (Vec::new(), super::now_ms(tables));
    for (number, table) in (0..).zip(tables) {
        let start = table.reader.start_offset();
        let offset = offset_of(number).unwrap_or(start);
        if (start..table.stable().offset).contains(&offset) {
            at_ms = at_ms.min(table.record_at(offset)?.map_or(0, |record| record.timestamp.max(0)));
        }
        read.push((table, offset));
    }
    Ok(reached(read.into_iter(), at_ms))
}
