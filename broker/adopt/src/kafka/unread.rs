//! The closed segments at the start of a log that can be adopted without reading them.
//!
//! Their state comes from Kafka's auxiliary files instead: the producer snapshot at their end, the leader epoch
//! checkpoint and the transaction indexes. If any of these is missing or inconsistent, the segments are read.

use storage::leader_epochs::{FILE_NAME, LeaderEpochs};
use storage::log::{INDEX, TXN_INDEX};
use storage::txn_index::{self, Aborted};

use super::read_bytes;
use super::replica::{Replica, Segment};
use crate::Result;

/// A non-empty prefix of a log's segments that is adopted without reading it.
pub(crate) struct UnreadPrefix {
    /// Per segment: the lowest first offset of the transactions whose abort markers it contains.
    pub(crate) aborted_from: Vec<Option<i64>>,
    /// The end offset of the prefix.
    pub(crate) end: i64,
    /// The producer snapshot at `end`.
    pub(crate) producers: Vec<u8>,
    pub(crate) epochs: LeaderEpochs,
}

impl UnreadPrefix {
    /// Finds the longest such prefix. Reads only the first header of each segment.
    pub(crate) fn find(replica: &Replica) -> Result<Option<Self>> {
        let epochs = read_bytes(&replica.dir.join(FILE_NAME))?;
        let Some(epochs) = epochs.and_then(|bytes| LeaderEpochs::decode(&bytes).ok()) else {
            return Ok(None);
        };
        let mut aborted_from = Vec::new();
        for segment in replica.segments.iter().take_while(|it| it.is_immutable) {
            let fits = matches_epoch_checkpoint(segment, &epochs, replica.log_start_offset())?;
            let Some(aborted) = read_txn_index(segment)?.filter(|_| fits) else {
                break;
            };
            aborted_from.push(aborted.iter().map(|it| it.first_offset).min());
        }
        while let Some(last) = aborted_from.len().checked_sub(1) {
            let end = replica.segments[last].end;
            if let Some(producers) = replica.producer_snapshot_at(end)? {
                return Ok(Some(UnreadPrefix {
                    aborted_from,
                    end,
                    producers,
                    epochs,
                }));
            }
            aborted_from.pop();
        }
        Ok(None)
    }
}

/// Whether the leader epoch checkpoint agrees with the segment's first batch. The batch may have no entry, because
/// Kafka removes the epochs of deleted records, which are below the log start offset `start`.
fn matches_epoch_checkpoint(segment: &Segment, epochs: &LeaderEpochs, start: i64) -> Result<bool> {
    let Some(header) = segment.batches()?.first_header()? else {
        return Ok(true);
    };
    Ok(match epochs.epoch_for_offset(header.base_offset) {
        Some(epoch) => epoch == header.leader_epoch,
        None => header.leader_epoch >= 0 && epochs.epoch_for_offset(start) >= Some(header.leader_epoch),
    })
}

/// The entries of a segment's transaction index; `None` if that is invalid or may have been deleted.
///
/// A segment without aborted transactions has no such file. As in Kafka, a missing offset index is the sign that all its indexes must be
/// rebuilt.
fn read_txn_index(segment: &Segment) -> Result<Option<Vec<Aborted>>> {
    if !segment.path.with_extension(INDEX).exists() {
        return Ok(None);
    }
    let bytes = read_bytes(&segment.path.with_extension(TXN_INDEX))?.unwrap_or_default();
    let entries: Vec<_> = txn_index::decode(&bytes).collect();
    let fits = |it: &Aborted| {
        (segment.base..segment.end).contains(&it.last_offset) && (0..=it.last_offset).contains(&it.first_offset)
    };
    Ok((txn_index::encode(&entries) == bytes && entries.iter().all(fits)).then_some(entries))
}
