//! A table whose partition has replicas on other nodes.
//!
//! Each replica has the table of all that is committed, and can be read. One of them leads: only there rows are written, and only that one
//! knows what is appended and may still be lost. That counts for one epoch.
//!
//! Invariants:
//! - what is checked before a write (the window, unique values) is of the epoch in which the write is appended, or nothing is;
//! - nobody is told anything that another leader may have overruled. Who reads any replica waits before, until that has all that anybody was
//!   told of ([`Table::fresh`]). Who is told what the leader knows, or is refused for it, waits behind that, until it is known that it led
//!   still ([`Table::still_in`]).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::Builder;

use model::{Error, Result};

use crate::block_on::block_on;
use crate::commit::Put;
use crate::{Table, Task};

/// In no epoch.
pub(crate) const NONE: i64 = -1;

impl Table {
    /// Whether other nodes have replicas, and may lead.
    pub(crate) fn has_company(&self) -> bool {
        self.partition.has_company()
    }

    /// Whether rows can be written here, with all that is appended being known.
    pub(crate) fn holds_office(&self) -> bool {
        !self.has_company()
            || self
                .partition
                .established_epoch()
                .is_some_and(|epoch| i64::from(epoch) == self.office())
    }

    pub(crate) fn office(&self) -> i64 {
        self.office.load(Ordering::Acquire)
    }

    /// Has the window begin anew where this node has been elected since. Answers the epoch in which rows are written. Only under the gate.
    pub(crate) fn take_office(&self) -> Result<Option<i32>, Put> {
        if !self.has_company() {
            return Ok(None);
        }
        let Some(epoch) = self.partition.established_epoch() else {
            return Err(match self.partition.leader_epoch() {
                // It is elected, and about to be able to.
                Some(_) => Put::Off,
                None => Put::Aside(self.led_elsewhere()),
            });
        };
        if self.office() == i64::from(epoch) {
            return Ok(Some(epoch));
        }
        // What others have written since has to be in the table before rows are compared with it.
        let end = self.reader.end_offset();
        self.window.lock().forget();
        self.own.forget();
        self.uniques.forget();
        self.leave_unwatched(0);
        self.watch_from(end);
        self.checked_from.store(end, Ordering::Release);
        self.office.store(i64::from(epoch), Ordering::Release);
        Ok(Some(epoch))
    }

    /// The same for who compares rows with what is there. Only under the gate.
    pub(crate) fn take_office_to_check(&self) -> Result<Option<i32>, Put> {
        let led = self.take_office()?;
        self.check_fenced()?;
        match self.has_company() && !self.knows_window() {
            true => Err(Put::Off),
            false => Ok(led),
        }
    }

    /// Whether it has all rows of transactions that earlier leaders have agreed to.
    pub(crate) fn check_fenced(&self) -> Result<(), Put> {
        self.post.as_ref().map_or(Ok(()), |post| post.check_fenced())
    }

    /// Waits until rows can be written here; an error if another node leads.
    pub(crate) async fn in_office(&self) -> Result<()> {
        while self.has_company() && !self.knows_window() || self.check_fenced().is_err() {
            let taken = {
                let _gate = self.gate.lock();
                self.take_office_to_check()
            };
            if let Err(put) = taken {
                self.wait_out(put).await?;
            }
        }
        Ok(())
    }

    /// Looks whether this node was elected.
    pub(crate) fn look_for_office(self: &Arc<Self>) {
        if self.holds_office() || self.partition.established_epoch().is_none() {
            return;
        }
        let is_taken = {
            let _gate = self.gate.lock();
            self.take_office().is_ok()
        };
        if is_taken && self.has_unique() {
            let table = self.clone();
            let tend = async move { table.tend_unique().await };
            // Else it is done with the next housekeeping.
            let _ = self.on_own_thread("weir-unique", Box::pin(tend));
        }
    }

    /// Begins work that may read all rows. In a cluster the network says where, which a simulation may be.
    pub(crate) fn on_own_thread(&self, name: &str, work: Task) -> std::io::Result<()> {
        match self.post.as_ref().and_then(|post| post.spread().ok()) {
            Some(spread) => spread.network.spawn_long(work),
            None => Builder::new()
                .name(name.to_owned())
                .spawn(move || block_on(work))
                .map(drop),
        }
    }

    /// Waits until all is committed here that anybody may have been told of by now.
    pub(crate) async fn fresh(&self) -> Result<()> {
        match self.partition.readable() {
            None => Ok(()),
            Some(told) => told.await.map_err(|_| match self.partition.out_of_service() {
                Some(_) => self.out_of_service(),
                None => Error::Unavailable(format!(
                    "{} has no leader that a majority of its replicas follows: try again when more of its nodes run",
                    self.partition
                )),
            }),
        }
    }

    /// Waits until it is known that nobody else has led since something was read here in this epoch: then it is what all others were told, too.
    pub(crate) async fn still_in(&self, office: i64) -> Result<()> {
        if !self.has_company() {
            return Ok(());
        }
        let epoch = i32::try_from(office).unwrap_or(-1);
        let told = self.partition.confirm_lead_in(epoch).await;
        told.map_err(|_| self.overruled())
    }

    pub(crate) fn led_elsewhere(&self) -> Error {
        Error::Elsewhere(format!("another node leads {}: try again", self.partition))
    }

    /// Another leader has written something else in the place of a write.
    pub(crate) fn overruled(&self) -> Error {
        Error::Elsewhere(format!(
            "another node leads {} since the write came, and it was not done: try again",
            self.partition
        ))
    }

    /// Another leader may have a write, or not.
    pub(crate) fn in_doubt(&self) -> Error {
        Error::Unavailable(format!(
            "another node leads {} since the write came, which may have been done: look before you repeat it",
            self.partition
        ))
    }
}
