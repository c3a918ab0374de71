//! A partition leader's state in two-phase commit: whether it may serve, and which transactions it has prepared.
//!
//! It is separate from the table, which need not be open if only Kafka producers write.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use consensus::AppendError;
use model::{Error, Result};
use node::Partition;
use parking_lot::Mutex;

use super::{Cluster, Table, not_running};
use crate::store::{Blocked, Decided, Lock};

/// Identifies one attempt of a transaction. Its rows carry it in a header.
pub(crate) type TxnId = u64;

/// So long producers wait for a fence, in milliseconds; then they are told to try again.
const PRODUCERS_WAIT_MS: u64 = 500;

/// The participant state of one replica.
pub(crate) struct Participant {
    pub(crate) cluster: Weak<Cluster>,
    pub(crate) partition: Arc<Partition>,
    pub(crate) state: Mutex<State>,
}

/// A time in which no hold is lost: an epoch of this node, or a part of it where the table is opened anew.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Term {
    pub(crate) epoch: i32,
    number: u64,
}

#[derive(Default)]
pub(crate) struct State {
    term: Option<Term>,
    terms: u64,
    since_ms: u64,
    /// What all wait for until the term's fence stands.
    shut: Option<Arc<Lock>>,
    held: Vec<Arc<PreparedPart>>,
}

/// A part of a transaction that this leader has voted for.
pub(crate) struct PreparedPart {
    pub(crate) mark: TxnId,
    pub(crate) since_ms: u64,
    pub(crate) table: Weak<Table>,
    pub(crate) hold: Arc<Lock>,
    pub(crate) rows: Option<Bytes>,
    /// They are appended once, however often that is asked for.
    pub(crate) appended: tokio::sync::Mutex<Option<Decided>>,
}

impl PreparedPart {
    fn release(&self) {
        if let Some(table) = self.table.upgrade() {
            table.release(&self.hold);
        }
        self.hold.is_over();
    }
}

impl State {
    fn end_term(&mut self) {
        self.term = None;
        self.held.drain(..).for_each(|held| held.release());
        if let Some(shut) = self.shut.take() {
            shut.is_over();
        }
    }
}

impl Participant {
    pub(crate) fn cluster(&self) -> Result<Arc<Cluster>> {
        self.cluster.upgrade().ok_or_else(not_running)
    }

    fn is_in_use(&self) -> bool {
        self.cluster.upgrade().is_some_and(|cluster| cluster.is_in_use())
    }

    /// The term in which it serves. A fence is begun where one is missing.
    pub(crate) fn term(self: &Arc<Self>) -> Result<Term, Blocked> {
        let cluster = self.cluster().map_err(Blocked::Failed)?;
        let mut state = self.state.lock();
        let epoch = self.partition.established_epoch();
        if state.term.map(|term| term.epoch) != epoch {
            state.end_term();
            if let Some(epoch) = epoch {
                let number = state.terms + 1;
                let term = Term { epoch, number };
                (state.term, state.terms, state.since_ms) = (Some(term), number, cluster.now_ms());
                state.shut = Some(Lock::new());
                cluster.network.spawn(cluster.clone().fence(self.clone(), term));
            }
        }
        match (state.term, &state.shut) {
            (Some(term), None) => Ok(term),
            (_, Some(shut)) => Err(Blocked::Lock(shut.clone())),
            (None, None) => Err(Blocked::Failed(cluster.leaderless(self.partition.id))),
        }
    }

    /// The same, after the wait for its fence.
    pub(crate) async fn serving(self: &Arc<Self>) -> Result<Term> {
        loop {
            match self.term() {
                Ok(term) => return Ok(term),
                Err(Blocked::Lock(shut)) => shut.over().await?,
                Err(_) => return Err(self.cluster()?.leaderless(self.partition.id)),
            }
        }
    }

    /// An error if a term is over.
    pub(crate) fn check(&self, term: Term) -> Result<()> {
        match self.state.lock().term == Some(term) && self.partition.leader_epoch() == Some(term.epoch) {
            true => Ok(()),
            false => Err(self.cluster()?.leaderless(self.partition.id)),
        }
    }

    /// Whether rows may be written, or read as the leader has them.
    pub(crate) fn check_fenced(self: &Arc<Self>) -> Result<(), Blocked> {
        match self.is_in_use() {
            true => self.term().map(drop),
            false => Ok(()),
        }
    }

    /// The same for a producer.
    pub(crate) fn let_in(self: &Arc<Self>) -> Result<(), AppendError> {
        let is_young = |cluster: Arc<Cluster>| cluster.now_ms() < self.state.lock().since_ms + PRODUCERS_WAIT_MS;
        self.check_fenced().map_err(|put| match put {
            Blocked::Lock(_) if self.cluster().is_ok_and(is_young) => AppendError::Held,
            Blocked::Lock(_) => AppendError::NotReady,
            _ => AppendError::NotLeader,
        })
    }

    /// The fence of a term stands; or it does not for now, which those are told who have waited.
    pub(crate) fn fenced(&self, term: Term, failure: Option<&Error>) {
        let mut state = self.state.lock();
        if state.term == Some(term)
            && let Some(shut) = std::mem::replace(&mut state.shut, failure.map(|_| Lock::new()))
        {
            failure.map_or_else(|| shut.is_over(), |error| shut.is_stuck(error));
        }
    }

    /// Its holds are gone: it serves again after another fence.
    pub(crate) fn end_term(&self) {
        self.state.lock().end_term();
    }

    /// Keeps a share until it is let go of, or the term ends.
    pub(crate) fn keep(&self, term: Term, held: PreparedPart) {
        let mut state = self.state.lock();
        match state.term == Some(term) {
            true => state.held.push(Arc::new(held)),
            false => held.release(),
        }
    }

    pub(crate) fn held(&self, is_meant: impl Fn(&PreparedPart) -> bool) -> Vec<Arc<PreparedPart>> {
        let state = self.state.lock();
        state.held.iter().filter(|held| is_meant(held)).cloned().collect()
    }

    /// Lets go of a share; whether it was held.
    pub(crate) fn let_go(&self, mark: TxnId) -> bool {
        let mut state = self.state.lock();
        let place = state.held.iter().position(|held| held.mark == mark);
        place.map(|place| state.held.remove(place).release()).is_some()
    }

    /// Lets the cleaner have all below an offset, unless a fence is looking for rows whose decision may be gone by now.
    pub(crate) fn let_clean(&self, below: i64) {
        let state = self.state.lock();
        if state.shut.is_none() {
            self.partition.keep_uncleaned(Some(below));
        }
    }
}
