//! Places of watchers that are made of offsets, or are to be kept as such.

use model::{Error, Result, WatchPlace};

use super::Topic;
use crate::watch::place_at;

impl Topic {
    /// The place of who has read each partition up to an offset, at no known time; one that has none from its beginning.
    pub async fn place_at(&self, offset_of: impl Fn(i32) -> Option<i64>) -> Result<WatchPlace> {
        place_at(&self.caught_up().await?, offset_of)
    }

    /// How many partitions it has, as far as this node knows.
    pub fn partitions(&self) -> Result<i32> {
        let known = self.tables.layout_of(&self.name)?;
        Ok(known.map_or(0, |(_, layout)| layout.partitions))
    }

    /// Refuses a place that is none of this table.
    pub fn check_place(&self, place: &WatchPlace) -> Result<()> {
        let is_own = self.tables.layout_of(&self.name)?.is_some_and(|(id, layout)| {
            id.as_bytes().ends_with(&place.topic.to_be_bytes()) && place.offsets.len() == layout.partitions as usize
        });
        match is_own {
            true => Ok(()),
            false => Err(Error::invalid(format!(
                "{place} is a place in another table than {}, or in one that was deleted: confirm one that its watcher was told",
                self.name
            ))),
        }
    }
}
