//! Watch cursors: the position of a watcher in a table.
//!
//! Offsets alone do not identify a position: a log that lost its end assigns them again. So the 16 bits that name the table
//! ([`WatchPlace::topic`]) also depend on the leader epoch of the last record that was read in each partition, and a position in lost
//! records no longer matches.
//!
//! A stored cursor may cover only the epochs of restored and recovered logs. It is accepted too.

use std::sync::Arc;

use model::{Error, Result, Revision, WatchPlace};
use node::Partition;
use storage::journal::GroupId;
use storage::leader_epochs::FIRST_RECOVERY_EPOCH;
use twox_hash::XxHash3_128;

use super::{gathered, now_ms};
use crate::table::Table;

/// Builds a cursor from the next offset of each table.
pub(super) fn from_offsets<'t>(
    read: impl Iterator<Item = (&'t Arc<Table>, i64)> + Clone,
    at_ms: i64,
    is_part: bool,
) -> WatchPlace {
    if is_part {
        return gathered::subset_cursor(read, at_ms);
    }
    WatchPlace {
        topic: log_fingerprint(read.clone().map(|(table, next)| (&*table.partition, next)), 0),
        offsets: read.map(|(_, next)| next).collect(),
        at_ms,
    }
}

/// The next offset of each partition, if the watcher can resume there.
pub(super) fn resume_offsets(cursor: &WatchPlace, tables: &[Arc<Table>]) -> Option<Vec<i64>> {
    // The time 0 stands for a restart that was not delivered yet.
    let resumes = cursor.at_ms > 0 && matches_logs(cursor, tables.iter().map(|table| &*table.partition));
    resumes.then(|| cursor.offsets.clone())
}

/// Whether the cursor was produced from the same records that these partitions have.
pub(crate) fn matches_logs<'p>(
    cursor: &WatchPlace,
    partitions: impl ExactSizeIterator<Item = &'p Partition> + Clone,
) -> bool {
    let matches =
        |min_epoch| log_fingerprint(partitions.clone().zip(cursor.offsets.iter().copied()), min_epoch) == cursor.topic;
    partitions.len() == cursor.offsets.len() && (matches(0) || matches(FIRST_RECOVERY_EPOCH))
}

fn log_fingerprint<'p>(read: impl Iterator<Item = (&'p Partition, i64)>, min_epoch: i32) -> u16 {
    fingerprint_epochs(
        read.map(|(partition, next)| (partition.id, partition.reader().epoch_of(next - 1))),
        min_epoch,
    )
}

/// The low 16 bits of the topic id, XORed with a hash of the partitions' leader epochs. Epochs below `min_epoch` are
/// ignored.
pub(super) fn fingerprint_epochs(epochs: impl Iterator<Item = (GroupId, Option<i32>)>, min_epoch: i32) -> u16 {
    let (mut topic, mut digest) = (0, None);
    for (id, epoch) in epochs {
        topic = id.topic_id.as_u128() as u16;
        if let Some(epoch) = epoch.filter(|epoch| *epoch >= min_epoch) {
            let bytes = (i64::from(id.partition) << 32 | i64::from(epoch)).to_be_bytes();
            digest = Some(XxHash3_128::oneshot_with_seed(digest.unwrap_or(0), &bytes) as u64);
        }
    }
    // Never XOR a digest as 0, which would give the fingerprint of a cursor without such epochs.
    topic ^ digest.map_or(0, |digest| (digest % u64::from(u16::MAX)) as u16 + 1)
}

/// The offset after a revision, and the revision's timestamp if its record still exists.
pub(super) fn after_revision(revision: Revision, tables: &[Arc<Table>]) -> Result<(Vec<i64>, Option<i64>)> {
    let partitions = tables.first().map_or(0, |table| table.layout.partitions);
    let ([table], 1, 0) = (tables, partitions, revision.partition) else {
        return Err(Error::invalid(format!(
            "revision {revision} covers one partition, but the table has {partitions}: resume from a watch cursor"
        )));
    };
    let reader = &table.reader;
    let is_in_log = (reader.start_offset()..reader.high_watermark().offset).contains(&revision.offset);
    let record = match is_in_log {
        true => table.record_at(revision.offset)?,
        false => None,
    };
    Ok((vec![revision.offset + 1], record.map(|record| record.timestamp)))
}

/// Builds a cursor from offsets without a time. Tombstones are retained at least from their write time, so the oldest
/// next record dates the cursor. If that record is gone, the cursor counts as expired.
pub(crate) fn cursor_at(
    tables: &[Arc<Table>],
    offset_of: impl Fn(i32) -> Option<i64>,
    is_part: bool,
) -> Result<WatchPlace> {
    let (mut read, mut at_ms) = (Vec::new(), now_ms(tables));
    for table in tables {
        let start = table.reader.start_offset();
        let offset = offset_of(table.partition_index()).unwrap_or(start);
        if (start..table.last_stable_position().offset).contains(&offset) {
            at_ms = at_ms.min(table.record_at(offset)?.map_or(0, |record| record.timestamp.max(0)));
        }
        read.push((table, offset));
    }
    Ok(from_offsets(read.into_iter(), at_ms, is_part))
}
