//! Stops a query after a timeout, a cancel request or a disconnect.
//!
//! Aborting the query's task takes effect only at the next `await`, so long-running synchronous code polls this flag:
//! the parser, the binder, the optimizers, expressions, joins and window functions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::{Fault, Result};

#[derive(Debug, Clone, Default)]
pub(crate) struct Cancellation(Arc<AtomicBool>);

impl Cancellation {
    pub(crate) fn cancel(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_requested(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn check(&self) -> Result<()> {
        match self.is_requested() {
            true => Err(Fault::Cancelled.because("the query was canceled")),
            false => Ok(()),
        }
    }
}
