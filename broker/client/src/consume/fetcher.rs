//! Runs one fetch loop per leader. Decoding runs on blocking threads.
//!
//! A partition that keeps returning errors fails the consumer after [`Cluster::timeout`], even if other partitions make
//! progress. An empty response is not an error: the broker may be downloading the records from its remote store.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{BrokerId, FetchRequest};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep};

use super::decode::{DecodeFailure, Decoded, decode, valid_batches};
use super::{FetchOptions, MAX_DECODING, MAX_WAITING};
use crate::admin::TopicPartition;
use crate::cluster::{Cluster, Delay};
use crate::error::{ClientError, ErrorCode, check_code, no_leader};
use crate::{millis, task_result, topic_name};

const PARTITION_DISCOVERY_INTERVAL: Duration = Duration::from_secs(3);
/// The delay before leaders are looked up again.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);
/// Maximum number of decoded chunks buffered per partition response.
const MAX_BUFFERED_CHUNKS: usize = 2;

/// The offset range that remains to be read from a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// The next offset.
    pub next: i64,
    /// The exclusive end offset; `None` reads indefinitely.
    pub end: Option<i64>,
}

impl Position {
    fn is_done(&self) -> bool {
        self.end.is_some_and(|end| self.next >= end)
    }
}

/// Consecutive records of one partition.
#[derive(Debug)]
pub struct Chunk {
    pub partition: TopicPartition,
    pub decoded: Decoded,
}

/// Reads partitions up to their end offsets.
#[derive(Debug)]
pub struct Consumer {
    output: mpsc::Receiver<FetchedBatches>,
    /// Running decode jobs, in fetch order.
    decoding: VecDeque<DecodeJob>,
    task: JoinHandle<Result<(), ClientError>>,
    failed: Arc<FailedPartitions>,
    /// Partitions with a batch that could not be decoded. Their buffered responses follow that batch and are discarded,
    /// whereas those of a partition whose fetch failed precede the failure and are delivered.
    undecodable: BTreeSet<TopicPartition>,
    /// See [`FetchOptions::finish_others`].
    finish_others: bool,
    skipped_offsets: u64,
}

/// Partitions that cannot be read further while the others continue.
#[derive(Debug, Default)]
struct FailedPartitions {
    partitions: Mutex<BTreeSet<TopicPartition>>,
    first_error: Mutex<Option<ClientError>>,
}

impl FailedPartitions {
    fn insert(&self, partition: &TopicPartition, error: ClientError) {
        self.partitions.lock().insert(partition.clone());
        self.first_error.lock().get_or_insert(error);
    }

    fn contains(&self, partition: &TopicPartition) -> bool {
        self.partitions.lock().contains(partition)
    }
}

/// The undecoded batches fetched from one partition.
#[derive(Debug)]
struct FetchedBatches {
    partition: TopicPartition,
    bytes: Bytes,
    /// The first offset to deliver.
    offset: i64,
    /// The exclusive end offset.
    end: i64,
    /// Aborted transactions, as (producer id, first offset).
    aborted: Vec<(i64, i64)>,
}

