//! The decisions of `weir doctor`: facts about a cluster and its hosts, and the checks that turn them into findings.

pub mod checks;
pub mod facts;
pub mod listeners;
