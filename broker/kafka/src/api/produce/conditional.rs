//! Conditional append: a Produce with acks=-2 from another node. The schema registry uses it to read and write its topic without
//! electing a leader of its own.
//!
//! The transactional id is `TOPIC-ID@OFFSET`. Without a batch, the response has the log start offset and an end offset that covers every
//! acknowledged write. A batch is appended only if the log ends at OFFSET, and is acknowledged once committed. OFFSET_OUT_OF_RANGE means
//! that the log ends elsewhere. Only REQUEST_TIMED_OUT leaves it unknown whether the batch was appended.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{ProduceResponse, TopicName};
use node::{Commit, Committed, Partition, TopicKey};
use parking_lot::Mutex;
use storage::record_batch::validate_produced;
use tokio::time::timeout;
use uuid::Uuid;
use weir_network::connection::Outcome;
use weir_registry::TOPIC;
use weir_wire::produce::ProduceRequest;
use weir_wire::{RequestHeader, Response};

use super::error::{ProduceError, rejection_response};
use super::{Context, require_local};

/// Makes the end offset check and the append atomic.
static APPEND_LOCK: Mutex<()> = Mutex::new(());

pub(super) fn handle(context: Arc<Context>, header: RequestHeader, mut request: ProduceRequest) -> Outcome {
    let (Some(mut topic), Some((id, expected))) = (
        request.topics.pop(),
        request.transactional_id.as_deref().and_then(parse_position),
    ) else {
        return Outcome::Close("a conditional Produce request has no topic or no expected offset".into());
    };
    let batch = topic.partitions.pop().and_then(|partition| partition.records);
    let max_wait = Duration::from_millis(request.timeout_ms.max(0) as u64);
    let key = TopicKey::Id(id);
    let partition = require_local(context.node.locator().find(key, 0), key).cloned();
    Outcome::later(async move {
        let result = async {
            let partition = partition?;
            match batch {
                _ if &*partition.topic != TOPIC => return Err(ResponseError::InvalidTopicException.into()),
                Some(batch) => await_committed(append(&context, &partition, expected, &batch)?).await?,
                None => await_readable(&partition).await?,
            }
            Ok::<_, ProduceError>(
                PartitionProduceResponse::default()
                    .with_base_offset(partition.reader().high_watermark().offset)
                    .with_log_start_offset(partition.log_start_offset()),
            )
        };
        let result = timeout(max_wait, result)
            .await
            .unwrap_or(Err(ResponseError::RequestTimedOut.into()));
        let result = result.unwrap_or_else(|refusal| rejection_response(0, refusal.error, refusal.message));
        let topic_result = TopicProduceResponse::default()
            .with_name(TopicName(topic.name))
            .with_topic_id(topic.id)
            .with_partition_responses(vec![result]);
        Response::encode(&header, &ProduceResponse::default().with_responses(vec![topic_result])).into()
    })
}

fn parse_position(text: &str) -> Option<(Uuid, i64)> {
    let (id, offset) = text.split_once('@')?;
    id.parse().ok().zip(offset.parse().ok())
}

fn append(
    context: &Context,
    partition: &Arc<Partition>,
    expected: i64,
    records: &Bytes,
) -> Result<Commit, ProduceError> {
    let node = &context.node;
    let batch = validate_produced(records, &partition.settings().rules, node.clock().wall_ms())?;
    let _guard = APPEND_LOCK.lock();
    // Read the epoch first: under another leader, the log may be truncated and grow back to the same length.
    let epoch = partition.leader_epoch();
    if partition.may_be_replicated() && epoch.is_none() {
        return Err(ResponseError::NotLeaderOrFollower.into());
    }
    if partition.lacks_replicas() {
        return Err(ResponseError::NotEnoughReplicas.into());
    }
    if partition.reader().end_offset() != expected {
        return Err(ResponseError::OffsetOutOfRange.into());
    }
    let appended = node
        .append_in_lead(partition, &batch, epoch)
        .map_err(ProduceError::of_append)?;
    Ok(Commit::new(partition.clone(), appended.end()))
}

async fn await_committed(commit: Commit) -> Result<(), ResponseError> {
    commit.expedite();
    match commit.done().await {
        Committed::Yes => Ok(()),
        Committed::Overwritten | Committed::Never | Committed::Unknown => Err(ResponseError::RequestTimedOut),
    }
}

async fn await_readable(partition: &Arc<Partition>) -> Result<(), ResponseError> {
    match partition.readable() {
        Some(readable) => readable.await.map_err(|_| ResponseError::NotLeaderOrFollower),
        None => Ok(()),
    }
}
