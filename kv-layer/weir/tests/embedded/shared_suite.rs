//! Runs the shared test suite on an embedded database.

use crate::shared;

shared::run_all!(async { (weir::Weir::memory().unwrap(), ()) });
