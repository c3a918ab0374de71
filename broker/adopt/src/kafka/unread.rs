//! The closed segments at the start of a log that can be adopted without reading them.
//!
//! What their batches would tell comes from the files beside them: the producer snapshot at their end, the leader epoch checkpoint and the
//! transaction indexes. If one of these is missing or implausible, the segments are read.

use storage::leader_epochs::{FILE_NAME, LeaderEpochs};
use storage::log::{INDEX, TXN_INDEX};
use storage::txn_index::{self, Aborted};

use super::content;
use super::replica::{Replica, Segment};
use crate::Result;

/// Such segments; at least one.
pub(crate) struct Unread {
    /// For each, the lowest first offset of the aborted transactions whose markers it has.
    pub(crate) aborted_from: Vec<Option<i64>>,
    /// The offset after them.
    pub(crate) end: i64,
    /// The snapshot of the producers at that offset.
    pub(crate) producers: Vec<u8>,
    pub(crate) epochs: LeaderEpochs,
}

impl Unread {
    /// As many as possible. Reads only the first header of each.
    pub(crate) fn of(replica: &Replica) -> Result<Option<Self>> {
        let epochs = content(&replica.dir.join(FILE_NAME))?;
        let Some(epochs) = epochs.and_then(|bytes| LeaderEpochs::decode(&bytes).ok()) else {
            return Ok(None);
        };
        let mut aborted_from = Vec::new();
        for segment in replica.segments.iter().take_while(|it| it.is_settled) {
            let fits = begins_in_its_epoch(segment, &epochs, replica.start())?;
            let Some(aborted) = aborted(segment)?.filter(|_| fits) else {
                break;
            };
            aborted_from.push(aborted.iter().map(|it| it.first_offset).min());
        }
        while let Some(last) = aborted_from.len().checked_sub(1) {
            let end = replica.segments[last].end;
            if let Some(producers) = replica.producers_at(end)? {
                return Ok(Some(Unread {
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

/// Whether the checkpoint agrees with the first batch. Kafka removes the epochs of deleted records, which are below `start`.
fn begins_in_its_epoch(segment: &Segment, epochs: &LeaderEpochs, start: i64) -> Result<bool> {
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
fn aborted(segment: &Segment) -> Result<Option<Vec<Aborted>>> {
    if !segment.path.with_extension(INDEX).exists() {
        return Ok(None);
    }
    let bytes = content(&segment.path.with_extension(TXN_INDEX))?.unwrap_or_default();
    let entries: Vec<_> = txn_index::decode(&bytes).collect();
    let fits = |it: &Aborted| {
        (segment.base..segment.end).contains(&it.last_offset) && (0..=it.last_offset).contains(&it.first_offset)
    };
    Ok((txn_index::encode(&entries) == bytes && entries.iter().all(fits)).then_some(entries))
}
