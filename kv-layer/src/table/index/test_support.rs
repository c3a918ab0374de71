//! Test access to the internals of indexes.

use std::sync::Arc;

use model::Result;

use crate::store::IndexKind;
use crate::table::Table;

impl Table {
    /// Builds an index on the caller's thread, and calls `between` after each step.
    pub(crate) fn build_index_inline(self: &Arc<Self>, kind: &IndexKind, mut between: impl FnMut()) -> Result<()> {
        if let (_, Some(definition)) = self.begin_index(kind)? {
            let mut rows = self.missing_rows(&definition)?;
            while self.backfill_step(&definition, &mut *rows)? {
                between();
            }
            self.finish_index(&definition, Ok(()));
        }
        Ok(())
    }
}
