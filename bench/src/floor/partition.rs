//! A partition without durability: one file of batches. A batch becomes visible only after it is written, so a fetch
//! sees only whole batches.

#[cfg(test)]
mod tests;

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use super::index::{AppendError, Index, LogSlice, validate_batches};
use super::topics::{Log, create_file};

#[derive(Debug)]
pub(super) struct Partition {
    pub(super) file: File,
    state: Mutex<State>,
    grown: Condvar,
}

#[derive(Debug, Default)]
struct State {
    index: Index,
    /// Number of waiting fetches. If it is 0, an append skips the notification.
    waiting: usize,
}

impl Log for Partition {
    fn create(path: &Path, _partitions: usize) -> io::Result<Self> {
        Ok(Self {
            file: create_file(path)?,
            state: Mutex::default(),
            grown: Condvar::new(),
        })
    }

    fn end_offset(&self) -> i64 {
        self.state().index.visible.offset
    }

    fn find_batches(&self, offset: i64, limit: usize, at_least_one: bool) -> LogSlice {
        self.state().index.find_batches(offset, limit, at_least_one)
    }
}

impl Partition {
    /// Stamps `records`, one or more whole batches, with their offsets, writes them, and returns the first offset.
    pub(super) fn append(&self, records: &mut [u8]) -> Result<i64, AppendError> {
        validate_batches(records)?;
        let mut state = self.state();
        let start = state.index.append(records);
        if let Err(error) = self.file.write_all_at(records, start.position) {
            state.index.discard_invisible();
            return Err(error.into());
        }
        state.index.visible = state.index.end;
        let awaited = state.waiting > 0;
        drop(state);
        if awaited {
            self.grown.notify_all();
        }
        Ok(start.offset)
    }

    /// Waits until the log grows past `end_offset`, or until `deadline`.
    pub(super) fn wait_past(&self, end_offset: i64, deadline: Instant) {
        let mut state = self.state();
        state.waiting += 1;
        while state.index.visible.offset <= end_offset {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            state = self
                .grown
                .wait_timeout(state, left)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
        state.waiting -= 1;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
