//! InitProducerId, versions 0 to 5.
//!
//! Without a transactional id, the result is always a new producer id with epoch 0, as in Kafka. A request with an id
//! but no epoch, or the reverse, gets INVALID_REQUEST.
//!
//! A request with a transactional id is handled by the [coordinator](weir_coordinator::transaction).
//!
//! A standalone broker allocates small blocks of ids on demand. The brokers of a cluster keep a [reserve].

mod reserve;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use consensus::BatchEnd;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};
use node::metadata::decide::SKIPPED_PRODUCER_IDS;
use parking_lot::Mutex;
use weir_coordinator::error_codes as errors;
use weir_coordinator::service::transaction;
use weir_coordinator::transaction::{Producer, TransactionRequest};
use weir_network::connection::{Outcome, Request};

use super::metadata_change::{DEFAULT_TIMEOUT, await_committed};
use super::{Context, reply};
use crate::controller::decide::{
    Decision, PRODUCER_ID_BLOCK_SIZE, ProducerIdBlock, ProducerIdsExhausted, allocate_producer_ids,
};
use reserve::Reserve;

const NO_ID: i64 = -1;
const NO_EPOCH: i16 = -1;
/// The first version whose clients understand PRODUCER_FENCED.
const PRODUCER_FENCED_VERSION: i16 = 4;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: InitProducerIdRequest = or_close!(request.decode());
    let authorizer = context.authorizer(&request);
    let allowed = match &body.transactional_id {
        Some(id) => authorizer.check_transactional_id(id),
        None if authorizer.allows_any_topic() => Ok(()),
        None => authorizer.check_cluster(),
    };
    if let Err(error) = allowed {
        return respond(&request, Err(error));
    }
    let known = match (body.producer_id.0, body.producer_epoch) {
        (NO_ID, NO_EPOCH) => None,
        (NO_ID, _) | (_, NO_EPOCH) => return respond(&request, Err(ResponseError::InvalidRequest)),
        (id, epoch) => Some(Producer { id, epoch }),
    };
    if let Some(id) = &body.transactional_id {
        let timeout_ms = body.transaction_timeout_ms;
        let granted = transaction::call_coordinator(&**context, id, TransactionRequest::Init { timeout_ms, known });
        return Outcome::later(async move { respond(&request, granted.await.map(|granted| granted.producer)) });
    }
    if let Some(id) = context.producer_ids.try_take_id(context) {
        return respond(&request, Ok(Producer::first(id)));
    }
    let context = context.clone();
    Outcome::later(async move { respond(&request, next_id(&context).await.map(Producer::first)) })
}

async fn next_id(context: &Context) -> Result<i64, ResponseError> {
    if context.cluster.is_some() {
        return context.next_reserved_id().await;
    }
    let id = tokio::time::timeout(DEFAULT_TIMEOUT, context.producer_ids.next(context)).await;
    id.unwrap_or(Err(ResponseError::RequestTimedOut))
}

/// Returns an unused producer id for a transaction coordinator.
pub(super) async fn allocate_id_for_coordinator(context: &Context) -> Result<i64, ResponseError> {
    next_id(context)
        .await
        .map_err(|_| ResponseError::CoordinatorLoadInProgress)
}

fn respond(request: &Request, result: Result<Producer, ResponseError>) -> Outcome {
    let Producer { id, epoch } = result.unwrap_or(Producer {
        id: NO_ID,
        epoch: NO_EPOCH,
    });
    let code = transaction::code_of(&result, request.header.api_version >= PRODUCER_FENCED_VERSION);
    let response = InitProducerIdResponse::default()
        .with_error_code(code)
        .with_producer_id(ProducerId(id))
        .with_producer_epoch(epoch);
    reply(request, &response, result.is_err())
}

