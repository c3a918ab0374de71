//! Replica tests on the simulated disk: a single voter, and groups under fault injection.

mod clean;
mod cluster;
mod one_voter;
mod random;
