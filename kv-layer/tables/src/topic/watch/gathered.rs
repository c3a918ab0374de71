//! The position of a watch that is gathered from several nodes.
//!
//! Invariant: its cursors equal those of a watch on one node, so a watcher can resume whatever the placement is.
//!
//! Each node watches some of the partitions: a *part*. A cursor's log fingerprint depends on an epoch in every
//! partition ([`cursor`](super::cursor)), so a part can neither compute nor check it. A part's cursor therefore lists
//! the offsets of its partitions, followed by each partition's `epoch + 1`, or 0 if it has no epoch.

use std::sync::Arc;

use model::{Result, WatchPlace};
use storage::journal::GroupId;
use storage::leader_epochs::FIRST_RECOVERY_EPOCH;

use super::cursor::fingerprint_epochs;
use crate::catalog::PartitionSet;
use crate::rpc::unexpected_response;
use crate::table::Table;

/// The position of a gathered watch: how far each partition's changes have been delivered.
#[derive(Debug, Default)]
pub struct GatheredPlace(Vec<Position>);

#[derive(Debug, Clone, Copy)]
struct Position {
    id: GroupId,
    next: i64,
    epoch: Option<i32>,
    at_ms: i64,
}

impl GatheredPlace {
    /// Records the cursor that a part has reported.
    pub fn update(&mut self, set: &PartitionSet, place: &WatchPlace) -> Result<()> {
        let count = set.partitions().len();
        if place.offsets.len() != 2 * count {
            return Err(unexpected_response());
        }
        for (index, partition) in set.partitions().iter().enumerate() {
            let position = Position {
                id: GroupId::new(set.topic_id, *partition),
                next: place.offsets[index],
                epoch: i32::try_from(place.offsets[count + index] - 1)
                    .ok()
                    .filter(|epoch| *epoch >= 0),
                at_ms: place.at_ms,
            };
            match self.0.binary_search_by_key(partition, |it| it.id.partition) {
                Ok(index) => self.0[index] = position,
                Err(index) => self.0.insert(index, position),
            }
        }
        Ok(())
    }

    /// The cursor for the client, after every part has reported. It is as old as the oldest part.
    pub fn place(&self) -> WatchPlace {
        debug_assert!(self.0.iter().map(|it| it.id.partition).eq(0..self.0.len() as i32));
        WatchPlace {
            topic: self.log_fingerprint(0),
            offsets: self.0.iter().map(|it| it.next).collect(),
            at_ms: self.0.iter().map(|it| it.at_ms).min().unwrap_or(0),
        }
    }

    /// Whether every part has resumed at this cursor, after the same records. Otherwise the whole watch has to restart.
    pub fn resumes(&self, cursor: &WatchPlace) -> bool {
        let place = self.place();
        place.at_ms > 0
            && place.offsets == cursor.offsets
            && [place.topic, self.log_fingerprint(FIRST_RECOVERY_EPOCH)].contains(&cursor.topic)
    }

    fn log_fingerprint(&self, min_epoch: i32) -> u16 {
        fingerprint_epochs(self.0.iter().map(|it| (it.id, it.epoch)), min_epoch)
    }
}

pub(super) fn subset_cursor<'t>(read: impl Iterator<Item = (&'t Arc<Table>, i64)> + Clone, at_ms: i64) -> WatchPlace {
    let epochs = read.clone().map(|(table, next)| table.reader.epoch_of(next - 1));
    let epochs = epochs.map(|epoch| epoch.map_or(0, |epoch| i64::from(epoch) + 1));
    WatchPlace {
        topic: 0,
        offsets: read.map(|(_, next)| next).chain(epochs).collect(),
        at_ms,
    }
}

/// Extracts these tables' offsets from the cursor of the whole topic. [`GatheredPlace::resumes`] checks its log
/// fingerprint.
pub(super) fn subset_resume_offsets(cursor: &WatchPlace, tables: &[Arc<Table>]) -> Option<Vec<i64>> {
    let offset = |table: &Arc<Table>| {
        let fits = cursor.at_ms > 0 && cursor.offsets.len() == table.layout.partitions as usize;
        fits.then(|| cursor.offsets[table.partition_index() as usize])
    };
    tables.iter().map(offset).collect()
}
