//! Membership changes that keep a group of two voters available during a clean shutdown: see
//! [`two_voters`](crate::node::cluster::two_voters).

use std::sync::atomic::Ordering;

use consensus::{Membership, MembershipChange};

use super::Partition;

impl Partition {
    /// As the leader, proposes the change that `decide` returns for the current members, where `AddLearner` demotes a voter. Returns
    /// whether it did. It does not wait for the replica, whose disk may hang.
    pub(crate) fn try_change_voters(&self, decide: impl FnOnce(&Membership) -> Option<MembershipChange>) -> bool {
        // Hold the tracker's lock until the change is pending, so that an ISR update cannot raise `in_sync.quorum`
        // again.
        let Some(in_sync) = self.replication.in_sync.tracker.try_lock() else {
            return false;
        };
        let Some(mut replica) = self.try_lock_replica().filter(|_| !self.is_closed()) else {
            return false;
        };
        let Some(change) = decide(&replica.membership()) else {
            return false;
        };
        let result = match change {
            MembershipChange::AddLearner(voter) => {
                // From now on a commit does not prove that `min.insync.replicas=2` is met.
                self.replication.in_sync.quorum.store(1, Ordering::SeqCst);
                replica.propose_demotion(voter)
            }
            _ => replica.propose_membership(&change),
        };
        let has_failed = replica.failure().is_some();
        drop((replica, in_sync));
        if has_failed {
            self.announce_failure();
        }
        result
            .inspect_err(|error| tracing::debug!(partition = %self, %change, %error, "membership change postponed"))
            .is_ok()
    }
}
