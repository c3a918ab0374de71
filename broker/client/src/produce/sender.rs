//! The producer's event loop: batches records, sends them to the partition leaders and handles the responses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest, ProducerId};
use rand::RngExt;
use storage::compression::Codec;
use storage::record_batch::BatchError;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::state::{PartitionState, ProducerIdAndEpoch, SealedBatch};
use super::{Acks, MAX_BUFFERED_BYTES, NewRecord, ProducerOptions};
use crate::admin::Topic;
use crate::cluster::{Cluster, Effect};
use crate::error::{ClientError, ErrorCode, check_code, check_error_code, missing_entry};
use crate::{task_result, topic_name};

/// Approximate limit on the record bytes in one request.
const MAX_REQUEST_BYTES: usize = 8 << 20;
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// A producer's running totals.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sent {
    /// Number of acknowledged records.
    pub records: u64,
    /// Approximate size of the acknowledged records.
    pub bytes: u64,
}

/// A producer's totals for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Written {
    /// Number of acknowledged records.
    pub records: u64,
    /// The first and last offset, if the broker reported them. Other producers' records may lie in between.
    pub offsets: Option<(i64, i64)>,
}

/// A producer of one topic.
#[derive(Debug)]
pub struct Producer {
    cluster: Arc<Cluster>,
    options: Arc<ProducerOptions>,
    topic: Arc<str>,
    identity: Option<ProducerIdAndEpoch>,
    partitions: Vec<PartitionState>,
    leaders: BTreeMap<i32, i32>,
    /// The partition for records without a key, until its batch is full.
    sticky_partition: usize,
    buffered: usize,
    sent: Sent,
    written: BTreeMap<i32, Written>,
    tasks: JoinSet<Vec<BatchResult>>,
}

#[derive(Debug)]
struct BatchResult {
    partition: i32,
    batch: SealedBatch,
    /// The base offset, if the broker reported it.
    result: Result<Option<i64>, ClientError>,
}

impl Producer {
    /// Creates a producer, and obtains a producer id if it is idempotent.
    pub async fn new(cluster: Arc<Cluster>, topic: &Topic, options: ProducerOptions) -> Result<Self, ClientError> {
        let identity = match options.idempotent {
            true => Some(init_producer_id(&cluster).await?),
            false => None,
        };
        let leaders = topic.partitions.iter().filter_map(|it| Some((it.index, it.leader?)));
        Ok(Producer {
            options: Arc::new(options),
            topic: topic.name.as_str().into(),
            identity,
            leaders: leaders.collect(),
            sticky_partition: rand::rng().random_range(0..topic.partitions.len().max(1)),
            partitions: topic.partitions.iter().map(|_| PartitionState::default()).collect(),
            buffered: 0,
            sent: Sent::default(),
            written: BTreeMap::new(),
            tasks: JoinSet::new(),
            cluster,
        })
    }

    /// Sends records until `input` closes and all are acknowledged. Calls `on_progress` after each response. After an
    /// error, [`Producer::sent`] has the progress so far.
    pub async fn run(
        &mut self,
        input: &mut mpsc::Receiver<Vec<NewRecord>>,
        mut on_progress: impl FnMut(Sent),
    ) -> Result<Sent, ClientError> {
        let mut is_ended = false;
        loop {
            self.send_ready_batches();
            if is_ended && self.partitions.iter().all(PartitionState::is_done) {
                return Ok(self.sent);
            }
            let due = self.linger_deadline();
            tokio::select! {
                records = input.recv(), if !is_ended && self.buffered < MAX_BUFFERED_BYTES => match records {
                    Some(records) => self.enqueue(&records)?,
                    None => {
                        is_ended = true;
                        self.seal_open_batches();
                    }
                },
                Some(done) = self.tasks.join_next() => {
                    self.handle_results(task_result(done).unwrap_or_default()).await?;
                    on_progress(self.sent);
                }
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => self.seal_expired_batches(),
            }
        }
    }

    /// Totals of the records acknowledged so far.
    pub fn sent(&self) -> Sent {
        self.sent
    }

    /// The acknowledged records per partition.
    pub fn written(&self) -> &BTreeMap<i32, Written> {
        &self.written
    }

    fn enqueue(&mut self, records: &[NewRecord]) -> Result<(), ClientError> {
        let count = self.partitions.len();
        for record in records {
            let partition = match (record.partition, &record.key) {
                (Some(partition), _) => usize::try_from(partition).unwrap_or(usize::MAX),
                (None, Some(key)) if count > 0 => (self.options.place)(key, count),
                (None, _) => self.sticky_partition,
            };
            let Some(state) = self.partitions.get_mut(partition) else {
                return Err(ClientError::Refused {
                    subject: format!("partition {partition} of topic {}, which has {count}", self.topic),
                    code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                    message: None,
                });
            };
            self.buffered += record.size();
            let is_filled = state.push(record, &self.options, self.identity);
            if is_filled && record.partition.is_none() && record.key.is_none() {
                self.sticky_partition = rand::rng().random_range(0..count);
            }
        }
        Ok(())
    }

