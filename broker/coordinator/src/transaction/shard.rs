//! The coordinator of one partition of `__transaction_state`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use storage::planted::Bug;

use super::decide::{self, Decision, DecisionInput, TransactionRequest, TransactionResponse};
use super::entry::{Entry, InFlight, QueuedRequest};
use super::state::{Partitions, Producer, Status, Transaction};
use super::{TransactionConfig, record};
use crate::group::append_error;
use crate::machine::{AppendId, Effect, Now, Token};

/// How long a request waits for the id's operation in flight before it gets CONCURRENT_TRANSACTIONS.
const QUEUE_TIMEOUT_MS: u64 = 1_000;
/// Maximum number of queued requests per id. A producer can cause one from each broker.
const MAX_QUEUED_REQUESTS: usize = 64;
/// Initial and maximum backoff for resending markers. Other failures use the maximum.
const INITIAL_BACKOFF_MS: u64 = 10;
const MAX_BACKOFF_MS: u64 = 320;

/// The response to a [`TransactionRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    pub result: Result<TransactionResponse, ResponseError>,
    /// Whether the request committed a record. If not, the coordinator may have been deposed, and the caller must
    /// [confirm](crate::coordinator::Coordinator::confirm) its leadership.
    pub is_written: bool,
}

/// Asynchronous work that the shard delegates to the service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Order {
    /// Write a marker to each of these partitions, and report to [`Shard::markers_written`].
    Markers {
        /// The transactional id.
        id: Arc<str>,
        /// The producer id and epoch in the markers.
        producer: Producer,
        /// True to commit, false to abort.
        commits: bool,
        /// Whether the markers' epoch is higher than that of the transaction's batches.
        bumps_epoch: bool,
        /// Wall-clock time of the decision. All markers carry this timestamp, which lets a backup match them to one
        /// transaction.
        decided_ms: i64,
        partitions: Partitions,
    },
    /// Allocate an unused producer id, and report to [`Shard::on_producer_id`].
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
    /// Approximate memory of all entries.
    pub(super) bytes: usize,
    /// The offset after the last applied record.
    pub(super) applied: i64,
    pub(super) runtime: Runtime,
}

/// A shard's state other than its entries: settings, the time, pending appends and effects.
#[derive(Debug, Default)]
pub(super) struct Runtime {
    pub(super) config: TransactionConfig,
    pub(super) now: Now,
    pub(super) is_time_agreed: bool,
    /// The pending appends, each with the transactional id that waits for it, if any.
    pub(super) appends: BTreeMap<AppendId, Option<Arc<str>>>,
    last_append: u64,
    pub(super) effects: VecDeque<Effect<Reply>>,
    pub(super) orders: VecDeque<Order>,
}

impl Shard {
    pub fn new(config: TransactionConfig) -> Self {
        Shard {
            entries: BTreeMap::new(),
            timers: BTreeSet::new(),
            bytes: 0,
            applied: 0,
            runtime: Runtime {
                config,
                is_time_agreed: true,
                ..Runtime::default()
            },
        }
    }

    /// Handles a request about a transactional id.
    pub fn submit(&mut self, token: Token, id: &str, request: TransactionRequest, now: Now) {
        if let Err(error) = check_request(&self.runtime.config, id, &request) {
            return self.runtime.reject(token, error);
        }
        if !self.entries.contains_key(id) {
            self.entries.insert(id.into(), Entry::default());
        }
        self.update_entry(id, now, |entry, runtime| match entry.waiting.len() {
            waiting if waiting >= MAX_QUEUED_REQUESTS || entry.is_marker_delivery_stuck() => {
                runtime.reject(token, ResponseError::ConcurrentTransactions)
            }
            _ => entry.waiting.push_back(QueuedRequest {
                token,
                request,
                deadline_ms: now.monotonic_ms.saturating_add(QUEUE_TIMEOUT_MS),
            }),
        });
    }

    /// Reports the result of [`Order::Markers`]. `written` has the partitions that committed their marker or need none;
    /// the others are retried.
    pub fn markers_written(&mut self, id: &str, written: &Partitions, now: Now) {
        self.update_entry(id, now, |entry, _| {
            assert!(
                matches!(entry.in_flight, Some(InFlight::WritingMarkers)),
                "unrequested result"
            );
            entry.in_flight = None;
            entry
                .pending_markers
                .retain(|partition| !written.contains(partition) && !Bug::FailedMarkerCounts.is_planted());
            if !entry.pending_markers.is_empty() {
                let backoff_ms = INITIAL_BACKOFF_MS << entry.tries.min(16);
                entry.due_ms = now.monotonic_ms.saturating_add(backoff_ms.min(MAX_BACKOFF_MS));
                entry.tries = entry.tries.saturating_add(1);
            }
        });
    }

