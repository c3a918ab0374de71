//! The coordinator of one partition of `__transaction_state`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use storage::planted::{Bug, is_planted};

use super::decide::{self, DecisionInput, Step, TransactionRequest, TransactionResponse};
use super::entry::{Busy, Entry, Waiting};
use super::state::{Partitions, Producer, Status, Transaction};
use super::{TransactionConfig, record};
use crate::group::append_error;
use crate::machine::{AppendId, Effect, Now, Token};

const LOG_TARGET: &str = "broker::transaction::shard";

/// So long a request waits for what is under way for its id; then its client is told to ask again.
const PATIENCE_MS: u64 = 1_000;
/// So many wait for one id. A producer has a request for each broker.
const MAX_WAITING: usize = 64;
/// Before markers are ordered again: at first, and at most. The latter also after anything else that failed.
const FIRST_PAUSE_MS: u64 = 10;
const LONGEST_PAUSE_MS: u64 = 320;

/// The answer to a [`TransactionRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    /// What it says.
    pub result: Result<TransactionResponse, ResponseError>,
    /// Whether a record was committed for it. Else the coordinator may be none any more, and is to
    /// [confirm](crate::coordinator::Coordinator::confirm) it.
    pub is_written: bool,
}

/// What a shard cannot do itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Order {
    /// Have a marker committed in each of these partitions, and tell [`Shard::markers_written`].
    Markers {
        /// The transactional id.
        id: Arc<str>,
        /// Whom they name.
        producer: Producer,
        /// Commit, or abort.
        commits: bool,
        /// Whether their epoch is above that of the transaction's batches.
        bumps_epoch: bool,
        /// When it was decided, on the wall clock. All its markers have that time: by it a backup knows them for one transaction's.
        decided_ms: i64,
        /// Where.
        partitions: Partitions,
    },
    /// Get a producer id that nobody has had, and tell [`Shard::producer_id_came`].
    ProducerId {
        /// The transactional id.
        id: Arc<str>,
    },
}

/// All transactional ids of one partition. See the [module](super).
#[derive(Debug)]
pub struct Shard {
    pub(super) entries: BTreeMap<Arc<str>, Entry>,
    pub(super) timers: BTreeSet<(u64, Arc<str>)>,
    /// The sum of the entries'.
    pub(super) bytes: usize,
    /// The end of the committed records that the state contains.
    pub(super) applied: i64,
    pub(super) runtime: Runtime,
}

/// What the work on an entry acts on.
#[derive(Debug)]
pub(super) struct Runtime {
    pub(super) config: TransactionConfig,
    pub(super) now: Now,
    pub(super) is_time_agreed: bool,
    /// The appends under way, and the id that waits for each, if one does.
    pub(super) appends: BTreeMap<AppendId, Option<Arc<str>>>,
    last_append: u64,
    pub(super) effects: VecDeque<Effect<Reply>>,
    pub(super) orders: VecDeque<Order>,
}

impl Shard {
    /// A shard without ids.
    pub fn new(config: TransactionConfig) -> Self {
        Shard {
            entries: BTreeMap::new(),
            timers: BTreeSet::new(),
            bytes: 0,
            applied: 0,
            runtime: Runtime {
                config,
                now: Now::default(),
                is_time_agreed: true,
                appends: BTreeMap::new(),
                last_append: 0,
                effects: VecDeque::new(),
                orders: VecDeque::new(),
            },
        }
    }

    /// Handles a request about a transactional id.
    pub fn ask(&mut self, token: Token, id: &str, ask: TransactionRequest, now: Now) {
        if let Err(error) = self.runtime.config.check(id, &ask) {
            return self.runtime.refuse(token, error);
        }
        if !self.entries.contains_key(id) {
            self.entries.insert(id.into(), Entry::default());
        }
        self.change(id, now, |entry, runtime| match entry.waiting.len() {
            waiting if waiting >= MAX_WAITING || entry.is_stuck() => {
                runtime.refuse(token, ResponseError::ConcurrentTransactions)
            }
            _ => entry.waiting.push_back(Waiting {
                token,
                ask,
                until_ms: now.monotonic_ms.saturating_add(PATIENCE_MS),
            }),
        });
    }

