//! Threads of a test end with it.

use std::sync::atomic::{AtomicBool, Ordering};

/// Sets the flag that ends a test's clients, also where the test fails: a scope waits for them.
#[derive(Debug)]
pub struct Ending<'e>(pub &'e AtomicBool);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
