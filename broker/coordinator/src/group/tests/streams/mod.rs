//! Streams groups.

mod members;
mod random;
mod rig;
mod scenarios;
