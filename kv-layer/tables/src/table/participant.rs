//! A partition leader's state in two-phase commit: whether it may serve, and which transactions it has prepared.
//!
//! It is separate from the table, which need not be open if only Kafka producers write.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use consensus::AppendError;
use model::{Error, Result};
use node::Partition;
use parking_lot::Mutex;

use super::{Cluster, Table, not_running_error};
use crate::store::{Blocked, Decided, Lock};

/// Identifies one attempt of a transaction. Its rows carry it in a header.
pub(crate) type TxnId = u64;

/// How long producers wait for a fence to complete before they get a retriable error.
const PRODUCER_FENCE_WAIT_MS: u64 = 500;

/// The participant state of one replica.
pub(crate) struct Participant {
    pub(crate) cluster: Weak<Cluster>,
    pub(crate) partition: Arc<Partition>,
    pub(crate) state: Mutex<State>,
}

/// A period in which no lock is lost: one leader epoch of this node, or part of one if the table is reopened.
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
    /// Blocks all requests until the term's fence is complete.
    fence: Option<Arc<Lock>>,
    prepared: Vec<Arc<PreparedPart>>,
}

/// A part of a transaction that this leader has voted for.
pub(crate) struct PreparedPart {
    pub(crate) txn_id: TxnId,
    pub(crate) since_ms: u64,
    pub(crate) table: Weak<Table>,
    pub(crate) lock: Arc<Lock>,
    pub(crate) rows: Option<Bytes>,
    /// Ensures that the rows are appended only once, even if the request is retried.
    pub(crate) appended: tokio::sync::Mutex<Option<Decided>>,
}

impl PreparedPart {
    fn release(&self) {
        if let Some(table) = self.table.upgrade() {
            table.release(&self.lock);
        }
        self.lock.release();
    }
}

impl State {
    fn end_term(&mut self) {
        self.term = None;
        self.prepared.drain(..).for_each(|prepared| prepared.release());
        if let Some(fence) = self.fence.take() {
            fence.release();
        }
    }
}

impl Participant {
    pub(crate) fn cluster(&self) -> Result<Arc<Cluster>> {
        self.cluster.upgrade().ok_or_else(not_running_error)
    }

    /// The current term, if its fence is complete. Starts the fence of a new term.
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
                state.fence = Some(Lock::new());
                cluster.network.spawn(cluster.clone().fence(self.clone(), term));
            }
        }
        match (state.term, &state.fence) {
            (Some(term), None) => Ok(term),
            (_, Some(fence)) => Err(Blocked::Lock(fence.clone())),
            (None, None) => Err(Blocked::Failed(cluster.no_leader_error(self.partition.id))),
        }
    }

    /// Like [`Participant::term`], but waits for the fence.
    pub(crate) async fn await_term(self: &Arc<Self>) -> Result<Term> {
        loop {
            match self.term() {
                Ok(term) => return Ok(term),
                Err(Blocked::Lock(fence)) => fence.wait().await?,
                Err(_) => return Err(self.cluster()?.no_leader_error(self.partition.id)),
            }
        }
    }

    /// Fails if the term has ended.
    pub(crate) fn check_term(&self, term: Term) -> Result<()> {
        match self.state.lock().term == Some(term) && self.partition.leader_epoch() == Some(term.epoch) {
            true => Ok(()),
            false => Err(self.cluster()?.no_leader_error(self.partition.id)),
        }
    }

    /// Blocks writes and leader reads until the fence is complete.
    pub(crate) fn check_fence_complete(self: &Arc<Self>) -> Result<(), Blocked> {
        match self.cluster.upgrade().is_some_and(|it| it.is_two_phase_enabled()) {
            true => self.term().map(drop),
            false => Ok(()),
        }
    }

    /// Like [`Participant::check_fence_complete`], with the errors for a Kafka producer.
    pub(crate) fn admit_producer(self: &Arc<Self>) -> Result<(), AppendError> {
        let is_recent = |cluster: Arc<Cluster>| cluster.now_ms() < self.state.lock().since_ms + PRODUCER_FENCE_WAIT_MS;
        self.check_fence_complete().map_err(|blocked| match blocked {
            Blocked::Lock(_) if self.cluster().is_ok_and(is_recent) => AppendError::Held,
            Blocked::Lock(_) => AppendError::NotReady,
            _ => AppendError::NotLeader,
        })
    }

    /// Completes a term's fence, or reports a failed attempt to the current waiters.
    pub(crate) fn finish_fence(&self, term: Term, failure: Option<&Error>) {
        let mut state = self.state.lock();
        if state.term == Some(term)
            && let Some(fence) = std::mem::replace(&mut state.fence, failure.map(|_| Lock::new()))
        {
            failure.map_or_else(|| fence.release(), |error| fence.set_stalled(error));
        }
    }

    /// Releases all locks. The partition serves again after a new fence.
    pub(crate) fn end_term(&self) {
        self.state.lock().end_term();
    }

    /// Keeps a prepared part until it is released or the term ends.
    pub(crate) fn add_prepared(&self, term: Term, part: PreparedPart) {
        let mut state = self.state.lock();
        match state.term == Some(term) {
            true => state.prepared.push(Arc::new(part)),
            false => part.release(),
        }
    }

    pub(crate) fn find_prepared_parts(&self, is_match: impl Fn(&PreparedPart) -> bool) -> Vec<Arc<PreparedPart>> {
        let state = self.state.lock();
        state
            .prepared
            .iter()
            .filter(|prepared| is_match(prepared))
            .cloned()
            .collect()
    }

    /// Releases a transaction's prepared part. Returns whether there was one.
    pub(crate) fn release(&self, txn_id: TxnId) -> bool {
        let mut state = self.state.lock();
        let position = state.prepared.iter().position(|part| part.txn_id == txn_id);
        position
            .map(|position| state.prepared.remove(position).release())
            .is_some()
    }

    /// Allows compaction below an offset. Does nothing while a fence is running, because the fence may still search the
    /// log for the rows of a decision that has since been deleted.
    pub(crate) fn allow_compaction(&self, below: i64) {
        let state = self.state.lock();
        if state.fence.is_none() {
            self.partition.keep_uncleaned(Some(below));
        }
    }
}
