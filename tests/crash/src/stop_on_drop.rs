//! Stops a test's client threads when the test ends.

use std::sync::atomic::{AtomicBool, Ordering};

/// Sets the clients' stop flag on drop, so that `thread::scope` does not hang if the test panics.
#[derive(Debug)]
pub struct StopOnDrop<'e>(pub &'e AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
