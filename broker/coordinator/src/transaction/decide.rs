//! State transitions of a transactional id. Called only if the id has no pending markers and no change in flight.
//!
//! Deviations from Kafka, which clients cannot distinguish from their own retries:
//! - InitProducerId aborts an open transaction and responds afterwards, instead of returning CONCURRENT_TRANSACTIONS.
//! - InitProducerId with a stale epoch is fenced immediately, without aborting the newer producer's transaction.
//! - A version 2 EndTxn never counts as a retry of one that did not bump the epoch: its sender is fenced, and does not
//!   learn the new epoch.
//! - The coordinator's own aborts follow version 2 at any `transaction.version`, so a producer can request its next
//!   epoch after a timeout.

use kafka_protocol::ResponseError;
use storage::planted::Bug;

use super::state::{Partitions, Producer, Status, Transaction};

/// A request about one transactional id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransactionRequest {
    /// InitProducerId: starts a new epoch, which fences all earlier ones.
    Init {
        /// `transaction.timeout.ms`.
        timeout_ms: i32,
        /// The client's previous producer id and epoch, if it is recovering from an error.
        known: Option<Producer>,
    },
    /// AddPartitionsToTxn: adds partitions, and starts a transaction if none is open.
    Add {
        producer: Producer,
        partitions: Partitions,
        /// Whether the producer uses transaction version 2.
        bumps_epoch: bool,
    },
    /// Checks that these partitions are part of an open transaction.
    Verify { producer: Producer, partitions: Partitions },
    /// EndTxn.
    End {
        producer: Producer,
        /// True to commit, false to abort.
        commits: bool,
        /// Transaction version 2: EndTxn bumps the epoch, so that late requests cannot affect the next transaction.
        bumps_epoch: bool,
    },
}

/// The response to a successful request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionResponse {
    /// The producer id and epoch that the client must use from now on.
    pub producer: Producer,
    /// For [`TransactionRequest::Verify`]: the partitions that are not part of the transaction.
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

/// The action that a request leads to.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// Respond without changing the state.
    Respond(Result<TransactionResponse, ResponseError>),
    /// Store this state, then respond with its [next producer](Transaction::next_producer).
    Write(Transaction),
    /// Store and complete this abort, then evaluate the request again.
    AbortFirst(Transaction),
    /// Allocate a producer id, then evaluate the request again.
    NeedsId,
}

/// The inputs of a decision besides the request.
#[derive(Debug, Clone, Copy)]
pub(super) struct DecisionInput {
    /// The wall clock.
    pub(super) now_ms: i64,
    /// An unused producer id, if one has been allocated.
    pub(super) new_id: Option<i64>,
}

fn reject(error: ResponseError) -> Decision {
    Decision::Respond(Err(error))
}

/// Evaluates a request against the id's stored state, `known`.
pub(super) fn decide(known: Option<&Transaction>, request: &TransactionRequest, input: DecisionInput) -> Decision {
    assert!(known.is_none_or(|known| !known.status.is_prepared()));
    match (known, request) {
        (None, TransactionRequest::Init { timeout_ms, .. }) => init_with_new_id(None, *timeout_ms, input),
        (None, _) => reject(ResponseError::InvalidProducerIdMapping),
        (Some(stored), TransactionRequest::Init { timeout_ms, known }) => {
            init_producer(stored, *known, *timeout_ms, input)
        }
        (
            Some(stored),
            TransactionRequest::Add {
                producer,
                partitions,
                bumps_epoch,
            },
        ) => check_producer(stored, *producer)
            .map_or_else(reject, |()| add_partitions(stored, partitions, *bumps_epoch, input)),
        (Some(stored), TransactionRequest::Verify { producer, partitions }) => {
            let mut unlisted = partitions - &stored.partitions;
            if Bug::UnlistedPartitionVerified.is_planted() {
                unlisted.clear();
            }
            let producer = *producer;
            Decision::Respond(check_producer(stored, producer).map(|()| TransactionResponse { producer, unlisted }))
        }
        (
            Some(stored),
            &TransactionRequest::End {
                producer,
                commits,
                bumps_epoch,
            },
        ) => match bumps_epoch {
            true => end_txn_v2(stored, producer, commits, input),
            false => check_producer(stored, producer).map_or_else(reject, |()| end_txn_v1(stored, commits, input)),
        },
    }
}

/// Aborts an open transaction on the coordinator's initiative, fencing its producer.
pub(super) fn abort(open: &Transaction, input: DecisionInput) -> Decision {
    if Bug::TimeOutKeepsEpoch.is_planted() {
        return Decision::AbortFirst(to_prepared_state(open, false, input));
    }
    prepare_with_epoch_bump(open, false, input).map_or(Decision::NeedsId, Decision::AbortFirst)
}

/// Checks that the producer id and epoch are the current ones.
fn check_producer(stored: &Transaction, producer: Producer) -> Result<(), ResponseError> {
    if stored.producer.id != producer.id {
        Err(ResponseError::InvalidProducerIdMapping)
    } else if stored.producer.epoch != producer.epoch {
        Err(ResponseError::ProducerFenced)
    } else {
        Ok(())
    }
}

