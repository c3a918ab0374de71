//! What the clients of a world have done, for [`history`](super::history) to judge.

use std::cell::{Cell, RefCell};

use super::history::{Operation, Place, Seen};

/// The rows of each table that are written again and again.
pub(super) const KEYS: u8 = 3;
/// Rows that are added come behind the others, up to this key.
pub(super) const LAST_KEY: u8 = 60;

/// What happened until now.
#[derive(Default)]
pub(super) struct Diary {
    pub(super) time: Cell<u64>,
    values: Cell<u64>,
    pub(super) operations: RefCell<Vec<Operation>>,
    added: Cell<u8>,
}

impl Diary {
    /// The key of a row that there is not yet.
    pub(super) fn new_key(&self) -> Option<u8> {
        self.added.set(self.added.get().min(LAST_KEY) + 1);
        Some(KEYS + self.added.get()).filter(|key| *key <= LAST_KEY)
    }

    pub(super) fn tick(&self) -> u64 {
        self.time.set(self.time.get() + 1);
        self.time.get()
    }

    pub(super) fn value(&self) -> u64 {
        self.values.set(self.values.get() + 1);
        self.values.get()
    }

    /// Somebody begins something that writes this.
    pub(super) fn begin(&self, what: &'static str, writes: Vec<(Place, u64)>) -> usize {
        let operation = Operation {
            what,
            begun: self.tick(),
            ended: None,
            reads: Vec::new(),
            writes,
        };
        self.operations.borrow_mut().push(operation);
        self.operations.borrow().len() - 1
    }

    pub(super) fn reads(&self, operation: usize, reads: Vec<(Place, Seen)>) {
        self.operations.borrow_mut()[operation].reads = reads;
    }

    pub(super) fn ends(&self, operation: usize) {
        let now = self.tick();
        self.operations.borrow_mut()[operation].ended = Some(now);
    }

    /// It has written nothing, for it has seen this.
    pub(super) fn is_refused(&self, operation: usize, reads: Vec<(Place, Seen)>) {
        self.operations.borrow_mut()[operation].writes.clear();
        self.reads(operation, reads);
        self.ends(operation);
    }
}
