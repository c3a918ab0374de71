//! Taking, releasing and waiting for a table's row locks.

use std::sync::Arc;

use model::Result;
use storage::planted::{Bug, is_planted};

use super::Table;
use crate::store::{Lock, UniqueKeys, Write};

impl Table {
    /// Holds the rows of a commit, and the unique values that they will have. Only under the gate, and where nobody else holds one.
    pub(crate) fn hold(&self, writes: &[Write], unique: &UniqueKeys, hold: &Arc<Lock>) {
        let rows = writes.iter().map(|write| (self.keydir.hash(&write.key), write));
        self.holds.take(rows, hold);
        self.uniques.hold(unique, hold);
    }

    /// Lets go of all that one commit holds here.
    pub(crate) fn release(&self, hold: &Arc<Lock>) {
        self.uniques.release(hold);
        self.holds.release(hold);
        self.holds.released.notify_waiters();
    }

    /// Waits until no commit is about to write this row: some of its other rows may be seen already.
    pub async fn released(&self, key: &[u8]) -> Result<()> {
        if self.has_strict_holds() {
            // Apart, so that it takes no room in other reads.
            Box::pin(self.stable_by_now(Some(key))).await?;
        }
        if !self.holds.are_there() || is_planted(Bug::HeldRowRead) {
            return Ok(());
        }
        match self.holds.of_written(self.keydir.hash(key)) {
            Some(hold) => hold.over().await,
            None => Ok(()),
        }
    }

    /// Whether a commit is about to write this row.
    pub(crate) fn is_held(&self, key: &[u8]) -> bool {
        self.holds.are_there() && self.holds.of_written(self.keydir.hash(key)).is_some()
            || self.has_strict_holds() && self.may_be_unstable(key)
    }

    /// The same for all rows that are held now.
    pub async fn all_released(&self) -> Result<()> {
        if self.has_strict_holds() {
            self.stable_by_now(None).await?;
        }
        if self.holds.are_there() {
            for hold in self.holds.all() {
                hold.over().await?;
            }
        }
        Ok(())
    }
}
