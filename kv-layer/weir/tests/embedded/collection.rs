//! What programs do with a database in their own process.

use crate::shared;

shared::run_all!(async { (weir::Weir::memory().unwrap(), ()) });
