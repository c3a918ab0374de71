//! Code shared by the group types with server-side assignment: consumer, share and streams groups.
//!
//! ```text
//! something changes ─▶ group epoch ─assignor─▶ targets, of that epoch ─heartbeats─▶ members, each with an epoch of its own
//! ```
//!
//! `group` has a group's members and tracks its changed records, and `exclusive` adds revocation. `epochs` defines the
//! epochs, and `deadlines` the member timeouts. `heartbeat` has the steps common to
//! all heartbeats, and `offsets` validates commits and fetches. The assignment itself is left to each protocol.

pub(super) mod deadlines;
pub(super) mod epochs;
pub(super) mod exclusive;
pub(super) mod group;
pub(super) mod heartbeat;
pub(super) mod offsets;

#[cfg(test)]
mod tests;

/// The state of a group. Only a streams group can be `NotReady`, and a share group is either `Empty` or `Stable`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Empty,
    /// Topics are missing, or have the wrong number of partitions.
    NotReady,
    /// The target assignment is older than the group epoch.
    Assigning,
    /// Some members have not reached their target assignment.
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