    /// When the linger time of the oldest open batch expires.
    fn linger_deadline(&self) -> Option<Instant> {
        let open = self.partitions.iter().filter_map(|state| state.open.as_ref());
        open.map(|open| open.opened_at + self.options.linger).min()
    }

    fn seal_expired_batches(&mut self) {
        let now = Instant::now();
        for state in &mut self.partitions {
            if state
                .open
                .as_ref()
                .is_some_and(|open| open.opened_at + self.options.linger <= now)
            {
                state.seal_batch(self.identity);
            }
        }
    }

    fn seal_open_batches(&mut self) {
        for state in &mut self.partitions {
            state.seal_batch(self.identity);
        }
    }

    /// Sends the next batch of every partition that has none in flight.
    fn send_ready_batches(&mut self) {
        let mut requests: BTreeMap<i32, Vec<(i32, SealedBatch)>> = BTreeMap::new();
        let mut bytes: BTreeMap<i32, usize> = BTreeMap::new();
        for (state, partition) in self.partitions.iter_mut().zip(0..) {
            if !state.is_ready() {
                continue;
            }
            // If the leader is unknown, send to any broker: its error triggers a metadata refresh.
            let leader = self.leaders.get(&partition).copied().unwrap_or(-1);
            let size = bytes.entry(leader).or_default();
            if *size >= MAX_REQUEST_BYTES {
                continue;
            }
            if let Some(mut batch) = state.ready.pop_front() {
                *size += batch.bytes;
                batch.first_sent_at.get_or_insert_with(Instant::now);
                state.is_in_flight = true;
                requests.entry(leader).or_default().push((partition, batch));
            }
        }
        for (leader, batches) in requests {
            let (cluster, options, topic) = (self.cluster.clone(), self.options.clone(), self.topic.clone());
            self.tasks
                .spawn(async move { send_batches(&cluster, &options, &topic, leader, batches).await });
        }
    }

    async fn handle_results(&mut self, outcomes: Vec<BatchResult>) -> Result<(), ClientError> {
        let mut is_stale = false;
        // Defer the error, so that the request's other batches are still counted.
        let mut failed = None;
        for BatchResult {
            partition,
            mut batch,
            result,
        } in outcomes
        {
            let state = usize::try_from(partition)
                .ok()
                .and_then(|index| self.partitions.get_mut(index));
            let state = state.expect("batches are sent only to known partitions");
            state.is_in_flight = false;
            match result {
                Ok(first) => {
                    let records = batch.builder.len() as u64;
                    self.buffered = self.buffered.saturating_sub(batch.bytes);
                    self.sent.records += records;
                    self.sent.bytes += batch.bytes as u64;
                    let written = Written::from_batch(first, records);
                    let so_far = self.written.entry(partition);
                    so_far.and_modify(|it| *it = it.merge(written)).or_insert(written);
                }
                Err(error) => {
                    let error = self.cluster.explain_offline_error(error).await;
                    let since = *batch.first_sent_at.get_or_insert_with(Instant::now);
                    let limit = self.cluster.timeout();
                    if is_retriable(&error) && since.elapsed() < limit {
                        self.cluster.report_retry(since, limit, &error);
                        is_stale = true;
                        state.ready.push_front(batch);
                    } else {
                        failed.get_or_insert(error);
                    }
                }
            }
        }
        if let Some(error) = failed {
            return Err(error);
        }
        if is_stale {
            sleep(RETRY_BACKOFF).await;
            // If the refresh fails, the retry reports the error.
            if let Ok(leaders) = self.cluster.leaders(&[&self.topic]).await {
                self.leaders = leaders
                    .into_iter()
                    .map(|((_, partition), leader)| (partition, leader))
                    .collect();
            }
        }
        Ok(())
    }
}

impl Written {
    fn from_batch(first: Option<i64>, records: u64) -> Self {
        let last = |first: i64| first.saturating_add_unsigned(records.saturating_sub(1));
        Written {
            records,
            offsets: first.map(|first| (first, last(first))),
        }
    }

    /// Adds a later batch to the totals.
    fn merge(self, later: Written) -> Self {
        let offsets = match (self.offsets, later.offsets) {
            (Some((first, _)), Some((_, last))) => Some((first, last)),
            (one, other) => one.or(other),
        };
        Written {
            records: self.records + later.records,
            offsets,
        }
    }
}