/// A partition response that is being decoded.
#[derive(Debug)]
struct DecodeJob {
    partition: TopicPartition,
    chunks: mpsc::Receiver<Decoded>,
    task: JoinHandle<Result<u64, DecodeFailure>>,
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Consumer {
    pub fn start(cluster: Arc<Cluster>, positions: BTreeMap<TopicPartition, Position>, options: FetchOptions) -> Self {
        let (sender, output) = mpsc::channel(MAX_WAITING);
        let (failed, finish_others) = (Arc::new(FailedPartitions::default()), options.finish_others);
        let fetcher = Arc::new(Fetcher {
            cluster,
            options,
            output: sender,
            failing_since: Mutex::default(),
            failed: failed.clone(),
            stop_requested: AtomicBool::new(false),
        });
        let task = tokio::spawn(run(fetcher, positions));
        Consumer {
            output,
            decoding: VecDeque::with_capacity(MAX_DECODING),
            task,
            failed,
            undecodable: BTreeSet::new(),
            finish_others,
            skipped_offsets: 0,
        }
    }

    /// The number of offsets skipped so far as transaction markers or aborted records. Any other missing offset was
    /// deleted from the log.
    pub fn unseen(&self) -> u64 {
        self.skipped_offsets
    }

    /// Returns the next chunk, or `None` after all partitions have reached their end. Cancel-safe.
    pub async fn next(&mut self) -> Result<Option<Chunk>, ClientError> {
        loop {
            while self.decoding.len() < MAX_DECODING
                && let Ok(fetched) = self.output.try_recv()
            {
                self.start_decoding(fetched);
            }
            let Some(first) = self.decoding.front_mut() else {
                match self.output.recv().await {
                    Some(fetched) => self.start_decoding(fetched),
                    None => {
                        task_result((&mut self.task).await).unwrap_or(Ok(()))?;
                        return self.failed.first_error.lock().take().map_or(Ok(None), Err);
                    }
                }
                continue;
            };
            if let Some(decoded) = first.chunks.recv().await {
                let partition = first.partition.clone();
                return Ok(Some(Chunk { partition, decoded }));
            }
            let result = task_result((&mut first.task).await).unwrap_or(Ok(0));
            self.skipped_offsets += result.as_ref().unwrap_or(&0);
            if let Err(problem) = result {
                let problem = unreadable_error(&first.partition, problem);
                if !self.finish_others {
                    return Err(problem);
                }
                let partition = first.partition.clone();
                self.failed.insert(&partition, problem);
                self.decoding.retain(|it| it.partition != partition);
                self.undecodable.insert(partition);
                continue;
            }
            self.decoding.pop_front();
        }
    }

    fn start_decoding(&mut self, fetched: FetchedBatches) {
        if !self.undecodable.contains(&fetched.partition) {
            self.decoding.push_back(DecodeJob::start(fetched));
        }
    }
}

impl DecodeJob {
    fn start(fetched: FetchedBatches) -> Self {
        let (sender, chunks) = mpsc::channel(MAX_BUFFERED_CHUNKS);
        let take = move |piece| sender.blocking_send(piece).is_ok();
        let task = tokio::task::spawn_blocking(move || {
            decode(&fetched.bytes, fetched.offset, fetched.end, &fetched.aborted, take)
        });
        DecodeJob {
            partition: fetched.partition,
            chunks,
            task,
        }
    }
}

struct Fetcher {
    cluster: Arc<Cluster>,
    options: FetchOptions,
    output: mpsc::Sender<FetchedBatches>,
    /// When each failing partition started to return errors.
    failing_since: Mutex<BTreeMap<TopicPartition, Instant>>,
    failed: Arc<FailedPartitions>,
    /// Tells the fetch tasks to stop, so that their partitions can be redistributed.
    stop_requested: AtomicBool,
}

type Positions = BTreeMap<TopicPartition, Position>;

/// Spawns a fetch task per leader, and redistributes a task's partitions after a leader change.
async fn run(fetcher: Arc<Fetcher>, positions: Positions) -> Result<(), ClientError> {
    let mut known: BTreeSet<TopicPartition> = positions.keys().cloned().collect();
    let mut unassigned: Positions = positions
        .into_iter()
        .filter(|(_, position)| !position.is_done())
        .collect();
    let mut tasks: JoinSet<Result<(), StopReason>> = JoinSet::new();
    // Since when no leader has been reachable.
    let mut failing: Option<Instant> = None;
    loop {
        let failed = match fetcher.group_by_leader(&mut unassigned).await {
            Ok(by_leader) => {
                for (leader, partitions) in by_leader {
                    let fetcher = fetcher.clone();
                    tasks.spawn(async move { fetcher.fetch_loop(leader, partitions).await });
                }
                let result = tokio::select! {
                    result = tasks.join_next() => result,
                    added = fetcher.await_new_partitions(&known) => {
                        known.extend(added.keys().cloned());
                        unassigned = added;
                        // Two tasks for one leader would block each other, so redistribute all partitions.
                        unassigned.extend(fetcher.stop_tasks(&mut tasks).await?);
                        continue;
                    }
                };
                match result.and_then(task_result) {
                    None => return Ok(()),
                    Some(Ok(())) => {
                        failing = None;
                        continue;
                    }
                    Some(Err(StopReason::Retriable { rest, error, has_read })) => {
                        unassigned = rest;
                        if has_read {
                            failing = None;
                        }
                        error
                    }
                    Some(Err(StopReason::Requested(rest))) => {
                        unassigned = rest;
                        continue;
                    }
                    // Returning aborts the other tasks.
                    Some(Err(StopReason::Fatal(error))) => return Err(error),
                }
            }
            Err(error) if error.may_pass() => error,
            Err(error) => return Err(error),
        };
        let since = *failing.get_or_insert_with(Instant::now);
        let limit = fetcher.cluster.timeout();
        if since.elapsed() >= limit {
            return Err(failed);
        }
        fetcher.cluster.report_retry(since, limit, &failed);
        sleep(RETRY_BACKOFF).await;
    }
}

/// Why fetching from a leader has stopped.
enum StopReason {
    /// A retriable error: some partitions may have a new leader.
    Retriable {
        rest: Positions,
        error: ClientError,
        has_read: bool,
    },
    /// The task was asked to stop, and returns its positions.
    Requested(Positions),
    /// A non-retriable error.
    Fatal(ClientError),
}

impl Fetcher {
    /// Waits until a topic in [`FetchOptions::growing`] has new partitions.
    async fn await_new_partitions(&self, known: &BTreeSet<TopicPartition>) -> Positions {
        let growing: Vec<&str> = self.options.growing.iter().map(String::as_str).collect();
        if growing.is_empty() {
            return std::future::pending().await;
        }
        loop {
            sleep(PARTITION_DISCOVERY_INTERVAL).await;
            // Errors are retried in the next iteration.
            let counts = self.cluster.partition_counts(&growing).await.unwrap_or_default();
            let all = counts
                .into_iter()
                .flat_map(|(topic, count)| (0..count).map(move |index| (topic.clone(), index)));
            let added = all.filter(|partition| !known.contains(partition));
            let added: Vec<_> = added.collect();
            if added.is_empty() {
                continue;
            }
            // Partitions whose leader is not ready are picked up in a later iteration.
            let starts = self.cluster.beginnings(added).await.unwrap_or_default();
            let position = |(partition, next)| (partition, Position { next, end: None });
            let added: Positions = starts.into_iter().map(position).collect();
            if !added.is_empty() {
                return added;
            }
        }
    }

