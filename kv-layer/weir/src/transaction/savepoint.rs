//! Savepoints: a transaction takes back what it has written since one, and goes on.

use std::sync::{Arc, PoisonError};

use bytes::Bytes;
use model::{Error, Result};

use super::{BufferedWrite, Transaction};

/// A point in a transaction to which it can roll back. Created by [`Transaction::savepoint`].
#[derive(Debug, Clone)]
pub struct Savepoint {
    of: Arc<()>,
    /// So many steps were done, of which this was the last.
    steps: usize,
    last: Option<u64>,
}

/// How to take back each write since the first savepoint. Without one nothing is kept.
#[derive(Default)]
pub(super) struct Undo {
    /// Each savepoint holds it, too.
    token: Arc<()>,
    steps: Vec<Step>,
    /// So many there have ever been.
    counted: u64,
}

struct Step {
    number: u64,
    topic: String,
    key: Bytes,
    /// What the transaction had written of the row before, if anything.
    before: Option<Option<BufferedWrite>>,
}

impl Undo {
    pub(super) fn note(&mut self, topic: &str, key: Bytes, before: Option<Option<BufferedWrite>>) {
        if Arc::strong_count(&self.token) == 1 {
            self.steps.clear();
            return;
        }
        self.counted += 1;
        self.steps.push(Step {
            number: self.counted,
            topic: topic.to_owned(),
            key,
            before,
        });
    }
}

impl Transaction {
    /// Creates a savepoint for [`rollback_to`](Self::rollback_to).
    pub fn savepoint(&self) -> Savepoint {
        let undo = self.undo.lock().unwrap_or_else(PoisonError::into_inner);
        Savepoint {
            of: undo.token.clone(),
            steps: undo.steps.len(),
            last: undo.steps.last().map(|step| step.number),
        }
    }

    /// Undoes the writes since `savepoint`, which stays valid; savepoints created after an undone write do not. Reads since the savepoint
    /// are still validated at commit, because they may be the reason for the rollback.
    pub fn rollback_to(&self, savepoint: &Savepoint) -> Result<()> {
        let mut parts = self.state();
        let mut undo = self.undo.lock().unwrap_or_else(PoisonError::into_inner);
        if !Arc::ptr_eq(&undo.token, &savepoint.of) {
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