    /// What has come of [`Order::Markers`]: these partitions have theirs, committed, or need none. The others are ordered again.
    pub fn markers_written(&mut self, id: &str, written: &Partitions, now: Now) {
        self.change(id, now, |entry, _| {
            assert!(matches!(entry.busy, Some(Busy::WritingMarkers)), "not ordered");
            entry.busy = None;
            entry
                .unmarked
                .retain(|partition| !written.contains(partition) && !is_planted(Bug::FailedMarkerCounts));
            if !entry.unmarked.is_empty() {
                let pause_ms = FIRST_PAUSE_MS << entry.tries.min(16);
                entry.due_ms = now.monotonic_ms.saturating_add(pause_ms.min(LONGEST_PAUSE_MS));
                entry.tries = entry.tries.saturating_add(1);
            }
        });
    }

    /// What has come of [`Order::ProducerId`].
    pub fn producer_id_came(&mut self, id: &str, new_id: Result<i64, ResponseError>, now: Now) {
        self.change(id, now, |entry, runtime| {
            assert!(matches!(entry.busy, Some(Busy::AllocatingProducerId)), "not ordered");
            entry.busy = None;
            match new_id {
                Ok(new_id) => entry.new_id = Some(new_id),
                Err(error) => runtime.failed(entry, error),
            }
        });
    }

    /// See [`Machine::appended`](crate::machine::Machine::appended).
    pub(super) fn take_result(&mut self, append: AppendId, result: Result<i64, ResponseError>, now: Now) {
        let Some(id) = self.runtime.appends.remove(&append) else {
            return;
        };
        if let Ok(offset) = result {
            self.applied = self.applied.max(offset + 1);
        }
        let Some(id) = id else { return };
        self.change(&id, now, |entry, runtime| {
            let Some(Busy::Writing { next, token }) = entry.busy.take() else {
                unreachable!("an id waits for its append");
            };
            let result = result.map_err(append_error);
            if let Some((token, next)) = token.zip(next.as_ref()) {
                runtime.reply(token, result.map(|_| next.successor().into()), true);
            }
            match result {
                Ok(_) => entry.set(next.map(|next| *next), &runtime.config, now),
                Err(error) => runtime.failed(entry, error),
            }
        });
    }

    /// What is stored of an id.
    pub fn get(&self, id: &str) -> Option<&Transaction> {
        self.entries.get(id)?.stored.as_ref()
    }

    /// What is stored of all, ordered by id.
    pub fn all(&self) -> impl Iterator<Item = (&Arc<str>, &Transaction)> {
        let entries = self.entries.iter();
        entries.filter_map(|(id, entry)| Some((id, entry.stored.as_ref()?)))
    }

    /// Changes an id, and lets it go on as far as it can.
    pub(super) fn change(&mut self, id: &str, now: Now, change: impl FnOnce(&mut Entry, &mut Runtime)) {
        let Some(id) = self.entries.get_key_value(id).map(|(id, _)| id.clone()) else {
            return;
        };
        let entry = self.entries.get_mut(&id).expect("just seen");
        self.runtime.now = now;
        change(entry, &mut self.runtime);
        while entry.busy.is_none() && self.runtime.go_on(&id, entry) {}
        while let Some(tired) = entry.waiting.pop_front_if(|it| it.until_ms <= now.monotonic_ms) {
            self.runtime.refuse(tired.token, ResponseError::ConcurrentTransactions);
        }
        if entry.waiting.is_empty() {
            // Most ids are idle.
            entry.waiting = VecDeque::new();
        }
        let deadline_ms = entry.deadline_ms();
        if entry.timer_ms != deadline_ms {
            if let Some(before) = std::mem::replace(&mut entry.timer_ms, deadline_ms) {
                self.timers.remove(&(before, id.clone()));
            }
            self.timers.extend(deadline_ms.map(|at| (at, id.clone())));
        }
        let bytes = if entry.is_vacant() { 0 } else { entry.weigh(&id) };
        self.bytes = self.bytes + bytes - std::mem::replace(&mut entry.bytes, bytes);
        if entry.is_vacant() {
            self.entries.remove(&id);
        }
    }
}

