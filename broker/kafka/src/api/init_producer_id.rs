//! InitProducerId, versions 0 to 5.
//!
//! Without a transactional id: a new producer id with epoch 0, whatever id and epoch the producer had, as in Kafka; an
//! id without an epoch, or the reverse, is 42.
//!
//! With one, its [coordinator](weir_coordinator::transaction) answers.
//!
//! A standalone broker allocates small blocks of ids on demand. The brokers of a cluster keep a [reserve].

mod reserve;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use consensus::BatchEnd;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{ApiKey, InitProducerIdRequest, InitProducerIdResponse, ProducerId};
use node::metadata::decide::SKIPPED_PRODUCER_IDS;
use parking_lot::Mutex;
use weir_coordinator::error_codes as errors;
use weir_coordinator::service::{PeerRequest, transaction};
use weir_coordinator::transaction::{Producer, TransactionRequest};
use weir_network::connection::{Outcome, Request};
use weir_network::peers::{Forwarded, RequestOrigin};

use super::metadata_change::{DEFAULT_TIMEOUT, committed};
use super::{Context, answer};
use crate::controller::decide::{
    Decision, PRODUCER_ID_BLOCK_SIZE, ProducerIdBlock, ProducerIdsExhausted, allocate_producer_ids,
};
use reserve::Reserve;

const LOG_TARGET: &str = "broker::api::init_producer_id";

const NO_ID: i64 = -1;
const NO_EPOCH: i16 = -1;
/// From this version on clients know PRODUCER_FENCED.
const FENCED_VERSION: i16 = 4;
/// Of a frame's size.
const SIZE_BYTES: usize = 4;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: InitProducerIdRequest = or_close!(request.decode());
    let authorizer = context.authorizer(&request);
    let allowed = match &body.transactional_id {
        Some(id) => authorizer.transactional_id(id),
        None if authorizer.has_some_topic() => Ok(()),
        None => authorizer.cluster(),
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
    if let Some(id) = context.producer_ids.take(context) {
        return respond(&request, Ok(Producer::first(id)));
    }
    let context = context.clone();
    Outcome::later(async move { respond(&request, next_id(&context).await.map(Producer::first)) })
}

async fn next_id(context: &Context) -> Result<i64, ResponseError> {
    if context.with_id_reserves().is_some() {
        return context.next_reserved_id().await;
    }
    let id = tokio::time::timeout(DEFAULT_TIMEOUT, context.producer_ids.next(context)).await;
    id.unwrap_or(Err(ResponseError::RequestTimedOut))
}

/// A producer id that nobody has had, for a transaction coordinator. Without reserves, only the controller has any.
pub(super) async fn new_id(context: &Context) -> Result<i64, ResponseError> {
    let controller = context.controlled_by_other();
    let Some(cluster) = controller.filter(|_| context.with_id_reserves().is_none()) else {
        return next_id(context)
            .await
            .map_err(|_| ResponseError::CoordinatorLoadInProgress);
    };
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let question = PeerRequest::of(ApiKey::InitProducerId, FENCED_VERSION, &request);
    let answer = match cluster.forward(RequestOrigin::default(), question.frame.clone()).await {
        Forwarded::Answered(frame) if frame.len() > SIZE_BYTES => {
            question.read(frame.slice(SIZE_BYTES..), FENCED_VERSION)
        }
        _ => None,
    };
    let given = answer.filter(|answer: &InitProducerIdResponse| answer.error_code == 0);
    given
        .map(|answer| answer.producer_id.0)
        .ok_or(ResponseError::CoordinatorLoadInProgress)
}

fn respond(request: &Request, result: Result<Producer, ResponseError>) -> Outcome {
    let Producer { id, epoch } = result.unwrap_or(Producer {
        id: NO_ID,
        epoch: NO_EPOCH,
    });
    let code = transaction::code_of(&result, request.header.api_version >= FENCED_VERSION);
    let response = InitProducerIdResponse::default()
        .with_error_code(code)
        .with_producer_id(ProducerId(id))
        .with_producer_epoch(epoch);
    answer(request, &response, result.is_err())
}

/// The producer ids that this broker has to give.
///
/// Invariant: an id is given once, and only when the record of its block has committed. Whoever waits for a block may
/// go away at any moment: no other waiter depends on it.
#[derive(Debug, Default)]
pub(super) struct ProducerIds {
    blocks: Mutex<Blocks>,
    reserve: Reserve,
    /// Ids that partitions knew at the first block though the metadata had not given them: as after a repair of that. To ask all
    /// partitions takes too long for every block.
    remembered: OnceLock<BTreeSet<i64>>,
}

#[derive(Debug, Default)]
struct Blocks {
    /// The next id, and the first that is not ours any more.
    next: i64,
    end: i64,
    /// A block that was appended, and the end of its record, which is to be committed.
    appended: Option<(ProducerIdBlock, BatchEnd)>,
}

impl ProducerIds {
    /// An id, if there is one left.
    fn take(&self, context: &Context) -> Option<i64> {
        match context.with_id_reserves() {
            Some(_) => context.take_reserved_id(),
            None => self.blocks.lock().take(context),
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
        let look = || node.producer_ids_from(node.image().next_producer_id());
        append_block(context, (broker_id, size), self.remembered.get_or_init(look))
    }

    /// An id, of a new block if need be. All who need it wait for the same one.
    async fn next(&self, context: &Context) -> Result<i64, ResponseError> {
        loop {
            let (block, end) = {
                let mut blocks = self.blocks.lock();
                if let Some(id) = blocks.take(context) {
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
            let result = committed(&context.node, end).await;
            let mut blocks = self.blocks.lock();
            // Another waiter may have been here before, and even have used up the block.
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

impl Blocks {
    /// None of a block from before a link was made: its source may have given the same.
    fn take(&mut self, context: &Context) -> Option<i64> {
        let id = self.next;
        let is_left_behind = context.node.image().next_producer_id() - self.end >= SKIPPED_PRODUCER_IDS;
        (id < self.end && !is_left_behind).then(|| {
            self.next += 1;
            id
        })
    }
}

fn append_block(
    context: &Context,
    (broker_id, size): (i32, u32),
    remembered: &BTreeSet<i64>,
) -> Result<(ProducerIdBlock, BatchEnd), ResponseError> {
    let proposal = context.node.propose(|image| {
        let epoch = context
            .cluster
            .as_ref()
            .and(context.node.metadata_partition().leader_epoch())
            .unwrap_or(0);
        let allocated = allocate_producer_ids(image, broker_id, epoch, size, remembered);
        match allocated {
            Ok(decision) => Decision {
                records: decision.records,
                response: Ok(decision.response),
            },
            Err(exhausted) => Decision::without_records(Err(exhausted)),
        }
    });
    let proposal = proposal.map_err(|error| {
        if let Some(repeated) = context.node.may_say("producer ids", &error) {
            tracing::warn!(target: LOG_TARGET, %error, repeated, "cannot allocate producer IDs");
        }
        match errors::of_metadata(&error) {
            // Clients ask again for this one, and end at the other.
            ResponseError::NotController => ResponseError::CoordinatorLoadInProgress,
            error => error,
        }
    })?;
    let block = proposal.response.map_err(|error: ProducerIdsExhausted| {
        tracing::error!(target: LOG_TARGET, %error);
        ResponseError::UnknownServerError
    })?;
    let end = proposal.end.ok_or(ResponseError::UnknownServerError)?;
    Ok((block, end))
}

#[cfg(test)]
mod tests;
