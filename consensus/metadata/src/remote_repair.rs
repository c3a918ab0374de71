//! The messages of `weir remote repair` and `weir remote verify`. They travel as JSON in a tagged field.

use serde::{Deserialize, Serialize};

pub use crate::rebalance::{decode, encode};

/// A repair runs in the background: the same request is repeated until its reply is no longer [`Reply::Running`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// To the controller: repairs the state shared by all partitions.
    Store(Options),
    /// To the leader: repairs the remote log of this topic and partition.
    Partition(String, i32, Options),
    /// To the leader: the committed pointer of this topic and partition. It fails if the remote log has diverged.
    Pointer(String, i32),
}

/// The operator's command-line options.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Options {
    /// A random id of this invocation of the command.
    pub run: u64,
    /// `--accept-loss`.
    pub accepts_loss: bool,
    /// `--deep`.
    pub is_deep: bool,
    /// `--confirm-recovery`.
    pub confirms_recovery: bool,
}

/// The reply to a [`Request`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// Still in progress: poll again.
    Running,
    /// Retry on the current leader.
    NotLeader,
    /// The repair failed for this reason, and can be retried.
    Failed(String),
    /// The repair has ended.
    Ended(Report),
    /// The encoded pointer, if there is one.
    Pointer(Option<Vec<u8>>),
}

/// The findings and outcome of a repair, as messages for the operator.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub problems: Vec<String>,
    /// The data that the repair discards.
    pub losses: Vec<String>,
    /// Whether the problems were repaired. If there are some and this is false, the repair lacked the operator's consent.
    pub repaired: bool,
}
