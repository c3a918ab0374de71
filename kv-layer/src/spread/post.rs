//! What a node knows of transactions while it leads a table's partition: whether it may serve, and what it holds.
//!
//! It is kept apart from the table, which need not be open where only producers write.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use consensus::{Append, AppendError};
use model::{Error, Result};
use node::{Gate, Partition};
use parking_lot::Mutex;
use storage::record_batch::ProducedBatch;

use super::message::Mark;
use super::{Spread, not_running};
use crate::commit::Put;
use crate::holds::Hold;
use crate::link::Link;
use crate::{Decided, Table};

/// So long producers wait for a fence, in milliseconds; then they are told to try again.
const PRODUCERS_WAIT_MS: u64 = 500;

/// That of one replica.
pub(crate) struct Post {
    spread: Weak<Spread>,
    pub(super) partition: Arc<Partition>,
    state: Mutex<State>,
}

/// A time in which no hold is lost: an epoch of this node, or a part of it where the table is opened anew.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Term {
    pub(super) epoch: i32,
    number: u64,
}

#[derive(Default)]
struct State {
    term: Option<Term>,
    terms: u64,
    since_ms: u64,
    /// What all wait for until the term's fence stands.
    shut: Option<Arc<Hold>>,
    held: Vec<Arc<Held>>,
}

/// A share that was agreed to.
pub(super) struct Held {
    pub(super) mark: Mark,
    pub(super) since_ms: u64,
    pub(super) table: Weak<Table>,
    pub(super) hold: Arc<Hold>,
    pub(super) rows: Option<Bytes>,
    /// They are appended once, however often that is asked for.
    pub(super) appended: tokio::sync::Mutex<Option<Decided>>,
}

impl Held {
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

impl Post {
    /// Producers pass it from now on.
    pub(super) fn new(spread: &Arc<Spread>, partition: &Arc<Partition>) -> Arc<Self> {
        let post = Arc::new(Post {
            spread: Arc::downgrade(spread),
            partition: partition.clone(),
            state: Mutex::default(),
        });
        partition.set_gate(Some(Link::without_table(&post)));
        post
    }

    pub(crate) fn spread(&self) -> Result<Arc<Spread>> {
        self.spread.upgrade().ok_or_else(not_running)
    }

    fn is_in_use(&self) -> bool {
        self.spread.upgrade().is_some_and(|spread| spread.is_in_use())
    }

    /// The term in which it serves. A fence is begun where one is missing.
    pub(super) fn term(self: &Arc<Self>) -> Result<Term, Put> {
        let spread = self.spread().map_err(Put::Aside)?;
        let mut state = self.state.lock();
        let epoch = self.partition.established_epoch();
        if state.term.map(|term| term.epoch) != epoch {
            state.end_term();
            if let Some(epoch) = epoch {
                let number = state.terms + 1;
                let term = Term { epoch, number };
                (state.term, state.terms, state.since_ms) = (Some(term), number, spread.now_ms());
                state.shut = Some(Hold::new());
                spread.network.spawn(spread.clone().fence(self.clone(), term));
            }
        }
        match (state.term, &state.shut) {
            (Some(term), None) => Ok(term),
            (_, Some(shut)) => Err(Put::Behind(shut.clone())),
            (None, None) => Err(Put::Aside(spread.leaderless(self.partition.id))),
        }
    }

    /// The same, after the wait for its fence.
    pub(super) async fn serving(self: &Arc<Self>) -> Result<Term> {
        loop {
            match self.term() {
                Ok(term) => return Ok(term),
                Err(Put::Behind(shut)) => shut.over().await?,
                Err(_) => return Err(self.spread()?.leaderless(self.partition.id)),
            }
        }
    }

    /// An error if a term is over.
    pub(super) fn check(&self, term: Term) -> Result<()> {
        match self.state.lock().term == Some(term) && self.partition.leader_epoch() == Some(term.epoch) {
            true => Ok(()),
            false => Err(self.spread()?.leaderless(self.partition.id)),
        }
    }

    /// Whether rows may be written, or read as the leader has them.
    pub(crate) fn check_fenced(self: &Arc<Self>) -> Result<(), Put> {
        match self.is_in_use() {
            true => self.term().map(drop),
            false => Ok(()),
        }
    }

    /// The same for a producer.
    pub(crate) fn let_in(self: &Arc<Self>) -> Result<(), AppendError> {
        let is_young = |spread: Arc<Spread>| spread.now_ms() < self.state.lock().since_ms + PRODUCERS_WAIT_MS;
        self.check_fenced().map_err(|put| match put {
            Put::Behind(_) if self.spread().is_ok_and(is_young) => AppendError::Held,
            Put::Behind(_) => AppendError::NotReady,
            _ => AppendError::NotLeader,
        })
    }

    /// The fence of a term stands; or it does not for now, which those are told who have waited.
    pub(super) fn fenced(&self, term: Term, failure: Option<&Error>) {
        let mut state = self.state.lock();
        if state.term == Some(term)
            && let Some(shut) = std::mem::replace(&mut state.shut, failure.map(|_| Hold::new()))
        {
            failure.map_or_else(|| shut.is_over(), |error| shut.is_stuck(error));
        }
    }

    /// Its holds are gone: it serves again after another fence.
    pub(crate) fn end_term(&self) {
        self.state.lock().end_term();
    }

    /// Keeps a share until it is let go of, or the term ends.
    pub(super) fn keep(&self, term: Term, held: Held) {
        let mut state = self.state.lock();
        match state.term == Some(term) {
            true => state.held.push(Arc::new(held)),
            false => held.release(),
        }
    }

    pub(super) fn held(&self, is_meant: impl Fn(&Held) -> bool) -> Vec<Arc<Held>> {
        let state = self.state.lock();
        state.held.iter().filter(|held| is_meant(held)).cloned().collect()
    }

    /// Lets go of a share; whether it was held.
    pub(super) fn let_go(&self, mark: Mark) -> bool {
        let mut state = self.state.lock();
        let place = state.held.iter().position(|held| held.mark == mark);
        place.map(|place| state.held.remove(place).release()).is_some()
    }

    /// Lets the cleaner have all below an offset, unless a fence is looking for rows whose decision may be gone by now.
    pub(super) fn let_clean(&self, below: i64) {
        let state = self.state.lock();
        if state.shut.is_none() {
            self.partition.keep_uncleaned(Some(below));
        }
    }
}

/// Appends a producer's batch where no table is behind `gate`.
pub(crate) fn append_past(
    post: &Weak<Post>,
    gate: &dyn Gate,
    partition: &Partition,
    batch: &ProducedBatch,
    now_ms: i64,
) -> Result<Append, AppendError> {
    // A marker changes no row that a fence is about.
    let Some(post) = post.upgrade().filter(|_| !batch.header.attributes.is_control()) else {
        return partition.append_past(gate, batch, now_ms);
    };
    let led = partition.leader_epoch().ok_or(AppendError::NotLeader)?;
    post.let_in()?;
    partition.append_past_in(gate, batch, Some(led), now_ms)
}
