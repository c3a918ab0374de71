//! Builds watch cursors from offsets, and validates cursors before they are stored as offsets.

use model::{Error, Result, WatchPlace};
use node::Partition;

use crate::topic::Topic;
use crate::topic::watch::cursor::{cursor_at, matches_logs};

impl Topic {
    /// Builds a cursor from each partition's next offset. A partition without an offset starts at its beginning.
    pub async fn place_at(&self, offset_of: impl Fn(i32) -> Option<i64>) -> Result<WatchPlace> {
        cursor_at(
            &self.caught_up_tables().await?,
            offset_of,
            self.selected_partitions().is_some(),
        )
    }

    /// The number of partitions, as far as this node knows.
    pub fn partitions(&self) -> Result<i32> {
        let known = self.tables.layout_of(&self.name)?;
        Ok(known.map_or(0, |(_, layout)| layout.partitions))
    }

    /// Rejects a cursor that is not from this table.
    pub fn check_place(&self, place: &WatchPlace) -> Result<()> {
        let is_own = self.tables.layout_of(&self.name)?.is_some_and(|(id, layout)| {
            place.offsets.len() == layout.partitions as usize
                && (id.as_bytes().ends_with(&place.topic.to_be_bytes()) || self.cursor_may_match_logs(place))
        });
        match is_own {
            true => Ok(()),
            false => Err(Error::invalid(format!(
                "cursor {place} is not from table {}, or the table was recreated: confirm a cursor from its watch",
                self.name
            ))),
        }
    }

    /// False only if the local logs prove that the cursor does not match them. Accepting a wrong cursor only makes its
    /// watcher restart.
    fn cursor_may_match_logs(&self, cursor: &WatchPlace) -> bool {
        let topics = self.tables.node.topics();
        let local = (0..cursor.offsets.len() as i32).map(|index| topics.partition(&self.name, index));
        let Some(local) = local.collect::<Option<Vec<_>>>() else {
            return true;
        };
        let cannot_tell = |partition: &Partition, next: i64| {
            let reader = partition.reader();
            let may_lag = partition.may_be_replicated() && next > reader.high_watermark().offset;
            may_lag || (1..=reader.start_offset()).contains(&next)
        };
        let partitions = local.iter().map(|partition| &**partition);
        matches_logs(cursor, partitions.clone())
            || partitions.zip(&cursor.offsets).any(|(it, next)| cannot_tell(it, *next))
    }
}
