//! The APIs of transactions, and what brokers do among themselves for them.
//!
//! A partition's leader has a producer's first batch vouched for by its coordinator (`enlist`). The coordinator has `markers` written
//! and gets producer ids (`orders`). Where the other side is another node it is asked in Kafka's own requests (`remote`).

pub(super) mod add_offsets_to_txn;
pub(super) mod add_partitions_to_txn;
pub(super) mod describe_transactions;
pub(super) mod end_txn;
pub(super) mod enlist;
pub(super) mod list_transactions;
mod markers;
mod orders;
pub(super) mod remote;
pub(super) mod txn_offset_commit;
pub(super) mod write_txn_markers;

#[cfg(test)]
mod tests;

use std::time::Duration;

use kafka_protocol::ResponseError;
use weir_coordinator::transaction::{Ask, Granted};

use super::Context;

/// So long a coordinator may take to learn that it is one still.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(5);

/// Hands a request to the coordinator of a transactional id on this node, at once; its answer comes later.
pub(super) fn ask(
    context: &Context,
    id: &str,
    ask: Ask,
) -> impl Future<Output = Result<Granted, ResponseError>> + use<> {
    let checked = context.config.load().transactions.coordinator.check(id, &ask);
    let found = checked.and_then(|()| context.coordinators.transactions.find(id));
    let asked = found.and_then(|coordinator| Ok((coordinator.ask(id, ask)?, coordinator)));
    async move {
        let (answer, coordinator) = asked?;
        let reply = answer.await.map_err(|_| ResponseError::NotCoordinator)?;
        // One that was deposed would vouch for a transaction that is over, or fence a producer that it has not heard of.
        if !reply.is_written && !reply.result.as_ref().is_err_and(|error| passes(*error)) {
            let confirmed = tokio::time::timeout(CONFIRMED_WITHIN, coordinator.confirm()).await;
            if !matches!(confirmed, Ok(Ok(()))) {
                return Err(ResponseError::NotCoordinator);
            }
        }
        reply.result
    }
}

/// Whether a coordinator's error says only that it is to be asked again.
fn passes(error: ResponseError) -> bool {
    error.is_retriable() || error == ResponseError::ConcurrentTransactions
}

/// The code of a result for a client, which knows PRODUCER_FENCED or only the older name of that.
pub(super) fn code_of<T>(result: &Result<T, ResponseError>, knows_fenced: bool) -> i16 {
    match result {
        Ok(_) => 0,
        Err(ResponseError::ProducerFenced) if !knows_fenced => ResponseError::InvalidProducerEpoch.code(),
        Err(error) => error.code(),
    }
}
