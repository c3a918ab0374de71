//! A Kafka partition as a Raft group: raft, log and journal, without threads, clocks or sockets of its own.
//!
//! The partition log is the Raft log: each record batch in the segments is one Raft entry. Raft entries without an
//! offset (a new leader's empty entry, membership changes) are stored in the node's journal and called *journal
//! entries*. Raft itself sees only small descriptors, never a batch.

#![forbid(unsafe_code)]

mod batch_end;
mod descriptor;
mod error;
mod member;
mod raft_log;
mod replica;
mod wire;

pub use batch_end::{BatchEnd, CommitStatus};
pub use descriptor::Descriptor;
pub use error::{AppendError, MembershipError, ReplicaError};
pub use member::{FOUNDER, epoch_of, member_of, node_of};
pub use raft_log::{CatchUp, CaughtUp};
pub use replica::{
    Append, Confirmation, Durability, Follower, Heartbeat, IdleTimers, Leadership, LogProgress, Membership,
    MembershipChange, Offer, OpenReplica, Outbound, PeerMessage, Readiness, RemoteState, Replica, ReplicaFlush,
    RingFlush, Role, SharedRemoteState, TERMS_SKIPPED, has_other_voters, is_member, sole_voter, stored_membership,
};
