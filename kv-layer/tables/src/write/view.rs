//! The only way to write to a materialized view.

use std::sync::Arc;

use bytes::Bytes;
use model::Result;

use crate::store::Decided;
use crate::table::Table;

impl Table {
    /// Appends a batch of valid rows, if this node still leads in `epoch` and the log still ends at `end`. A batch that `grows` the view
    /// needs free memory. Pass the result to [`Table::settled`].
    pub async fn append_to_view(self: &Arc<Self>, batch: &Bytes, epoch: i32, end: i64, grows: bool) -> Result<Decided> {
        assert!(self.is_view, "{} is not a view", self.partition);
        self.check_disk_space()?;
        if grows && self.memory().is_full() {
            return Err(self.memory().full_error());
        }
        let is_unchanged = || !self.is_retired() && self.reader.end_offset() == end;
        self.append_locked_rows_in_epoch(batch, Some(epoch), is_unchanged).await
    }

    /// The value of a view's state record, which is not in the keydir.
    pub fn view_state_at(&self, offset: i64) -> Result<Option<Bytes>> {
        Ok(self.record_at(offset)?.and_then(|record| record.value))
    }
}