    /// Reports the result of [`Order::ProducerId`].
    pub fn on_producer_id(&mut self, id: &str, new_id: Result<i64, ResponseError>, now: Now) {
        self.update_entry(id, now, |entry, runtime| {
            assert!(
                matches!(entry.in_flight, Some(InFlight::AllocatingProducerId)),
                "unrequested result"
            );
            entry.in_flight = None;
            match new_id {
                Ok(new_id) => entry.new_id = Some(new_id),
                Err(error) => runtime.on_failure(entry, error),
            }
        });
    }

    /// See [`Machine::appended`](crate::machine::Machine::appended).
    pub(super) fn on_append_result(&mut self, append: AppendId, result: Result<i64, ResponseError>, now: Now) {
        let Some(id) = self.runtime.appends.remove(&append) else {
            return;
        };
        if let Ok(offset) = result {
            self.applied = self.applied.max(offset + 1);
        }
        let Some(id) = id else { return };
        self.update_entry(&id, now, |entry, runtime| {
            let Some(InFlight::Writing { next, token }) = entry.in_flight.take() else {
                unreachable!("the transactional id has no write in flight");
            };
            let result = result.map_err(append_error);
            if let Some((token, next)) = token.zip(next.as_ref()) {
                runtime.reply(token, result.map(|_| next.next_producer().into()), true);
            }
            match result {
                Ok(_) => entry.set_state(next.map(|next| *next), &runtime.config, now),
                Err(error) => runtime.on_failure(entry, error),
            }
        });
    }

    /// Returns the state of a transactional id.
    pub fn get(&self, id: &str) -> Option<&Transaction> {
        self.entries.get(id)?.stored.as_ref()
    }

    /// Returns the state of all transactional ids, sorted by id.
    pub fn all(&self) -> impl Iterator<Item = (&Arc<str>, &Transaction)> {
        let entries = self.entries.iter();
        entries.filter_map(|(id, entry)| Some((id, entry.stored.as_ref()?)))
    }

    /// Applies `change` to an entry, advances it as far as possible, and updates its timer and memory usage.
    pub(super) fn update_entry(&mut self, id: &str, now: Now, change: impl FnOnce(&mut Entry, &mut Runtime)) {
        let Some(id) = self.entries.get_key_value(id).map(|(id, _)| id.clone()) else {
            return;
        };
        let entry = self.entries.get_mut(&id).expect("the entry exists");
        self.runtime.now = now;
        change(entry, &mut self.runtime);
        while entry.in_flight.is_none() && self.runtime.run_next_action(&id, entry) {}
        while let Some(expired) = entry.waiting.pop_front_if(|it| it.deadline_ms <= now.monotonic_ms) {
            self.runtime
                .reject(expired.token, ResponseError::ConcurrentTransactions);
        }
        if entry.waiting.is_empty() {
            // Free the allocation, because most ids are idle.
            entry.waiting = VecDeque::new();
        }
        let deadline_ms = entry.deadline_ms();
        if entry.timer_ms != deadline_ms {
            if let Some(before) = std::mem::replace(&mut entry.timer_ms, deadline_ms) {
                self.timers.remove(&(before, id.clone()));
            }
            self.timers.extend(deadline_ms.map(|at| (at, id.clone())));
        }
        let bytes = if entry.is_unused() { 0 } else { entry.memory_bytes(&id) };
        self.bytes = self.bytes + bytes - std::mem::replace(&mut entry.bytes, bytes);
        if entry.is_unused() {
            self.entries.remove(&id);
        }
    }
}

impl Runtime {
    /// Performs the next action for an id with nothing in flight. Returns whether there was one.
    fn run_next_action(&mut self, id: &Arc<str>, entry: &mut Entry) -> bool {
        let is_due = entry.due_ms <= self.now.monotonic_ms;
        let input = DecisionInput {
            now_ms: self.now.wall_ms,
            new_id: entry.new_id,
        };
        match (&entry.stored, entry.waiting.front()) {
            (Some(stored), _) if stored.status.is_prepared() => {
                if is_due {
                    self.request_markers_or_complete(id, entry);
                }
                return is_due;
            }
            (Some(stored), _) if stored.status == Status::Ongoing && is_due => {
                if std::mem::replace(&mut entry.tries, 1) == 0 {
                    tracing::info!(transactional_id = &**id, "transaction timed out");
                }
                let decision = decide::abort(stored, input);
                self.apply_decision(id, entry, decision);
            }
            (stored, Some(first)) => {
                let decision = decide::decide(stored.as_ref(), &first.request, input);
                self.apply_decision(id, entry, decision);
            }
            (Some(_), None) if is_due => self.begin_state_write(id, entry, None, None),
            (_, None) => return false,
        }
        true
    }