    /// Stops the tasks after their current fetch, and returns their positions.
    async fn stop_tasks(&self, tasks: &mut JoinSet<Result<(), StopReason>>) -> Result<Positions, ClientError> {
        self.stop_requested.store(true, Ordering::Relaxed);
        let mut remaining = Positions::new();
        while let Some(result) = tasks.join_next().await.and_then(task_result) {
            match result {
                Ok(()) => {}
                // The caller looks up the leaders again.
                Err(StopReason::Requested(rest) | StopReason::Retriable { rest, .. }) => remaining.extend(rest),
                Err(StopReason::Fatal(problem)) => return Err(problem),
            }
        }
        self.stop_requested.store(false, Ordering::Relaxed);
        Ok(remaining)
    }

    /// Drains `positions` and groups them by leader. Leaves them unchanged on error.
    async fn group_by_leader(&self, positions: &mut Positions) -> Result<BTreeMap<i32, Positions>, ClientError> {
        if positions.is_empty() {
            return Ok(BTreeMap::new());
        }
        let mut topics: Vec<&str> = positions.keys().map(|(topic, _)| topic.as_str()).collect();
        topics.dedup();
        let leaders = self.cluster.leaders(&topics).await?;
        if let Some(partition) = positions.keys().find(|it| !leaders.contains_key(*it)) {
            return Err(no_leader(partition));
        }
        let mut by_leader: BTreeMap<i32, Positions> = BTreeMap::new();
        for (partition, position) in std::mem::take(positions) {
            let leader = leaders.get(&partition).copied().unwrap_or(-1);
            by_leader.entry(leader).or_default().insert(partition, position);
        }
        Ok(by_leader)
    }

