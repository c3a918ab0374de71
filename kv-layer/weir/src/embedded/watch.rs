//! Watching a table of this process.

use std::sync::Arc;

use model::{Change, Result, WatchPlace};
use tables::yield_now;

use super::Database;

/// What becomes of the rows of a table.
pub(crate) struct Watch {
    pub(super) watch: tables::Watch,
    /// The database stays as long as somebody watches.
    pub(super) _db: Arc<Database>,
}

impl Watch {
    /// Waits for the next change.
    pub(crate) async fn next(&mut self) -> Result<Change> {
        loop {
            if let Some(change) = self.watch.take() {
                return Ok(change);
            }
            self.watch.wait().await?;
            self.watch.read()?;
            yield_now().await;
        }
    }

    /// The place behind the last change.
    pub(crate) fn place(&self) -> WatchPlace {
        self.watch.place()
    }
}
