//! The order in which imported rows are written: unchanged, unless they include Redis collections.

use files::{Layout, Row, Rows};
use model::Values;
use weir_redis::import_order::Pass;
use weir_redis::layout::MARK;

pub(super) struct OrderedRows {
    rows: Rows,
    /// The number of Redis collections. Each needs one extra record.
    collections: u64,
}

impl OrderedRows {
    /// For a table with `kv.value=bytes`, scans the rows once to count the collections.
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

    /// The number of extra records, which are written before the rows.
    pub(super) fn extra_records(&self) -> u64 {
        self.collections
    }

    /// Calls `visit` for each record, in write order.
    pub(super) fn for_each(&mut self, mut visit: impl FnMut(Row<'_>) -> files::Result<()>) -> files::Result<()> {
        if self.collections == 0 {
            return self.rows.each(visit);
        }
        Pass::ALL.into_iter().try_for_each(|pass| {
            self.rows.each(|row| {
                let written = pass.writes(row.key, row.value);
                if written.itself {
                    visit(row)?;
                }
                (written.owner.iter()).try_for_each(|(key, value)| visit(Row::new(key, value)))
            })
        })
    }
}
