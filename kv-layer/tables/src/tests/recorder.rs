//! Records the operations of simulated clients, for the checks in [`history`](super::history).

use std::cell::{Cell, RefCell};

use super::history::{Observed, Operation, RowId};

/// The number of rows per table that are overwritten repeatedly.
pub(super) const KEYS: u8 = 3;
/// Inserted rows get the keys after those, up to this one.
pub(super) const LAST_KEY: u8 = 60;

/// The operations so far, with a logical clock.
#[derive(Default)]
pub(super) struct Recorder {
    pub(super) time: Cell<u64>,
    values: Cell<u64>,
    pub(super) operations: RefCell<Vec<Operation>>,
    added: Cell<u8>,
}

impl Recorder {
    /// Returns an unused key, if any is left.
    pub(super) fn new_key(&self) -> Option<u8> {
        self.added.set(self.added.get().min(LAST_KEY) + 1);
        Some(KEYS + self.added.get()).filter(|key| *key <= LAST_KEY)
    }

    pub(super) fn tick(&self) -> u64 {
        self.time.set(self.time.get() + 1);
        self.time.get()
    }

    pub(super) fn new_value(&self) -> u64 {
        self.values.set(self.values.get() + 1);
        self.values.get()
    }

    /// Records the start of an operation with these writes, and returns its index.
    pub(super) fn begin(&self, kind: &'static str, writes: Vec<(RowId, u64)>) -> usize {
        let operation = Operation {
            kind,
            started: self.tick(),
            ended: None,
            reads: Vec::new(),
            writes,
        };
        self.operations.borrow_mut().push(operation);
        self.operations.borrow().len() - 1
    }

    pub(super) fn set_reads(&self, operation: usize, reads: Vec<(RowId, Observed)>) {
        self.operations.borrow_mut()[operation].reads = reads;
    }

    pub(super) fn complete(&self, operation: usize) {
        let now = self.tick();
        self.operations.borrow_mut()[operation].ended = Some(now);
    }

    /// Completes an operation that was rejected because of these reads.
    pub(super) fn reject(&self, operation: usize, reads: Vec<(RowId, Observed)>) {
        self.operations.borrow_mut()[operation].writes.clear();
        self.set_reads(operation, reads);
        self.complete(operation);
    }
}
