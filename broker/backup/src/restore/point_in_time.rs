//! Finds a partition's end offset at a point in time between two backups.
//!
//! The earlier backup is taken whole, whatever timestamps its records have: it has the versions that were compacted away since, and
//! the records that were deleted. Of the later one come the batches up to the first that has a later timestamp; and more, where the
//! marker of a transaction lies further on that was decided by then.

use super::range::{LaterMarkers, RestoreRange, UndoneCommits};
use crate::manifest::Chain;
use crate::{Error, Store};

impl RestoreRange {
    /// Goes on with the same log in a later backup, up to a moment. Answers the first offset on the way whose record that one lacks.
    pub(super) async fn go_on(&mut self, store: &Store, later: &Chain, until_ms: i64) -> Result<Option<i64>, Error> {
        let from = self.end;
        let new = later.pieces.iter().filter(|piece| piece.end > from);
        self.pieces.extend(new.cloned());
        self.reach = from.max(later.end);
        self.optional_from = None;
        self.leader_epoch = self.leader_epoch.max(later.leader_epoch);
        let below = std::mem::take(&mut self.undone.offsets);
        self.undone = UndoneCommits {
            later: Some(LaterMarkers { until_ms, from, below }),
            offsets: later.undone.clone(),
        };
        let end = self.first_later(store, from, until_ms).await?;
        self.end = self.behind_markers(store, end, until_ms).await?;
        self.first_hole(store, from).await
    }

    async fn first_later(&self, store: &Store, from: i64, until_ms: i64) -> Result<i64, Error> {
        for piece in self.pieces.iter().filter(|it| it.end > from && it.newest_ms > until_ms) {
            let batches = store.batches(&self.path(piece), piece).await?;
            let mut headers = batches.iter().map(|batch| batch.header);
            if let Some(later) = headers.find(|it| it.next_offset() > from && it.max_timestamp > until_ms) {
                return Ok(later.base_offset.max(from));
            }
        }
        Ok(self.reach)
    }

    async fn behind_markers(&self, store: &Store, end: i64, until_ms: i64) -> Result<i64, Error> {
        let mut behind = self.pieces.iter().filter(|piece| piece.end > end);
        let Some(piece) = behind.rfind(|piece| piece.marker_ms.is_some_and(|ms| ms <= until_ms)) else {
            return Ok(end);
        };
        let batches = store.batches(&self.path(piece), piece).await?;
        let mut headers = batches.iter().map(|batch| batch.header);
        let last = headers.rfind(|it| it.attributes.is_control() && it.max_timestamp <= until_ms);
        Ok(last.map_or(end, |marker| marker.next_offset().max(end)))
    }

    async fn first_hole(&self, store: &Store, mut position: i64) -> Result<Option<i64>, Error> {
        for piece in &self.pieces {
            if position >= self.end || piece.end <= position {
                continue;
            }
            if piece.base > position {
                break;
            }
            if !piece.is_dense() {
                for batch in store.batches(&self.path(piece), piece).await? {
                    if batch.header.next_offset() <= position {
                        continue;
                    }
                    if batch.has_hole_from(position) {
                        return Ok(Some(position).filter(|hole| *hole < self.end));
                    }
                    position = batch.header.next_offset();
                }
            }
            position = piece.end;
        }
        Ok(Some(position).filter(|hole| *hole < self.end))
    }
}