fn init_producer(stored: &Transaction, known: Option<Producer>, timeout_ms: i32, input: DecisionInput) -> Decision {
    let current = stored.producer;
    let is_open = stored.status == Status::Ongoing;
    let empty = |producer| Decision::Write(Transaction::empty(producer, known, timeout_ms, input.now_ms));
    match known {
        // A retry after a lost response.
        Some(known) if Some(known) == stored.previous && !is_open => empty(current),
        Some(known) if known != current => reject(ResponseError::ProducerFenced),
        _ if is_open && !Bug::SuccessorLeavesOpen.is_planted() => abort(stored, input),
        _ if Bug::SuccessorSharesEpoch.is_planted() => empty(current),
        _ if current.is_epoch_exhausted() => init_with_new_id(known, timeout_ms, input),
        _ => empty(current.with_next_epoch()),
    }
}

fn init_with_new_id(previous: Option<Producer>, timeout_ms: i32, input: DecisionInput) -> Decision {
    input.new_id.map_or(Decision::NeedsId, |id| {
        Decision::Write(Transaction::empty(
            Producer::first(id),
            previous,
            timeout_ms,
            input.now_ms,
        ))
    })
}

fn add_partitions(stored: &Transaction, partitions: &Partitions, bumps_epoch: bool, input: DecisionInput) -> Decision {
    let is_open = stored.status == Status::Ongoing;
    if is_open && partitions.is_subset(&stored.partitions) {
        return Decision::Respond(Ok(stored.producer.into()));
    }
    Decision::Write(Transaction {
        // Adding partitions proves that the producer has received its current epoch.
        previous: None,
        status: Status::Ongoing,
        partitions: if !Bug::AddForgetsPartitions.is_planted() {
            &stored.partitions | partitions
        } else {
            partitions.clone()
        },
        started_ms: if is_open { stored.started_ms } else { input.now_ms },
        updated_ms: input.now_ms,
        bumps_epoch,
        ..*stored
    })
}

/// Handles an EndTxn before transaction version 2. The epoch does not change between transactions, so the request
/// counts as a retry if no transaction is open and the last one had the same outcome.
fn end_txn_v1(stored: &Transaction, commits: bool, input: DecisionInput) -> Decision {
    match (stored.status, commits) {
        (Status::Ongoing, _) => Decision::Write(to_prepared_state(stored, commits, input)),
        (Status::CompleteCommit, true) | (Status::CompleteAbort, false) => {
            Decision::Respond(Ok(stored.producer.into()))
        }
        _ => reject(ResponseError::InvalidTxnState),
    }
}

fn end_txn_v2(stored: &Transaction, mut producer: Producer, commits: bool, input: DecisionInput) -> Decision {
    let is_complete = matches!(stored.status, Status::CompleteCommit | Status::CompleteAbort);
    if is_complete
        && (stored.previous == Some(producer) || (stored.bumps_epoch && is_previous_epoch(producer, stored.producer)))
    {
        return match (stored.status == Status::CompleteCommit) == commits || Bug::AbortTakenForRepeat.is_planted() {
            true => Decision::Respond(Ok(stored.producer.into())),
            false => reject(ResponseError::InvalidTxnState),
        };
    }
    if is_previous_epoch(producer, stored.producer) && Bug::LateEndHitsNext.is_planted() {
        producer = stored.producer;
    }
    match check_producer(stored, producer) {
        Err(error) => reject(error),
        // An abort bumps the epoch even without an open transaction, because a batch may be in flight.
        Ok(()) if commits && stored.status != Status::Ongoing => reject(ResponseError::InvalidTxnState),
        Ok(()) => prepare_with_epoch_bump(stored, commits, input).map_or(Decision::NeedsId, Decision::Write),
    }
}

/// Whether `one` has the same id as `other` and the preceding epoch.
fn is_previous_epoch(one: Producer, other: Producer) -> bool {
    one.id == other.id && one.epoch.checked_add(1) == Some(other.epoch)
}

fn to_prepared_state(stored: &Transaction, commits: bool, input: DecisionInput) -> Transaction {
    let is_open = stored.status == Status::Ongoing;
    Transaction {
        status: if commits {
            Status::PrepareCommit
        } else {
            Status::PrepareAbort
        },
        started_ms: if is_open { stored.started_ms } else { input.now_ms },
        updated_ms: input.now_ms,
        bumps_epoch: false,
        ..stored.clone()
    }
}

/// Returns `None` if the epochs are exhausted and no new producer id is available.
fn prepare_with_epoch_bump(stored: &Transaction, commits: bool, input: DecisionInput) -> Option<Transaction> {
    let next_id = match stored.producer.is_epoch_exhausted() {
        true => Some(input.new_id?),
        false => None,
    };
    Some(Transaction {
        producer: stored.producer.with_next_epoch(),
        previous: Some(stored.producer),
        next_id,
        bumps_epoch: true,
        ..to_prepared_state(stored, commits, input)
    })
}
