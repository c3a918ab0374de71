//! The order in which imported rows are written: unchanged, unless they include Redis collections.

use files::{Layout, Row, Rows};
use model::Values;
use redis_commands::import_order::Pass;
use redis_commands::layout::MARK;

/// Rows, and how they are written.
pub(super) struct OrderedRows {
    rows: Rows,
    /// Collections among them, each of which takes a record more.
    collections: u64,
}

impl OrderedRows {
    /// Goes through the rows of a table of bytes once.
    pub(super) fn of(mut rows: Rows, layout: &Layout) -> files::Result<Self> {
        let (mut heads, mut is_marked) = (0, false);
        if layout.values == Values::Bytes {
            rows.each(|row| {
                heads += u64::from(Pass::Heads.writes(row.key, row.value).itself);
                is_marked |= row.key == MARK;
                Ok(())
            })?;
        }
        let collections = if is_marked { heads } else { 0 };
        Ok(OrderedRows { rows, collections })
    }

    /// How many of the first records are no rows.
    pub(super) fn added(&self) -> u64 {
        self.collections
    }

    /// Shows each record that is to be written.
    pub(super) fn each(&mut self, mut take: impl FnMut(Row<'_>) -> files::Result<()>) -> files::Result<()> {
        if self.collections == 0 {
            return self.rows.each(take);
        }
        Pass::ALL.into_iter().try_for_each(|pass| {
            self.rows.each(|row| {
                let written = pass.writes(row.key, row.value);
                if written.itself {
                    take(row)?;
                }
                let expires = None;
                (written.owner.iter()).try_for_each(|(key, value)| take(Row { key, value, expires }))
            })
        })
    }
}
