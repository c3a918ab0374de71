//! What a request makes of a transactional id. No markers are owed for it, and no change is under way.
//!
//! Deviations from Kafka, which its clients cannot tell from a retry of their own:
//! - InitProducerId aborts what is open and is answered afterwards, not with CONCURRENT_TRANSACTIONS.
//! - One that names an epoch which is over is fenced at once, and leaves its successor's transaction alone.
//! - An end of version 2 is no repeat of one that took no epoch: its sender is fenced, and does not learn its successor's epoch.
//! - The coordinator's own aborts are those of version 2 at any `transaction.version`: after a time-out a producer may ask for its next epoch.

use kafka_protocol::ResponseError;
use storage::planted::{Bug, is_planted};

use super::state::{Partitions, Producer, Status, Transaction};

/// A request about one transactional id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransactionRequest {
    /// InitProducerId: a new epoch, which fences all before it.
    Init {
        /// `transaction.timeout.ms`.
        timeout_ms: i32,
        /// Who the client was, if it goes on after an error.
        known: Option<Producer>,
    },
    /// These partitions are part of the transaction, which begins with that.
    Add {
        /// Who asks.
        producer: Producer,
        /// The partitions.
        partitions: Partitions,
        /// Whether he speaks version 2.
        bumps_epoch: bool,
    },
    /// Whether these partitions are part of an open transaction.
    Verify {
        /// Who wants to write.
        producer: Producer,
        /// The partitions.
        partitions: Partitions,
    },
    /// EndTxn.
    End {
        /// Who asks.
        producer: Producer,
        /// Commit, or abort.
        commits: bool,
        /// Whether he speaks version 2: the end takes an epoch, so that nothing of this transaction reaches the next.
        bumps_epoch: bool,
    },
}

/// The response to a successful request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionResponse {
    /// Who the client is from now on.
    pub producer: Producer,
    /// Of [`TransactionRequest::Verify`]: the partitions that are not part of the transaction.
    pub unlisted: Partitions,
}

impl From<Producer> for TransactionResponse {
    fn from(producer: Producer) -> Self {
        TransactionResponse {
            producer,
            unlisted: Partitions::new(),
        }
    }
}

/// What is to be done.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Nothing changes.
    Answer(Result<TransactionResponse, ResponseError>),
    /// This is stored, and then its [successor](Transaction::successor) granted.
    Write(Transaction),
    /// This is stored and completed; then the request is decided again.
    AbortFirst(Transaction),
    /// It is decided again when there is a new producer id.
    NeedsId,
}

/// The inputs of a decision besides the request.
#[derive(Debug, Clone, Copy)]
pub(super) struct DecisionInput {
    /// The wall clock.
    pub(super) now_ms: i64,
    /// A producer id that nobody has had.
    pub(super) new_id: Option<i64>,
}

fn refuse(error: ResponseError) -> Step {
    Step::Answer(Err(error))
}

/// Decides a request about an id, of which `known` is stored.
pub(super) fn decide(known: Option<&Transaction>, ask: &TransactionRequest, given: DecisionInput) -> Step {
    assert!(known.is_none_or(|known| !known.status.is_prepared()));
    match (known, ask) {
        (None, TransactionRequest::Init { timeout_ms, .. }) => with_new_id(None, *timeout_ms, given),
        (None, _) => refuse(ResponseError::InvalidProducerIdMapping),
        (Some(stored), TransactionRequest::Init { timeout_ms, known }) => init(stored, *known, *timeout_ms, given),
        (
            Some(stored),
            TransactionRequest::Add {
                producer,
                partitions,
                bumps_epoch,
            },
        ) => check(stored, *producer).map_or_else(refuse, |()| add(stored, partitions, *bumps_epoch, given)),
        (Some(stored), TransactionRequest::Verify { producer, partitions }) => {
            Step::Answer(check(stored, *producer).map(|()| {
                TransactionResponse {
                    producer: *producer,
                    unlisted: (partitions.difference(&stored.partitions))
                        .filter(|_| !is_planted(Bug::UnlistedVouchedFor))
                        .cloned()
                        .collect(),
                }
            }))
        }
        (
            Some(stored),
            &TransactionRequest::End {
                producer,
                commits,
                bumps_epoch,
            },
        ) => match bumps_epoch {
            true => end_with_epoch(stored, producer, commits, given),
            false => check(stored, producer).map_or_else(refuse, |()| end_in_epoch(stored, commits, given)),
        },
    }
}

/// The coordinator's own end of an open transaction: its producer is fenced.
pub(super) fn abort(open: &Transaction, given: DecisionInput) -> Step {
    if is_planted(Bug::TimeOutKeepsEpoch) {
        return Step::AbortFirst(prepare(open, false, given));
    }
    prepare_with_epoch(open, false, given).map_or(Step::NeedsId, Step::AbortFirst)
}

