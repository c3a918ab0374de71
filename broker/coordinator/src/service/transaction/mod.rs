//! The broker-side I/O and tasks of transactions.
//!
//! Before a partition accepts the first batch of a transaction, its leader checks with the coordinator (`verification`, served by
//! `add_partitions`). After a transaction is decided, the coordinator sends markers to the partitions' leaders (`marker_delivery`), which
//! append them (`marker_writer`).

mod add_partitions;
mod marker_delivery;
mod marker_writer;
mod markers;
mod verification;

use std::time::Duration;

use kafka_protocol::ResponseError;

pub use add_partitions::{BROKERS_VERSION, add_partitions};
pub use marker_delivery::run_orders;
pub use marker_writer::write_txn_markers;
pub use markers::Markers;
pub use verification::{TransactionProtocol, TransactionalProducer, Verification};

use super::{Broker, timeout};
use crate::transaction::{TransactionRequest, TransactionResponse};

/// How long a coordinator may take to confirm that it is still the leader.
const LEADERSHIP_CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// Submits a request to this node's coordinator of a transactional id immediately, and returns a future of the response.
pub fn call_coordinator<B: Broker>(
    broker: &B,
    id: &str,
    request: TransactionRequest,
) -> impl Future<Output = Result<TransactionResponse, ResponseError>> + use<B> {
    let coordinators = broker.coordinators();
    let checked = crate::transaction::check_request(&coordinators.settings.transactions, id, &request);
    let found = checked.and_then(|()| coordinators.transactions.find(id));
    let submitted = found.and_then(|coordinator| Ok((coordinator.submit(id, request)?, coordinator)));
    let expiry = broker.sleep(LEADERSHIP_CONFIRM_TIMEOUT);
    async move {
        let (response, coordinator) = submitted?;
        let reply = response.await.map_err(|_| ResponseError::NotCoordinator)?;
        // A deposed coordinator would verify a transaction that has ended, or fence a producer that it has not heard of.
        if !reply.is_written && !reply.result.as_ref().is_err_and(|error| is_retriable(*error)) {
            let confirmed = timeout(expiry, coordinator.confirm()).await;
            if !matches!(confirmed, Some(Ok(()))) {
                return Err(ResponseError::NotCoordinator);
            }
        }
        reply.result
    }
}

/// Whether a transaction coordinator's error is transient.
pub fn is_retriable(error: ResponseError) -> bool {
    error.is_retriable() || error == ResponseError::ConcurrentTransactions
}

/// The error code of a result. Clients that do not know PRODUCER_FENCED get INVALID_PRODUCER_EPOCH instead.
pub fn code_of<T>(result: &Result<T, ResponseError>, knows_fenced: bool) -> i16 {
    match result {
        Ok(_) => 0,
        Err(ResponseError::ProducerFenced) if !knows_fenced => ResponseError::InvalidProducerEpoch.code(),
        Err(error) => error.code(),
    }
}