/// The producer ids that this broker can assign.
///
/// Invariant: an id is assigned at most once, and only after its block's record has committed. A task that waits for a
/// block can be cancelled at any time without affecting other waiters.
#[derive(Debug, Default)]
pub(super) struct ProducerIds {
    blocks: Mutex<ProducerIdBlocks>,
    reserve: Reserve,
    /// Ids that partitions use although the metadata has not allocated them, for example after a metadata repair.
    /// Collected only for the first block, because scanning all partitions is slow.
    in_use: OnceLock<BTreeSet<i64>>,
}

#[derive(Debug, Default)]
struct ProducerIdBlocks {
    /// The unassigned ids are `next..end`.
    next: i64,
    end: i64,
    /// A block whose record is not yet committed, and the end of that record.
    appended: Option<(ProducerIdBlock, BatchEnd)>,
}

impl ProducerIds {
    /// Takes an id without waiting, if one is available.
    fn try_take_id(&self, context: &Context) -> Option<i64> {
        match &context.cluster {
            Some(_) => context.take_reserved_id(),
            None => self.blocks.lock().try_take_id(context),
        }
    }

    /// Appends the record of a new block for a broker.
    fn append_block(
        &self,
        context: &Context,
        broker_id: i32,
        size: u32,
    ) -> Result<(ProducerIdBlock, BatchEnd), ResponseError> {
        let node = &context.node;
        let scan = || node.producer_ids_from(node.image().next_producer_id());
        let in_use = self.in_use.get_or_init(scan);
        let proposal = node.propose(|image| {
            let epoch = context
                .cluster
                .as_ref()
                .and(node.metadata_partition().leader_epoch())
                .unwrap_or(0);
            let allocated = allocate_producer_ids(image, broker_id, epoch, size, in_use);
            match allocated {
                Ok(decision) => Decision {
                    records: decision.records,
                    response: Ok(decision.response),
                },
                Err(exhausted) => Decision::without_records(Err(exhausted)),
            }
        });
        let proposal = proposal.map_err(|error| {
            if let Some(repeated) = node.allow_log("producer ids", &error) {
                tracing::warn!(%error, repeated, "cannot allocate producer IDs");
            }
            match errors::of_metadata(&error) {
                // Clients retry COORDINATOR_LOAD_IN_PROGRESS, but treat NOT_CONTROLLER as fatal.
                ResponseError::NotController => ResponseError::CoordinatorLoadInProgress,
                error => error,
            }
        })?;
        let block = proposal.response.map_err(|error: ProducerIdsExhausted| {
            tracing::error!(%error);
            ResponseError::UnknownServerError
        })?;
        let end = proposal.end.ok_or(ResponseError::UnknownServerError)?;
        Ok((block, end))
    }

    /// Returns an id, allocating a new block if needed. Concurrent callers wait for the same block.
    async fn next(&self, context: &Context) -> Result<i64, ResponseError> {
        loop {
            let (block, end) = {
                let mut blocks = self.blocks.lock();
                if let Some(id) = blocks.try_take_id(context) {
                    return Ok(id);
                }
                match blocks.appended {
                    Some(appended) => appended,
                    None => {
                        let appended =
                            self.append_block(context, context.config.load().node_id, PRODUCER_ID_BLOCK_SIZE)?;
                        *blocks.appended.insert(appended)
                    }
                }
            };
            let result = await_committed(&context.node, end).await;
            let mut blocks = self.blocks.lock();
            // Another waiter may already have installed the block, or even used it up.
            if blocks.appended == Some((block, end)) {
                blocks.appended = None;
                if result.is_ok() {
                    (blocks.next, blocks.end) = (block.first, block.first + i64::from(block.size));
                }
            }
            result.map_err(|error| error.error)?;
        }
    }
}

impl ProducerIdBlocks {
    /// Ignores a block that predates a cluster link, because the link's source may have assigned the same ids.
    fn try_take_id(&mut self, context: &Context) -> Option<i64> {
        let id = self.next;
        let is_stale = context.node.image().next_producer_id() - self.end >= SKIPPED_PRODUCER_IDS;
        (id < self.end && !is_stale).then(|| {
            self.next += 1;
            id
        })
    }
}

#[cfg(test)]
mod tests;