/// Whether it is the producer of this id.
fn check(stored: &Transaction, producer: Producer) -> Result<(), ResponseError> {
    if stored.producer.id != producer.id {
        Err(ResponseError::InvalidProducerIdMapping)
    } else if stored.producer.epoch != producer.epoch {
        Err(ResponseError::ProducerFenced)
    } else {
        Ok(())
    }
}

fn init(stored: &Transaction, known: Option<Producer>, timeout_ms: i32, given: DecisionInput) -> Step {
    let current = stored.producer;
    let is_open = stored.status == Status::Ongoing;
    let empty = |producer| Step::Write(Transaction::empty(producer, known, timeout_ms, given.now_ms));
    match known {
        // It has missed an answer.
        Some(known) if Some(known) == stored.previous && !is_open => empty(current),
        Some(known) if known != current => refuse(ResponseError::ProducerFenced),
        _ if is_open && !is_planted(Bug::SuccessorLeavesOpen) => abort(stored, given),
        _ if is_planted(Bug::SuccessorSharesEpoch) => empty(current),
        _ if current.is_exhausted() => with_new_id(known, timeout_ms, given),
        _ => empty(current.bumped()),
    }
}

fn with_new_id(previous: Option<Producer>, timeout_ms: i32, given: DecisionInput) -> Step {
    given.new_id.map_or(Step::NeedsId, |id| {
        Step::Write(Transaction::empty(
            Producer::first(id),
            previous,
            timeout_ms,
            given.now_ms,
        ))
    })
}

fn add(stored: &Transaction, partitions: &Partitions, bumps_epoch: bool, given: DecisionInput) -> Step {
    let is_open = stored.status == Status::Ongoing;
    if is_open && partitions.is_subset(&stored.partitions) {
        return Step::Answer(Ok(stored.producer.into()));
    }
    Step::Write(Transaction {
        // Who adds has heard of its epoch.
        previous: None,
        status: Status::Ongoing,
        partitions: match is_planted(Bug::AddForgetsPartitions) {
            true => partitions.clone(),
            false => stored.partitions.union(partitions).cloned().collect(),
        },
        started_ms: if is_open { stored.started_ms } else { given.now_ms },
        updated_ms: given.now_ms,
        bumps_epoch,
        ..*stored
    })
}

/// Before version 2 a repeat is told from the next transaction's end only by whether one is open.
fn end_in_epoch(stored: &Transaction, commits: bool, given: DecisionInput) -> Step {
    match (stored.status, commits) {
        (Status::Ongoing, _) => Step::Write(prepare(stored, commits, given)),
        (Status::CompleteCommit, true) | (Status::CompleteAbort, false) => Step::Answer(Ok(stored.producer.into())),
        _ => refuse(ResponseError::InvalidTxnState),
    }
}

fn end_with_epoch(stored: &Transaction, producer: Producer, commits: bool, given: DecisionInput) -> Step {
    let is_complete = matches!(stored.status, Status::CompleteCommit | Status::CompleteAbort);
    if is_complete
        && (stored.previous == Some(producer) || (stored.bumps_epoch && is_before(producer, stored.producer)))
    {
        return match (stored.status == Status::CompleteCommit) == commits || is_planted(Bug::AbortTakenForRepeat) {
            true => Step::Answer(Ok(stored.producer.into())),
            false => refuse(ResponseError::InvalidTxnState),
        };
    }
    let is_let_in = is_planted(Bug::LateEndHitsNext) && is_before(producer, stored.producer);
    match check(stored, if is_let_in { stored.producer } else { producer }) {
        Err(error) => refuse(error),
        // An abort takes an epoch even where nothing is open: a batch may be on its way.
        Ok(()) if commits && stored.status != Status::Ongoing => refuse(ResponseError::InvalidTxnState),
        Ok(()) => prepare_with_epoch(stored, commits, given).map_or(Step::NeedsId, Step::Write),
    }
}

/// Whether one is the other's id, an epoch earlier.
fn is_before(one: Producer, other: Producer) -> bool {
    one.id == other.id && one.epoch.checked_add(1) == Some(other.epoch)
}

fn prepare(stored: &Transaction, commits: bool, given: DecisionInput) -> Transaction {
    let is_open = stored.status == Status::Ongoing;
    Transaction {
        status: if commits {
            Status::PrepareCommit
        } else {
            Status::PrepareAbort
        },
        started_ms: if is_open { stored.started_ms } else { given.now_ms },
        updated_ms: given.now_ms,
        bumps_epoch: false,
        ..stored.clone()
    }
}

/// `None`: the epochs are used up, and there is no new id.
fn prepare_with_epoch(stored: &Transaction, commits: bool, given: DecisionInput) -> Option<Transaction> {
    let next_id = match stored.producer.is_exhausted() {
        true => Some(given.new_id?),
        false => None,
    };
    Some(Transaction {
        producer: stored.producer.bumped(),
        previous: Some(stored.producer),
        next_id,
        bumps_epoch: true,
        ..prepare(stored, commits, given)
    })
}
