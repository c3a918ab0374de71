//! Leadership of a replicated partition.
//!
//! Every replica has a readable table of all committed records. Only the leader writes, and only it knows the records that are appended
//! but uncommitted. That knowledge is valid for one epoch.
//!
//! Invariants:
//! - the state that a write is validated against (pending records, unique values) belongs to the epoch in which it is appended;
//! - no client sees a result that another leader may have overruled. A read on any replica first waits until the replica has every
//!   acknowledged write ([`Table::fresh`]). A result that depends on the leader's uncommitted state, a rejection included, is returned
//!   only after the leadership is confirmed ([`Table::confirm_leadership`]).

use std::sync::atomic::Ordering;

use model::{Error, Result};
use node::Partition;

use super::Table;
use crate::runtime::{Task, on_own_thread};
use crate::store::Blocked;

/// In no epoch.
pub(crate) const NO_EPOCH: i64 = -1;

pub(crate) fn removed(partition: &Partition) -> Error {
    Error::Elsewhere(format!("this node no longer has a replica of {partition}: retry"))
}

impl Table {
    /// Whether other nodes have replicas, and may lead.
    pub(crate) fn has_company(&self) -> bool {
        self.partition.has_company()
    }

    /// Whether rows can be written here, with all that is appended being known.
    pub(crate) fn is_ready_leader(&self) -> bool {
        !self.has_company() || self.partition.established_epoch().map(i64::from) == Some(self.write_epoch())
    }

    pub(crate) fn write_epoch(&self) -> i64 {
        self.write_epoch.load(Ordering::Acquire)
    }

    /// Has the window begin anew where this node has been elected since. Answers the epoch in which rows are written. Only under the gate.
    pub(crate) fn assume_leadership(&self) -> Result<Option<i32>, Blocked> {
        if !self.has_company() {
            return Ok(None);
        }
        let Some(epoch) = self.partition.established_epoch() else {
            return Err(match self.partition.leader_epoch() {
                // It is elected, and about to be able to.
                Some(_) => Blocked::Retry,
                None => Blocked::Failed(self.led_elsewhere()),
            });
        };
        if self.write_epoch() == i64::from(epoch) {
            return Ok(Some(epoch));
        }
        // What others have written since has to be in the table before rows are compared with it.
        let end = self.reader.end_offset();
        self.pending.lock().forget();
        self.own.forget();
        self.uniques.forget();
        self.leave_unwatched(0);
        self.watch_from(end);
        self.checked_from.store(end, Ordering::Release);
        self.write_epoch.store(i64::from(epoch), Ordering::Release);
        Ok(Some(epoch))
    }

    /// The same for who compares rows with what is there. Only under the gate.
    pub(crate) fn lead_for_checks(&self) -> Result<Option<i32>, Blocked> {
        let led = self.assume_leadership()?;
        self.check_fenced()?;
        match self.has_company() && !self.knows_pending() {
            true => Err(Blocked::Retry),
            false => Ok(led),
        }
    }

    /// Whether it has all rows of transactions that earlier leaders have agreed to.
    pub(crate) fn check_fenced(&self) -> Result<(), Blocked> {
        self.participant
            .as_ref()
            .map_or(Ok(()), |participant| participant.check_fenced())
    }

    /// Waits until rows can be written here; an error if another node leads.
    pub(crate) async fn await_leadership(&self) -> Result<()> {
        while self.has_company() && !self.knows_pending() || self.check_fenced().is_err() {
            let taken = {
                let _gate = self.gate.lock();
                self.lead_for_checks()
            };
            if let Err(put) = taken {
                self.wait_out(put).await?;
            }
        }
        Ok(())
    }

    /// Begins work that may read all rows. In a cluster the network says where, which a simulation may be.
    pub(crate) fn on_own_thread(&self, name: &str, work: Task) -> std::io::Result<()> {
        match self.participant.as_ref().and_then(|it| it.cluster().ok()) {
            Some(cluster) => cluster.network.spawn_long(work),
            None => on_own_thread(name, work),
        }
    }

    /// Waits until all is committed here that anybody may have been told of by now.
    pub(crate) async fn fresh(&self) -> Result<()> {
        match self.partition.readable() {
            None => Ok(()),
            Some(told) => told.await.map_err(|_| self.cannot_serve()),
        }
    }

    /// The error of a request that has had no effect, because this replica has failed or was removed. After a reassignment the request
    /// is routed again.
    pub(crate) fn cannot_serve(&self) -> Error {
        match self.has_company() && self.partition.out_of_service().is_none() {
            true => removed(&self.partition),
            false => self.out_of_service(),
        }
    }

    /// Waits until it is known that nobody else has led since something was read here in this epoch: then it is what all others were told, too.
    pub(crate) async fn confirm_leadership(&self, write_epoch: i64) -> Result<()> {
        if !self.has_company() {
            return Ok(());
        }
        let epoch = i32::try_from(write_epoch).unwrap_or(-1);
        let told = self.partition.confirm_lead_in(epoch).await;
        told.map_err(|_| self.overruled())
    }

    pub(crate) fn led_elsewhere(&self) -> Error {
        Error::Elsewhere(format!("another node leads {}: retry", self.partition))
    }

    /// Another leader has written something else in the place of a write.
    pub(crate) fn overruled(&self) -> Error {
        Error::Elsewhere(format!(
            "the leader of {} changed, and the write was not applied: retry",
            self.partition
        ))
    }

    /// Another leader may have a write, or not.
    pub(crate) fn in_doubt(&self) -> Error {
        Error::Unavailable(format!(
            "the leader of {} changed, and the write may have been done: check before you retry",
            self.partition
        ))
    }
}
