//! Test access to the internals of indexes.

use std::sync::Arc;

use model::Result;

use crate::store::IndexKind;
use crate::table::Table;

impl Table {
    /// Builds an index on the caller's thread, and calls `between` after each step.
    pub(crate) fn build_index_inline(self: &Arc<Self>, kind: &IndexKind, mut between: impl FnMut()) -> Result<()> {
        if let (_, Some(definition)) = self.begin_index_build(kind)? {
            let mut rows = self.load_and_scan_unindexed_rows(&definition)?;
            while self.backfill_step(&definition, &mut *rows)? {
                between();
            }
            self.finish_index_build(&definition, Ok(()));
        }
        Ok(())
    }
}
