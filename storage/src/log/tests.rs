//! Tests of the log on the simulated disk. `model` compares it with an in-memory reference.

mod compaction;
mod damage;
mod incoming;
mod io_failures;
mod lookup;
mod model;
mod random;
mod reader;
mod recovery;
mod retention;
mod scenario;
mod transactions;
mod truncate;
mod write;
