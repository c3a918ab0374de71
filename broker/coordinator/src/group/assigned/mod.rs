//! What is the same in all groups that the coordinator assigns for: consumer groups, share groups and streams groups.
//!
//! ```text
//! something changes ─▶ group epoch ─assignor─▶ targets, of that epoch ─heartbeats─▶ members, each with an epoch of its own
//! ```
//!
//! `epochs` has those epochs, `timing` the intervals that can be set, `deadlines` what a member has to do in time. `heartbeat` has the
//! steps that all heartbeats take, `offsets` says who may commit. Nothing here knows what is assigned, or how: that is each protocol's.

pub(super) mod deadlines;
pub(super) mod epochs;
pub(super) mod heartbeat;
pub(super) mod offsets;
pub(super) mod timing;

#[cfg(test)]
mod tests;

use std::fmt;

/// The kinds of groups that the coordinator assigns for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Family {
    /// KIP-848.
    Consumer,
    /// KIP-932.
    Share,
    /// KIP-1071.
    Streams,
}

impl fmt::Display for Family {
    /// As it stands in the names of properties.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Family::Consumer => "consumer",
            Family::Share => "share",
            Family::Streams => "streams",
        })
    }
}

/// The state of a group. Only a streams group can be `NotReady`, and a share group is either `Empty` or `Stable`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Empty,
    /// Topics are missing, or have the wrong number of partitions.
    NotReady,
    /// The targets are older than the group's epoch.
    Assigning,
    /// Members are on the way to their targets.
    Reconciling,
    Stable,
}

impl State {
    /// The name in ListGroups and in describe responses.
    pub(crate) fn name(self) -> &'static str {
        match self {
            State::Empty => "Empty",
            State::NotReady => "NotReady",
            State::Assigning => "Assigning",
            State::Reconciling => "Reconciling",
            State::Stable => "Stable",
        }
    }
}
