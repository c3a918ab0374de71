//! Replica tests on the simulated disk: a single voter, and groups under fault injection.

mod cluster;
mod compaction;
mod one_voter;
mod random;
