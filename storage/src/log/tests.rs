//! Tests of the log on the simulated disk. `model` compares it with an in-memory reference.

mod compaction;
mod corruption;
mod io_failures;
mod logged;
mod lookup;
mod model;
mod random;
mod reader;
mod recovery;
mod retention;
mod scenario;
mod snapshot_install;
mod tail;
mod transactions;
mod truncate;
mod write;
