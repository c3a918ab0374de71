//! Watches on an embedded table.

use std::sync::Arc;

use model::{Change, Result, WatchPlace};
use tables::yield_now;

use super::Database;

/// A stream of a table's changes.
pub(crate) struct Watch {
    pub(super) watch: tables::Watch,
    /// Keeps the database open during the watch.
    pub(super) _db: Arc<Database>,
}

impl Watch {
    /// Waits for the next change.
    pub(crate) async fn next_event(&mut self) -> Result<Option<Change>> {
        loop {
            if let Some(change) = self.watch.take() {
                return Ok(Some(change));
            }
            self.watch.wait().await?;
            self.watch.read()?;
            yield_now().await;
        }
    }

    /// The position after the last change.
    pub(crate) fn position(&self) -> WatchPlace {
        self.watch.place()
    }
}
