//! Tests of the log on the simulated disk. `model` runs it against a plain vector.

mod compaction;
mod damage;
mod incoming;
mod lookup;
mod model;
mod random;
mod reader;
mod recovery;
mod refused;
mod retention;
mod scenario;
mod transactions;
mod truncate;
mod write;