impl Runtime {
    /// Does the next thing for an id that has nothing under way. Whether there was one.
    fn go_on(&mut self, id: &Arc<str>, entry: &mut Entry) -> bool {
        let is_due = entry.due_ms <= self.now.monotonic_ms;
        let given = DecisionInput {
            now_ms: self.now.wall_ms,
            new_id: entry.new_id,
        };
        match (&entry.stored, entry.waiting.front()) {
            (Some(stored), _) if stored.status.is_prepared() => {
                if is_due {
                    self.finish(id, entry);
                }
                return is_due;
            }
            (Some(stored), _) if stored.status == Status::Ongoing && is_due => {
                if std::mem::replace(&mut entry.tries, 1) == 0 {
                    tracing::info!(target: LOG_TARGET, transactional_id = &**id, "transaction timed out");
                }
                let step = decide::abort(stored, given);
                self.take_step(id, entry, step);
            }
            (stored, Some(first)) => {
                let step = decide::decide(stored.as_ref(), &first.ask, given);
                self.take_step(id, entry, step);
            }
            (Some(_), None) if is_due => self.write(id, entry, None, None),
            (_, None) => return false,
        }
        true
    }

    fn take_step(&mut self, id: &Arc<str>, entry: &mut Entry, step: Step) {
        let mut first = || entry.waiting.pop_front().expect("a request was decided").token;
        match step {
            Step::Answer(result) => self.reply(first(), result, false),
            Step::Write(next) => {
                let token = first();
                self.write(id, entry, Some(next), Some(token));
            }
            Step::AbortFirst(next) => self.write(id, entry, Some(next), None),
            Step::NeedsId => {
                entry.busy = Some(Busy::AllocatingProducerId);
                self.orders.push_back(Order::ProducerId { id: id.clone() });
            }
        }
    }

    /// Orders the markers that a decided transaction lacks, or completes it.
    fn finish(&mut self, id: &Arc<str>, entry: &mut Entry) {
        let decided = entry.stored.as_ref().expect("it is prepared");
        if entry.unmarked.is_empty() {
            let complete = decided.completed(self.now.wall_ms);
            self.append(id, Some(&complete), None);
            return entry.set(Some(complete), &self.config, self.now);
        }
        self.orders.push_back(Order::Markers {
            id: id.clone(),
            producer: match is_planted(Bug::MarkersNameNextId) {
                true => decided.successor(),
                false => decided.producer,
            },
            commits: decided.status == Status::PrepareCommit,
            bumps_epoch: decided.bumps_epoch,
            decided_ms: decided.updated_ms,
            partitions: entry.unmarked.clone(),
        });
        entry.busy = Some(Busy::WritingMarkers);
    }

    fn write(&mut self, id: &Arc<str>, entry: &mut Entry, next: Option<Transaction>, token: Option<Token>) {
        // It may be in the record, and serves once.
        entry.new_id = None;
        self.append(id, next.as_ref(), Some(id.clone()));
        entry.busy = Some(Busy::Writing {
            next: next.map(Box::new),
            token,
        });
    }

    fn append(&mut self, id: &str, next: Option<&Transaction>, awaited_by: Option<Arc<str>>) {
        self.last_append += 1;
        let append = AppendId(self.last_append);
        self.appends.insert(append, awaited_by);
        self.effects.push_back(Effect::Append {
            id: append,
            records: vec![(record::key(id), next.map(record::value))],
        });
    }

    /// What was under way has failed: who waits is told, and the coordinator's own act is put off.
    pub(super) fn failed(&mut self, entry: &mut Entry, error: ResponseError) {
        for waiting in entry.waiting.drain(..) {
            self.refuse(waiting.token, error);
        }
        entry.due_ms = entry.due_ms.max(self.now.monotonic_ms.saturating_add(LONGEST_PAUSE_MS));
    }

    pub(super) fn refuse(&mut self, token: Token, error: ResponseError) {
        self.reply(token, Err(error), false);
    }

    fn reply(&mut self, token: Token, result: Result<TransactionResponse, ResponseError>, is_written: bool) {
        let response = Reply { result, is_written };
        self.effects.push_back(Effect::Respond { token, response });
    }
}

impl TransactionConfig {
    /// What is wrong with a request whatever its id has stored, and wherever.
    ///
    /// # Errors
    /// INVALID_REQUEST for the id, INVALID_TRANSACTION_TIMEOUT.
    pub fn check(&self, id: &str, ask: &TransactionRequest) -> Result<(), ResponseError> {
        match ask {
            _ if id.is_empty() || id.len() > record::MAX_ID_BYTES => Err(ResponseError::InvalidRequest),
            TransactionRequest::Init { timeout_ms, .. } if !(1..=self.max_timeout_ms).contains(timeout_ms) => {
                Err(ResponseError::InvalidTransactionTimeout)
            }
            _ => Ok(()),
        }
    }
}