    /// Fetches until all partitions are done. If it stops early, the error carries the remaining positions.
    async fn fetch_loop(&self, leader: i32, mut positions: Positions) -> Result<(), StopReason> {
        let mut has_read = false;
        let mut rotation = 0;
        let retriable = |rest: Positions, error, has_read| Err(StopReason::Retriable { rest, error, has_read });
        loop {
            if positions.is_empty() || self.output.is_closed() {
                return Ok(());
            }
            if self.stop_requested.load(Ordering::Relaxed) {
                return Err(StopReason::Requested(positions));
            }
            let response = match self.fetch(leader, &positions, rotation).await {
                Ok(response) => response,
                Err(error) if error.may_pass() => return retriable(positions, error, has_read),
                Err(error) => return Err(StopReason::Fatal(error)),
            };
            rotation += 1;
            let mut retry_error = None;
            for (partition, data) in response {
                let Some(position) = positions.get_mut(&partition) else {
                    continue;
                };
                let is_waiting = self.is_data_pending(position, &data);
                let result = match self.handle_partition(&partition, position, data).await {
                    Ok(()) => Ok(()),
                    Err(error) => Err(with_storage_hint(
                        self.cluster.explain_offline_error(error).await,
                        position.next,
                    )),
                };
                match result {
                    Ok(()) => {
                        has_read = true;
                        // An empty response does not reset the failure timer, because a broker with a failing remote
                        // store alternates between errors and empty responses.
                        if !is_waiting {
                            self.failing_since.lock().remove(&partition);
                        }
                    }
                    Err(error) if error.may_pass() && !self.retries_expired(&partition, &error) => {
                        retry_error = Some(error)
                    }
                    Err(error) if self.options.finish_others => {
                        self.failed.insert(&partition, error);
                    }
                    Err(error) => return Err(StopReason::Fatal(error)),
                }
            }
            positions.retain(|partition, position| !position.is_done() && !self.failed.contains(partition));
            if let Some(error) = retry_error {
                return retriable(positions, error, has_read);
            }
        }
    }

    /// Whether a response is empty although the partition has records at the position.
    fn is_data_pending(&self, position: &Position, data: &PartitionData) -> bool {
        let end = match self.options.committed {
            true => data.last_stable_offset,
            false => data.high_watermark,
        };
        data.error_code == 0 && data.records.as_ref().is_none_or(Bytes::is_empty) && position.next < end
    }

    /// Records another error for a partition, and returns whether it has been failing for longer than the timeout.
    fn retries_expired(&self, partition: &TopicPartition, error: &ClientError) -> bool {
        let mut failing_since = self.failing_since.lock();
        let since = *failing_since.entry(partition.clone()).or_insert_with(Instant::now);
        self.cluster.report_retry(since, self.cluster.timeout(), error);
        since.elapsed() >= self.cluster.timeout()
    }

