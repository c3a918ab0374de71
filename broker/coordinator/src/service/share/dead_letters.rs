//! Writes a share-partition's dead letters to their topic, like a producer with acks=all.
//!
//! Invariant: a record is archived only after its dead letter is committed. So each is written at least once, and the share-partition's
//! start offset does not advance while the topic rejects them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ApiKey, ProduceRequest, ProduceResponse};
use kafka_protocol::protocol::StrBytes;

use super::SharePartition;
use super::download::DownloadNotifier;
use crate::service::peer_request::call_leader;
use crate::service::{Broker, PeerRequest, timeout};
use crate::share::dead_letters::{self, DeadLetterOptions};
use crate::share::queue::DeadRecords;
use crate::share::{DEAD_LETTER_TOPIC, Refused};

/// Delay before retrying rejected dead letters.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);
const PRODUCE_VERSION: i16 = 9;
const PRODUCE_TIMEOUT_MS: i32 = 5_000;
/// The (batch size limit, copy key and value) pairs to try in order while the topic rejects the batch as too large.
const BATCH_FALLBACKS: [(usize, bool); 3] = [(256 << 10, true), (0, true), (0, false)];
/// The result of [`write_batch`] while the first record is not downloaded from the remote store.
const DOWNLOAD_PENDING_SENTINEL: i64 = i64::MIN;
const TOO_LARGE_ERRORS: [ResponseError; 2] = [ResponseError::MessageTooLarge, ResponseError::RecordListTooLarge];

/// Writes dead letters until none are pending.
pub(super) async fn write_all<B: Broker>(share: Arc<SharePartition<B>>) {
    while let Some(dead) = Some(share.next_dead_letters()).filter(|dead| !dead.is_empty())
        && let Some(broker) = share.broker()
    {
        let dead: Arc<[DeadRecords]> = dead.into();
        match write_batch(&broker, &share, &dead).await {
            Ok(DOWNLOAD_PENDING_SENTINEL) => {}
            Ok(end) => _ = share.update_queue(|queue| queue.archive_dead(&dead, end)),
            Err(Refused { error, message }) => {
                if let Some(repeated) = broker.node().allow_log("dead letters", &error) {
                    let (group, partition) = (&*share.key.group, &share.partition);
                    tracing::warn!(group, %partition, %error, why = message, repeated, "cannot write dead letters; the share-partition's start offset will not advance until a retry succeeds");
                }
                let backoff = broker.sleep(RETRY_BACKOFF);
                drop(broker);
                backoff.await;
            }
        }
    }
}

/// Writes one batch of dead letters. Returns the offset below which the records can be archived.
async fn write_batch<B: Broker>(
    broker: &Arc<B>,
    share: &Arc<SharePartition<B>>,
    dead: &Arc<[DeadRecords]>,
) -> Result<i64, Refused> {
    let rules = broker.share_rules(&share.key.group);
    let Some(topic) = rules.dead_letter_topic else {
        return Ok(i64::MAX);
    };
    broker.prepare_dead_letter_topic(&topic).await?;
    let max_decompressed_bytes = broker.max_decompressed_batch_bytes();
    let now_ms = broker.node().clock().wall_ms();
    for (max_bytes, may_copy) in BATCH_FALLBACKS {
        let downloads = Arc::new(DownloadNotifier::default());
        let (source, dead, reader, waker) = (share.clone(), dead.clone(), broker.clone(), downloads.waker());
        let written = broker.run_blocking(move || {
            let options = DeadLetterOptions {
                group: &source.key.group,
                copies: may_copy && rules.copies_dead_letters,
                max_bytes,
                max_decompressed_bytes,
                now_ms,
            };
            dead_letters::write((reader.node(), &source.partition), &dead, options, &waker)
                .map_err(|error| error.to_string())
        });
        let written = written.await.flatten();
        let letters = written.map_err(|reason| Refused::new(ResponseError::KafkaStorageError, reason))?;
        let Some(letters) = letters else {
            timeout(broker.sleep(RETRY_BACKOFF), downloads.wait()).await;
            return Ok(DOWNLOAD_PENDING_SENTINEL);
        };
        let Some(batch) = letters.batch else {
            return Ok(letters.end);
        };
        match produce(broker, &topic, share.key.partition, batch).await {
            Err(it) if TOO_LARGE_ERRORS.contains(&it.error) => {}
            result => return result.map(|()| letters.end),
        }
    }
    Err(ResponseError::MessageTooLarge.into())
}

/// Produces a batch with acks=all. All batches with the same `source` go to the same partition.
pub async fn produce(broker: &Arc<impl Broker>, topic: &str, source: i32, batch: Bytes) -> Result<(), Refused> {
    let count = broker.node().image().topic(topic).map(|topic| topic.partitions.len());
    let index = count
        .and_then(|count| source.checked_rem(count.try_into().ok()?))
        .ok_or_else(|| {
            let message = format!("topic {topic} does not exist; create it, or change {DEAD_LETTER_TOPIC}");
            Refused::new(ResponseError::UnknownTopicOrPartition, message)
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
    let request = PeerRequest::of(ApiKey::Produce, PRODUCE_VERSION, &request);
    let response = call_leader(broker, (topic, index), &request).await;
    let response = response.and_then(|response| request.read::<ProduceResponse>(response));
    let result = response.and_then(|mut response| response.responses.pop()?.partition_responses.pop());
    let result = result.ok_or(ResponseError::LeaderNotAvailable)?;
    let message = format!(
        "topic {topic} rejected the batch. {}",
        result.error_message.unwrap_or_default().as_str()
    );
    ResponseError::try_from_code(result.error_code).map_or(Ok(()), |error| Err(Refused::new(error, message)))
}