    fn apply_decision(&mut self, id: &Arc<str>, entry: &mut Entry, decision: Decision) {
        let mut first = || entry.waiting.pop_front().expect("a request is queued").token;
        match decision {
            Decision::Respond(result) => self.reply(first(), result, false),
            Decision::Write(next) => {
                let token = first();
                self.begin_state_write(id, entry, Some(next), Some(token));
            }
            Decision::AbortFirst(next) => self.begin_state_write(id, entry, Some(next), None),
            Decision::NeedsId => {
                entry.in_flight = Some(InFlight::AllocatingProducerId);
                self.orders.push_back(Order::ProducerId { id: id.clone() });
            }
        }
    }

    /// Requests the missing markers of a prepared transaction, or completes it if there are none.
    fn request_markers_or_complete(&mut self, id: &Arc<str>, entry: &mut Entry) {
        let decided = entry.stored.as_ref().expect("the transaction is prepared");
        if entry.pending_markers.is_empty() {
            let complete = decided.completed(self.now.wall_ms);
            self.append(id, Some(&complete), None);
            return entry.set_state(Some(complete), &self.config, self.now);
        }
        self.orders.push_back(Order::Markers {
            id: id.clone(),
            producer: if !Bug::MarkersNameNextId.is_planted() {
                decided.producer
            } else {
                decided.next_producer()
            },
            commits: decided.status == Status::PrepareCommit,
            bumps_epoch: decided.bumps_epoch,
            decided_ms: decided.updated_ms,
            partitions: entry.pending_markers.clone(),
        });
        entry.in_flight = Some(InFlight::WritingMarkers);
    }

    fn begin_state_write(&mut self, id: &Arc<str>, entry: &mut Entry, next: Option<Transaction>, token: Option<Token>) {
        assert!(
            !entry.status().is_some_and(Status::is_prepared),
            "transaction {id} would change its outcome or its markers' timestamp after the decision"
        );
        if let Some(open) = entry.stored.as_ref().filter(|it| it.status == Status::Ongoing) {
            debug_assert!(
                next.as_ref()
                    .is_some_and(|it| it.partitions.is_superset(&open.partitions)),
                "transaction {id} would forget a partition that has no marker"
            );
        }
        // The record may use the allocated producer id, which must never be reused.
        entry.new_id = None;
        self.append(id, next.as_ref(), Some(id.clone()));
        entry.in_flight = Some(InFlight::Writing {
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
            records: vec![(record::encode_key(id), next.map(record::encode_value))],
        });
    }

    /// After a failed operation, rejects the queued requests and delays the next automatic action.
    pub(super) fn on_failure(&mut self, entry: &mut Entry, error: ResponseError) {
        for waiting in entry.waiting.drain(..) {
            self.reject(waiting.token, error);
        }
        entry.due_ms = entry.due_ms.max(self.now.monotonic_ms.saturating_add(MAX_BACKOFF_MS));
    }

    pub(super) fn reject(&mut self, token: Token, error: ResponseError) {
        self.reply(token, Err(error), false);
    }

    fn reply(&mut self, token: Token, result: Result<TransactionResponse, ResponseError>, is_written: bool) {
        let response = Reply { result, is_written };
        self.effects.push_back(Effect::Respond { token, response });
    }
}

/// Validates a request independently of any stored state.
///
/// # Errors
/// INVALID_REQUEST for the id, INVALID_TRANSACTION_TIMEOUT.
pub fn check_request(config: &TransactionConfig, id: &str, request: &TransactionRequest) -> Result<(), ResponseError> {
    match request {
        _ if id.is_empty() || id.len() > record::MAX_ID_BYTES => Err(ResponseError::InvalidRequest),
        TransactionRequest::Init { timeout_ms, .. } if !(1..=config.max_timeout_ms).contains(timeout_ms) => {
            Err(ResponseError::InvalidTransactionTimeout)
        }
        _ => Ok(()),
    }
}
