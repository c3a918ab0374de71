//! Savepoints: partial rollback of a transaction.

use std::sync::Arc;

use bytes::Bytes;
use model::{Error, Result};

use super::{BufferedWrite, Transaction};
use crate::background::lock;

/// A point in a transaction to which it can roll back. Created by [`Transaction::savepoint`].
#[derive(Debug, Clone)]
pub struct Savepoint {
    token: Arc<()>,
    /// The length of the undo log when the savepoint was created. `last` is the number of its last entry at that time.
    steps: usize,
    last: Option<u64>,
}

/// Records the writes since the oldest savepoint. Nothing is recorded while no savepoint exists.
#[derive(Default)]
pub(super) struct UndoLog {
    /// Shared with every savepoint, so its reference count shows whether any exist.
    token: Arc<()>,
    steps: Vec<UndoEntry>,
    /// Entry numbers are never reused, even after a rollback.
    last_number: u64,
}

struct UndoEntry {
    number: u64,
    topic: String,
    key: Bytes,
    /// The row's previous buffered write, if any.
    before: Option<Option<BufferedWrite>>,
}

impl UndoLog {
    pub(super) fn record(&mut self, topic: &str, key: Bytes, before: Option<Option<BufferedWrite>>) {
        if Arc::strong_count(&self.token) == 1 {
            self.steps.clear();
            return;
        }
        self.last_number += 1;
        self.steps.push(UndoEntry {
            number: self.last_number,
            topic: topic.to_owned(),
            key,
            before,
        });
    }
}

impl Transaction {
    /// Creates a savepoint for [`rollback_to`](Self::rollback_to).
    pub fn savepoint(&self) -> Savepoint {
        let undo = lock(&self.undo);
        Savepoint {
            token: undo.token.clone(),
            steps: undo.steps.len(),
            last: undo.steps.last().map(|step| step.number),
        }
    }

    /// Undoes the writes since `savepoint`, which stays valid; savepoints created after an undone write do not. Reads since the savepoint
    /// are still validated at commit, because they may be the reason for the rollback.
    pub fn rollback_to(&self, savepoint: &Savepoint) -> Result<()> {
        let mut parts = self.state();
        let mut undo = lock(&self.undo);
        if !Arc::ptr_eq(&undo.token, &savepoint.token) {
            return Err(Error::invalid(
                "the savepoint belongs to another transaction or an earlier attempt: create it inside the closure",
            ));
        }
        let kept = undo.steps.get(..savepoint.steps);
        if kept.is_none_or(|kept| kept.last().map(|step| step.number) != savepoint.last) {
            return Err(Error::invalid(
                "the transaction was rolled back past this savepoint: create a new one",
            ));
        }
        for step in undo.steps.drain(savepoint.steps..).rev() {
            let Some(part) = parts.get_mut(&step.topic) else {
                continue;
            };
            match step.before {
                Some(before) => part.writes.insert(step.key, before),
                None => part.writes.remove(&step.key),
            };
        }
        Ok(())
    }
}
