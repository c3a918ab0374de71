//! Leadership of a replicated partition.
//!
//! Every replica has a readable table of all committed records. Only the leader writes, and only it knows the records that are appended
//! but uncommitted. That knowledge is valid for one epoch.
//!
//! Invariants:
//! - the state that a write is validated against (pending records, unique values) belongs to the epoch in which it is
//!   appended;
//! - no client sees a result that another leader may have overwritten. A read on any replica first waits until the
//!   replica has every acknowledged write ([`Table::await_read_index`]). A result that depends on the leader's uncommitted
//!   state, a rejection included, is returned only after the leadership is confirmed ([`Table::confirm_leadership`]).

use std::sync::atomic::Ordering;

use model::{Error, Result};
use node::Partition;

use super::Table;
use crate::runtime::{Task, spawn_thread};
use crate::store::Blocked;

pub(crate) const NO_EPOCH: i64 = -1;
/// Ends the error for a write that is refused because of `min.insync.replicas`.
pub const TOO_FEW_REPLICAS: &str = "has too few in-sync replicas: retry";

pub(crate) fn replica_removed_error(partition: &Partition) -> Error {
    Error::Elsewhere(format!("this node no longer has a replica of {partition}: retry"))
}

impl Table {
    /// Whether other nodes have replicas and can become the leader.
    pub(crate) fn is_replicated(&self) -> bool {
        self.partition.may_be_replicated()
    }

    /// Whether this node is the leader, and its pending window belongs to the current epoch.
    pub(crate) fn is_ready_leader(&self) -> bool {
        !self.is_replicated() || self.partition.established_epoch().map(i64::from) == Some(self.write_epoch())
    }

    pub(crate) fn write_epoch(&self) -> i64 {
        self.write_epoch.load(Ordering::Acquire)
    }

    /// Resets the pending state after an election, and returns the leader epoch. The caller must hold the gate.
    pub(crate) fn assume_leadership(&self) -> Result<Option<i32>, Blocked> {
        if !self.is_replicated() {
            return Ok(None);
        }
        let Some(epoch) = self.partition.established_epoch() else {
            return Err(match self.partition.leader_epoch() {
                // This node is elected, but cannot append yet.
                Some(_) => Blocked::Retry,
                None => Blocked::Failed(self.not_leader()),
            });
        };
        if self.write_epoch() == i64::from(epoch) {
            return Ok(Some(epoch));
        }
        // The records of other leaders must be applied before writes are validated.
        let end = self.reader.end_offset();
        self.pending.lock().clear();
        self.append_cache.clear();
        self.uniques.reset();
        self.transactions.release(|open| open.remove_appended_below(i64::MAX));
        self.set_untracked_below(0);
        self.track_pending_from(end);
        self.checked_from.store(end, Ordering::Release);
        self.write_epoch.store(i64::from(epoch), Ordering::Release);
        Ok(Some(epoch))
    }

    /// Like [`Table::assume_leadership`], and blocks until the table has caught up. The caller must hold the gate.
    pub(crate) fn check_leader_ready(&self) -> Result<Option<i32>, Blocked> {
        let epoch = self.assume_leadership()?;
        self.check_fence_complete()?;
        match self.is_replicated() && !self.tracks_all_pending() {
            true => Err(Blocked::Retry),
            false => Ok(epoch),
        }
    }

    /// Refuses a write that would be appended with an unknown outcome, and again each time that its client resends it.
    pub(crate) fn check_min_isr(&self) -> Result<()> {
        match self.is_replicated() && self.partition.lacks_replicas() {
            true => Err(Error::Elsewhere(format!("{} {TOO_FEW_REPLICAS}", self.partition))),
            false => Ok(()),
        }
    }

    /// Blocks until this leader has the rows of all committed transactions that earlier leaders voted for.
    pub(crate) fn check_fence_complete(&self) -> Result<(), Blocked> {
        self.participant
            .as_ref()
            .map_or(Ok(()), |participant| participant.check_fence_complete())
    }

    /// Waits until this node can write. Fails if another node is the leader.
    pub(crate) async fn await_leadership(&self) -> Result<()> {
        while self.is_replicated() && !self.tracks_all_pending() || self.check_fence_complete().is_err() {
            let ready = {
                let _gate = self.gate.lock();
                self.check_leader_ready()
            };
            if let Err(blocked) = ready {
                self.await_retry(blocked).await?;
            }
        }
        Ok(())
    }

    /// Spawns a task that may read all rows. A cluster uses its `Network`, so that simulations control the task.
    pub(crate) fn spawn_long_task(&self, name: &str, work: Task) -> std::io::Result<()> {
        match self.participant.as_ref().and_then(|it| it.cluster().ok()) {
            Some(cluster) => cluster.network.spawn_long(work),
            None => spawn_thread(name, work),
        }
    }

    /// Raft's ReadIndex: waits until this replica has committed every write that was acknowledged so far.
    pub(crate) async fn await_read_index(&self) -> Result<()> {
        match self.partition.readable() {
            None => Ok(()),
            Some(readable) => readable.await.map_err(|_| self.cannot_serve_error()),
        }
    }

    /// The error of a request that has had no effect, because this replica has failed or was removed. After a reassignment the request
    /// is routed again.
    pub(crate) fn cannot_serve_error(&self) -> Error {
        match self.is_replicated() && self.partition.out_of_service().is_none() {
            true => replica_removed_error(&self.partition),
            false => self.out_of_service_error(),
        }
    }

    /// Confirms that this node is still the leader of this epoch, so that its earlier reads are linearizable.
    pub(crate) async fn confirm_leadership(&self, write_epoch: i64) -> Result<()> {
        if !self.is_replicated() {
            return Ok(());
        }
        let epoch = i32::try_from(write_epoch).unwrap_or(-1);
        let confirmed = self.partition.confirm_lead_in(epoch).await;
        confirmed.map_err(|_| self.leader_changed_error())
    }

    pub(crate) fn not_leader(&self) -> Error {
        Error::Elsewhere(format!("another node leads {}: retry", self.partition))
    }

    /// The error for a write that a new leader has discarded.
    pub(crate) fn leader_changed_error(&self) -> Error {
        Error::Elsewhere(format!(
            "the leader of {} changed, and the write was not applied: retry",
            self.partition
        ))
    }

    /// Whether this node leads the partition with fewer than `min.insync.replicas` in-sync replicas.
    pub(crate) fn is_below_min_isr(&self) -> bool {
        self.partition.leader_epoch().is_some() && self.partition.lacks_replicas()
    }

    /// The error for a write whose outcome is unknown after a change of leader or the loss of an in-sync replica.
    pub(crate) fn in_doubt_error(&self) -> Error {
        let cause = match self.is_below_min_isr() {
            true => format!("{} fell below min.insync.replicas", self.partition),
            false => format!("the leader of {} changed", self.partition),
        };
        Error::Unavailable(format!(
            "{cause}, and the write may have been done: check before you retry"
        ))
    }
}
