//! What tests need of the private parts of indexes.

use std::sync::Arc;

use model::Result;

use crate::store::IndexKind;
use crate::table::Table;

impl Table {
    /// Builds an index on the caller's thread, which does something else between the steps.
    pub(crate) fn build_index_here(self: &Arc<Self>, over: &IndexKind, mut between: impl FnMut()) -> Result<()> {
        if let (_, Some(definition)) = self.begin_index(over)? {
            let mut rows = self.missing_rows(&definition)?;
            while self.fill_some(&definition, &mut *rows)? {
                between();
            }
            self.finish_index(&definition, Ok(()));
        }
        Ok(())
    }
}
