//! Brings a queue's dead letters into their topic, as a producer with acks=all would.
//!
//! Invariant: a record is archived only when its letter is committed. So a letter comes at least once, and while the topic takes none
//! the queue's start stays where it is.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ApiKey, ProduceRequest, ProduceResponse};
use kafka_protocol::protocol::StrBytes;
use weir_coordinator::share::letters::{self, Form};
use weir_coordinator::share::queue::Dead;
use weir_coordinator::share::{DEAD_LETTER_TOPIC, Refused};
use weir_network::peers::Lane;

use super::rules_of;
use super::served::Served;
use crate::api::Context;
use crate::api::transactions::remote::{self, Question};

const LOG_TARGET: &str = "broker::api::share::dead_letters";

/// Before letters are written again that were refused.
const PAUSE: Duration = Duration::from_millis(500);
const PRODUCE_VERSION: i16 = 9;
const PRODUCE_TIMEOUT_MS: i32 = 5_000;
/// What is tried in turn while the topic finds a batch too large: its bytes, and whether records may be copied.
const SIZES: [(usize, bool); 3] = [(256 << 10, true), (0, true), (0, false)];

/// Writes letters until the queue has no more dead.
pub(super) async fn write_all(served: Arc<Served>) {
    while let Some(dead) = Some(served.next_dead()).filter(|dead| !dead.is_empty())
        && let Some(context) = served.context()
    {
        let dead: Arc<[Dead]> = dead.into();
        match write_some(&context, &served, &dead).await {
            Ok(end) => _ = served.change(|queue| queue.buried(&dead, end)),
            Err(Refused { error, message }) => {
                if let Some(repeated) = context.node.may_say("dead letters", &error) {
                    let (group, partition) = (&*served.key.group, &served.partition);
                    tracing::warn!(target: LOG_TARGET, group, %partition, %error, why = message, repeated, "dead letters wait, and with them the queue");
                }
                drop(context);
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

/// Writes one batch. The dead below the offset that it returns need no more.
async fn write_some(context: &Arc<Context>, served: &Arc<Served>, dead: &Arc<[Dead]>) -> Result<i64, Refused> {
    let rules = rules_of(context, &served.key.group);
    let Some(topic) = rules.dead_letter_topic else {
        return Ok(i64::MAX);
    };
    let max_decompressed_bytes = context.config.load().node.log.max_decompressed_batch_bytes;
    let now_ms = context.node.clock().wall_ms();
    for (max_bytes, may_copy) in SIZES {
        let (of, dead) = (served.clone(), dead.clone());
        let written = tokio::task::spawn_blocking(move || {
            let form = Form {
                group: &of.key.group,
                copies: may_copy && rules.copies_dead_letters,
                max_bytes,
                max_decompressed_bytes,
                now_ms,
            };
            letters::write(&of.partition, &dead, form).map_err(|error| error.to_string())
        });
        let written = written.await.unwrap_or_else(|error| Err(error.to_string()));
        let letters = written.map_err(|why| Refused::new(ResponseError::KafkaStorageError, why))?;
        let Some(batch) = letters.batch else {
            return Ok(letters.end);
        };
        match produce(context, &topic, served.key.partition, batch).await {
            Err(it)
                if matches!(
                    it.error,
                    ResponseError::MessageTooLarge | ResponseError::RecordListTooLarge
                ) => {}
            result => return result.map(|()| letters.end),
        }
    }
    Err(ResponseError::MessageTooLarge.into())
}

/// The letters of one partition stay together.
pub(in crate::api) async fn produce(
    context: &Arc<Context>,
    topic: &str,
    source: i32,
    batch: Bytes,
) -> Result<(), Refused> {
    let count = context.node.image().topic(topic).map(|topic| topic.partitions.len());
    let index = count
        .and_then(|count| source.checked_rem(count.try_into().ok()?))
        .ok_or_else(|| {
            let why = format!("there is no topic {topic}: create it, or change {DEAD_LETTER_TOPIC}");
            Refused::new(ResponseError::UnknownTopicOrPartition, why)
        })?;
    let data = PartitionProduceData::default()
        .with_index(index)
        .with_records(Some(batch));
    let data = TopicProduceData::default()
        .with_name(StrBytes::from_string(topic.to_owned()).into())
        .with_partition_data(vec![data]);
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(PRODUCE_TIMEOUT_MS)
        .with_topic_data(vec![data]);
    let question = Question::of(ApiKey::Produce, PRODUCE_VERSION, &request);
    let answer = remote::ask_any_leader(context, Lane::Partitions, (topic, index), &question).await;
    let answer = answer.and_then(|answer| question.read::<ProduceResponse>(answer, PRODUCE_VERSION));
    let told = answer.and_then(|mut answer| answer.responses.pop()?.partition_responses.pop());
    let told = told.ok_or(ResponseError::LeaderNotAvailable)?;
    let why = format!(
        "{topic} takes none. {}",
        told.error_message.unwrap_or_default().as_str()
    );
    ResponseError::try_from_code(told.error_code).map_or(Ok(()), |error| Err(Refused::new(error, why)))
}