    async fn handle_partition(
        &self,
        partition: &TopicPartition,
        position: &mut Position,
        data: PartitionData,
    ) -> Result<(), ClientError> {
        if ErrorCode(data.error_code) == ErrorCode::OFFSET_OUT_OF_RANGE
            && let Some(start) = self.skip_deleted_offsets(partition, position.next).await?
        {
            position.next = start;
            return Ok(());
        }
        check_code(data.error_code, format_args!("{}-{}", partition.0, partition.1))?;
        let bytes = data.records.unwrap_or_default();
        if bytes.is_empty() {
            return Ok(());
        }
        let offset = position.next;
        let valid = valid_batches(&bytes, offset, data.high_watermark);
        position.next = valid.next;
        let aborted: Vec<(i64, i64)> = match self.options.committed {
            true => (data.aborted_transactions.unwrap_or_default().iter())
                .map(|aborted| (aborted.producer_id.0, aborted.first_offset))
                .collect(),
            false => Vec::new(),
        };
        let fetched = FetchedBatches {
            partition: partition.clone(),
            bytes: bytes.slice(..valid.len),
            offset,
            end: position.end.unwrap_or(i64::MAX),
            aborted,
        };
        // The consumer may have been dropped.
        let _ = self.output.send(fetched).await;
        valid
            .failure
            .map_or(Ok(()), |problem| Err(unreadable_error(partition, problem)))
    }

    /// If retention has deleted offset `next`, reports the gap and returns the new log start offset.
    async fn skip_deleted_offsets(&self, partition: &TopicPartition, next: i64) -> Result<Option<i64>, ClientError> {
        let starts = self.cluster.beginnings(vec![partition.clone()]).await?;
        let start = starts.get(partition).copied().filter(|start| *start > next);
        if let Some(start) = start {
            self.cluster.report_delay(&Delay::Overtaken {
                partition: format!("{}-{}", partition.0, partition.1),
                from: next,
                to: start - 1,
            });
        }
        Ok(start)
    }

    async fn fetch(
        &self,
        leader: i32,
        positions: &Positions,
        rotation: usize,
    ) -> Result<Vec<(TopicPartition, PartitionData)>, ClientError> {
        let connection = self.cluster.broker(leader).await?;
        // Brokers fill the response in request order, so rotate the partitions for fairness.
        let skip = rotation % positions.len();
        let rotated = positions.iter().skip(skip).chain(positions.iter().take(skip));
        let mut topics: Vec<FetchTopic> = Vec::new();
        for ((topic, partition), position) in rotated {
            let entry = FetchPartition::default()
                .with_partition(*partition)
                .with_current_leader_epoch(-1)
                .with_fetch_offset(position.next)
                .with_log_start_offset(-1)
                .with_partition_max_bytes(self.options.partition_max_bytes);
            match topics.last_mut().filter(|last| last.topic.as_str() == topic) {
                Some(last) => last.partitions.push(entry),
                None => topics.push(
                    FetchTopic::default()
                        .with_topic(topic_name(topic))
                        .with_partitions(vec![entry]),
                ),
            }
        }
        let max_wait = self.options.max_wait;
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(millis(max_wait))
            .with_min_bytes(1)
            .with_max_bytes(self.options.max_bytes)
            .with_isolation_level(i8::from(self.options.committed))
            .with_session_epoch(-1)
            .with_topics(topics);
        let response = connection.call_within(&request, max_wait).await?;
        check_code(response.error_code, format_args!("a fetch from broker {leader}"))?;
        let mut data = Vec::new();
        for topic in response.responses {
            let name = topic.topic.to_string();
            data.extend(
                topic
                    .partitions
                    .into_iter()
                    .map(|it| ((name.clone(), it.partition_index), it)),
            );
        }
        Ok(data)
    }
}

/// Adds a message to KAFKA_STORAGE_ERROR. A Fetch response carries none, and the code does not say whether the disk or
/// the remote store failed.
fn with_storage_hint(mut error: ClientError, offset: i64) -> ClientError {
    if let ClientError::Refused {
        code: ErrorCode::KAFKA_STORAGE_ERROR,
        message,
        ..
    } = &mut error
    {
        *message = Some(format!(
            "cannot read offset {offset} from the disk or, if the topic is tiered, from the remote store"
        ));
    }
    error
}

fn unreadable_error(partition: &TopicPartition, problem: DecodeFailure) -> ClientError {
    ClientError::Unreadable {
        subject: format!("{}-{}", partition.0, partition.1),
        offset: problem.offset,
        reason: problem.reason,
    }
}
