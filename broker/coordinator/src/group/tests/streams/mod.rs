//! Streams groups.

mod random;
mod rig;
mod stories;