/// Without idempotence a retry may duplicate the batch, as with any Kafka client.
fn is_retriable(error: &ClientError) -> bool {
    // Also retry UNKNOWN_TOPIC_OR_PARTITION: the leader may not have the new topic's metadata yet.
    error.may_pass() || matches!(error, ClientError::Refused { code, .. } if code.is_retriable())
}

async fn init_producer_id(cluster: &Cluster) -> Result<ProducerIdAndEpoch, ClientError> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_transaction_timeout_ms(i32::MAX)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    cluster
        .retry(Effect::None, async || {
            let response = cluster.any().await?.call(&request).await?;
            check_code(response.error_code, "the producer id request")?;
            Ok(ProducerIdAndEpoch {
                id: response.producer_id.0,
                epoch: response.producer_epoch,
            })
        })
        .await
}

async fn send_batches(
    cluster: &Cluster,
    options: &ProducerOptions,
    topic: &str,
    leader: i32,
    batches: Vec<(i32, SealedBatch)>,
) -> Vec<BatchResult> {
    let Some((built, batches)) = encode_batches(options.codec, batches).await else {
        return Vec::new();
    };
    let responses = match built {
        Ok(built) => send_produce(cluster, options, topic, leader, built).await,
        Err(error) => Err(ClientError::Protocol {
            broker: "cannot build a batch".to_owned(),
            reason: error.to_string(),
        }),
    };
    let outcome = |(partition, batch): (i32, SealedBatch)| {
        let result = match &responses {
            Ok(responses) => match responses.get(&partition) {
                None => Err(missing_entry("the leader", &format!("{topic}-{partition}"))),
                // An earlier attempt succeeded, but its offset is unknown.
                Some(response) if ErrorCode(response.error_code) == ErrorCode::DUPLICATE_SEQUENCE_NUMBER => Ok(None),
                Some(response) => {
                    let of_record = || response.record_errors.first()?.batch_index_error_message.as_deref();
                    let message = response.error_message.as_deref().or_else(of_record);
                    check_error_code(response.error_code, &message, format_args!("{topic}-{partition}"))
                        .map(|()| Some(response.base_offset).filter(|offset| *offset >= 0))
                }
            },
            Err(error) => Err(error.clone()),
        };
        BatchResult {
            partition,
            batch,
            result,
        }
    };
    batches.into_iter().map(outcome).collect()
}

type Batches = Vec<(i32, SealedBatch)>;

/// Encodes the batches, on a blocking thread if they need compression.
/// Returns `None` if the runtime is shutting down.
async fn encode_batches(codec: Codec, batches: Batches) -> Option<(Result<Vec<(i32, Bytes)>, BatchError>, Batches)> {
    let build = |(partition, batch): &(i32, SealedBatch)| Ok((*partition, batch.builder.try_build()?));
    let work = move || (batches.iter().map(build).collect(), batches);
    match codec {
        Codec::None => Some(work()),
        _ => task_result(tokio::task::spawn_blocking(work).await),
    }
}

async fn send_produce(
    cluster: &Cluster,
    options: &ProducerOptions,
    topic: &str,
    leader: i32,
    batches: Vec<(i32, Bytes)>,
) -> Result<BTreeMap<i32, PartitionProduceResponse>, ClientError> {
    let connection = match leader {
        0.. => cluster.broker(leader).await?,
        _ => cluster.any().await?,
    };
    let partitions: Vec<i32> = batches.iter().map(|(partition, _)| *partition).collect();
    let data = |(partition, bytes)| {
        PartitionProduceData::default()
            .with_index(partition)
            .with_records(Some(bytes))
    };
    let topic_data = TopicProduceData::default()
        .with_name(topic_name(topic))
        .with_partition_data(batches.into_iter().map(data).collect());
    let request = ProduceRequest::default()
        .with_acks(match options.acks {
            Acks::None => 0,
            Acks::Leader => 1,
            Acks::All => -1,
        })
        .with_timeout_ms(cluster.timeout_ms())
        .with_topic_data(vec![topic_data]);
    if options.acks == Acks::None {
        connection.send(&request).await?;
        let assumed_ok = |partition| (partition, PartitionProduceResponse::default().with_base_offset(-1));
        return Ok(partitions.into_iter().map(assumed_ok).collect());
    }
    let response = connection.call_within(&request, cluster.timeout()).await?;
    let results = response
        .responses
        .into_iter()
        .flat_map(|topic| topic.partition_responses);
    Ok(results.map(|result| (result.index, result)).collect())
}
