//! Timeouts for a stalled or failing disk: on a leader that the others wait for, and on a follower that knows of batches that it
//! has not stored.

use raft::StateRole;
use storage::planted::{Bug, is_planted};

use super::{Core, ELECTION_TICKS};
use crate::error::ReplicaError;

const LOG_TARGET: &str = "consensus::replica::patience";
/// So long a leader may lack what the others have committed.
const OVERTAKEN_TICKS: usize = 3 * ELECTION_TICKS;

/// For how many ticks each stall has lasted.
#[derive(Debug, Default)]
pub(super) struct StallTimeout {
    /// The group has committed what this leader has not synced.
    overtaken: usize,
    /// The disk refuses batches, and no leader is heard.
    cut_off: usize,
}

impl Core {
    /// A leader was heard.
    pub(super) fn heard_leader(&mut self) {
        self.stall_timeout.cut_off = 0;
    }

    /// At each tick. A leader whose disk hangs resigns: its heartbeats would keep the others from electing one that can
    /// answer producers. A follower whose disk refuses is to be opened anew: in memory it has batches by which it refuses its
    /// vote to others, and which it may not campaign with.
    pub(super) fn check_stalls(&mut self) -> Result<(), ReplicaError> {
        let raft = &self.node.raft;
        let leads = raft.state == StateRole::Leader;
        let is_overtaken = leads && raft.raft_log.committed > raft.raft_log.persisted;
        count(&mut self.stall_timeout.overtaken, is_overtaken);
        count(&mut self.stall_timeout.cut_off, !leads && self.is_refused);
        if self.stall_timeout.overtaken > OVERTAKEN_TICKS {
            tracing::warn!(target: LOG_TARGET, group = ?self.group, "the leader's disk is stalled; stepping down so that the other replicas can continue");
            self.resign();
        }
        if self.stall_timeout.cut_off > ELECTION_TICKS && !is_planted(Bug::RefusedBatchesKept) {
            let reason = "the last leader's batches cannot be written to disk, and there is no new leader";
            return Err(ReplicaError::Unavailable(reason.to_owned()));
        }
        Ok(())
    }
}

fn count(ticks: &mut usize, goes_on: bool) {
    *ticks = if goes_on { *ticks + 1 } else { 0 };
}
