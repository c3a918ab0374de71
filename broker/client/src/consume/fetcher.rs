//! One task for each leader fetches all its partitions, over and over; decoding is on threads of its own.
//!
//! A partition that nobody answers for ends the reading after [`Cluster::timeout`], whatever the others do. An empty answer
//! ends nothing: the broker may be downloading the records from its remote store.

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

use super::decode::{DecodeFailure, Decoded, decode, sound};
use super::{FetchOptions, MAX_DECODING, MAX_WAITING};
use crate::admin::TopicPartition;
use crate::cluster::{Cluster, Delay};
use crate::error::{ClientError, ErrorCode, check_code};
use crate::{joined, topic_name};

/// How often it is looked for partitions that were added.
const GROWTH_INTERVAL: Duration = Duration::from_secs(3);
/// Before leaders are looked up anew.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Pieces of one answer that wait to be taken, at most.
const MAX_PIECES: usize = 2;

/// Where a partition is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// The next offset.
    pub next: i64,
    /// Reading ends before it; `None` is never.
    pub end: Option<i64>,
}

impl Position {
    fn is_done(&self) -> bool {
        self.end.is_some_and(|end| self.next >= end)
    }
}

/// What came from a partition.
#[derive(Debug)]
pub struct Chunk {
    /// The partition.
    pub partition: TopicPartition,
    /// Its records.
    pub decoded: Decoded,
}

/// Reads partitions until each has come to its end.
#[derive(Debug)]
pub struct Consumer {
    output: mpsc::Receiver<Fetched>,
    /// What is being decoded, in the order in which it came.
    decoding: VecDeque<Decoding>,
    work: JoinHandle<Result<(), ClientError>>,
    left: Arc<FailedPartitions>,
    /// Whether the others are read to their ends where a partition cannot be read on.
    finish_others: bool,
    unseen: u64,
}

/// Partitions that cannot be read further while the others continue.
#[derive(Debug, Default)]
struct FailedPartitions {
    partitions: Mutex<BTreeSet<TopicPartition>>,
    /// Why the first of them was left.
    problem: Mutex<Option<ClientError>>,
}

impl FailedPartitions {
    fn leave(&self, partition: &TopicPartition, problem: ClientError) {
        self.partitions.lock().insert(partition.clone());
        self.problem.lock().get_or_insert(problem);
    }

    fn has(&self, partition: &TopicPartition) -> bool {
        self.partitions.lock().contains(partition)
    }
}

/// What came from a partition, as it came.
#[derive(Debug)]
struct Fetched {
    partition: TopicPartition,
    bytes: Bytes,
    /// Records from here on are wanted.
    offset: i64,
    /// And below this.
    end: i64,
    /// Transactions of which nothing is to be seen, by producer and first offset.
    aborted: Vec<(i64, i64)>,
}

/// An answer that is being decoded.
#[derive(Debug)]
struct Decoding {
    partition: TopicPartition,
    pieces: mpsc::Receiver<Decoded>,
    work: JoinHandle<Result<u64, DecodeFailure>>,
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.work.abort();
    }
}

impl Consumer {
    /// Begins to read.
    pub fn start(cluster: Arc<Cluster>, positions: BTreeMap<TopicPartition, Position>, options: FetchOptions) -> Self {
        let (sender, output) = mpsc::channel(MAX_WAITING);
        let (left, finish_others) = (Arc::new(FailedPartitions::default()), options.finish_others);
        let fetcher = Arc::new(Fetcher {
            cluster,
            options,
            output: sender,
            unanswered: Mutex::default(),
            left: left.clone(),
            is_called_back: AtomicBool::new(false),
        });
        let work = tokio::spawn(run(fetcher, positions));
        Consumer {
            output,
            decoding: VecDeque::with_capacity(MAX_DECODING),
            work,
            left,
            finish_others,
            unseen: 0,
        }
    }

    /// How many offsets so far were those of transactions' markers, or of records that were aborted. Others that gave no record have
    /// left the log.
    pub fn unseen(&self) -> u64 {
        self.unseen
    }

    /// What came next; `None` when every partition has come to its end. Nothing is lost when the wait is broken off.
    pub async fn next(&mut self) -> Result<Option<Chunk>, ClientError> {
        loop {
            while self.decoding.len() < MAX_DECODING
                && let Ok(fetched) = self.output.try_recv()
            {
                self.decode(fetched);
            }
            let Some(first) = self.decoding.front_mut() else {
                match self.output.recv().await {
                    Some(fetched) => self.decode(fetched),
                    None => {
                        joined((&mut self.work).await).unwrap_or(Ok(()))?;
                        return self.left.problem.lock().take().map_or(Ok(None), Err);
                    }
                }
                continue;
            };
            if let Some(decoded) = first.pieces.recv().await {
                let partition = first.partition.clone();
                return Ok(Some(Chunk { partition, decoded }));
            }
            let ended = joined((&mut first.work).await).unwrap_or(Ok(0));
            self.unseen += ended.as_ref().unwrap_or(&0);
            if let Err(problem) = ended {
                let problem = unreadable(&first.partition, problem);
                if !self.finish_others {
                    return Err(problem);
                }
                let partition = first.partition.clone();
                self.left.leave(&partition, problem);
                // What came of it since lies behind the damage.
                self.decoding.retain(|it| it.partition != partition);
                continue;
            }
            self.decoding.pop_front();
        }
    }
}

impl Consumer {
    fn decode(&mut self, fetched: Fetched) {
        if !self.left.has(&fetched.partition) {
            self.decoding.push_back(Decoding::start(fetched));
        }
    }
}

impl Decoding {
    fn start(fetched: Fetched) -> Self {
        let (sender, pieces) = mpsc::channel(MAX_PIECES);
        let Fetched {
            partition,
            bytes,
            offset,
            end,
            aborted,
        } = fetched;
        let take = move |piece| sender.blocking_send(piece).is_ok();
        let work = tokio::task::spawn_blocking(move || decode(&bytes, offset, end, &aborted, take));
        Decoding {
            partition,
            pieces,
            work,
        }
    }
}

struct Fetcher {
    cluster: Arc<Cluster>,
    options: FetchOptions,
    output: mpsc::Sender<Fetched>,
    /// Since when a partition gives nothing but errors.
    unanswered: Mutex<BTreeMap<TopicPartition, Instant>>,
    left: Arc<FailedPartitions>,
    /// Partitions are to be given out anew.
    is_called_back: AtomicBool,
}

type Positions = BTreeMap<TopicPartition, Position>;

/// Gives each leader a task with its partitions; those of a leader that is none any more are given out anew.
async fn run(fetcher: Arc<Fetcher>, positions: Positions) -> Result<(), ClientError> {
    let mut known: BTreeSet<TopicPartition> = positions.keys().cloned().collect();
    let mut left: Positions = positions
        .into_iter()
        .filter(|(_, position)| !position.is_done())
        .collect();
    let mut tasks: JoinSet<Result<(), StopReason>> = JoinSet::new();
    // Since when nothing was read, for want of a leader that answers.
    let mut failing: Option<Instant> = None;
    loop {
        let failed = match fetcher.by_leader(&mut left).await {
            Ok(by_leader) => {
                for (leader, partitions) in by_leader {
                    let fetcher = fetcher.clone();
                    tasks.spawn(async move { fetcher.read(leader, partitions).await });
                }
                let ended = tokio::select! {
                    ended = tasks.join_next() => ended,
                    added = fetcher.added(&known) => {
                        known.extend(added.keys().cloned());
                        left = added;
                        // Two tasks at one leader would hold each other up: all is given out anew.
                        left.extend(fetcher.call_back(&mut tasks).await?);
                        continue;
                    }
                };
                match ended.and_then(joined) {
                    None => return Ok(()),
                    Some(Ok(())) => {
                        failing = None;
                        continue;
                    }
                    Some(Err(StopReason::Moved {
                        rest,
                        problem,
                        has_read,
                    })) => {
                        left = rest;
                        if has_read {
                            failing = None;
                        }
                        problem
                    }
                    Some(Err(StopReason::CalledBack(rest))) => {
                        left = rest;
                        continue;
                    }
                    // The other tasks end with this.
                    Some(Err(StopReason::Final(problem))) => return Err(problem),
                }
            }
            Err(problem) if problem.may_pass() => problem,
            Err(problem) => return Err(problem),
        };
        let since = *failing.get_or_insert_with(Instant::now);
        let limit = fetcher.cluster.timeout();
        if since.elapsed() >= limit {
            return Err(failed);
        }
        fetcher.cluster.still_failing(since, limit, &failed);
        sleep(RETRY_PAUSE).await;
    }
}

/// Why fetching from a leader has stopped.
enum StopReason {
    /// Somebody else may lead some of these.
    Moved {
        rest: Positions,
        problem: ClientError,
        has_read: bool,
    },
    /// Partitions are given out anew.
    CalledBack(Positions),
    /// Nothing will be different later.
    Final(ClientError),
}

impl Fetcher {
    /// Waits until a growing topic has partitions that are not known.
    async fn added(&self, known: &BTreeSet<TopicPartition>) -> Positions {
        let growing: Vec<&str> = self.options.growing.iter().map(String::as_str).collect();
        if growing.is_empty() {
            return std::future::pending().await;
        }
        loop {
            sleep(GROWTH_INTERVAL).await;
            // Who cannot say is asked again.
            let counts = self.cluster.partition_counts(&growing).await.unwrap_or_default();
            let all = counts
                .into_iter()
                .flat_map(|(topic, count)| (0..count).map(move |index| (topic.clone(), index)));
            let added = all.filter(|partition| !known.contains(partition));
            let added: Vec<_> = added.collect();
            if added.is_empty() {
                continue;
            }
            // Those whose leader does not know it yet come later.
            let begins = self.cluster.beginnings(added).await.unwrap_or_default();
            let position = |(partition, next)| (partition, Position { next, end: None });
            let added: Positions = begins.into_iter().map(position).collect();
            if !added.is_empty() {
                return added;
            }
        }
    }

    /// Ends the tasks, each behind what it has read, and answers what they were to read on.
    async fn call_back(&self, tasks: &mut JoinSet<Result<(), StopReason>>) -> Result<Positions, ClientError> {
        self.is_called_back.store(true, Ordering::Relaxed);
        let mut left = Positions::new();
        while let Some(ended) = tasks.join_next().await.and_then(joined) {
            match ended {
                Ok(()) => {}
                // Who leads them now is looked up anew.
                Err(StopReason::CalledBack(rest) | StopReason::Moved { rest, .. }) => left.extend(rest),
                Err(StopReason::Final(problem)) => return Err(problem),
            }
        }
        self.is_called_back.store(false, Ordering::Relaxed);
        Ok(left)
    }

    /// Takes the positions out and sorts them by who leads them; on an error they stay.
    async fn by_leader(&self, positions: &mut Positions) -> Result<BTreeMap<i32, Positions>, ClientError> {
        if positions.is_empty() {
            return Ok(BTreeMap::new());
        }
        let mut topics: Vec<&str> = positions.keys().map(|(topic, _)| topic.as_str()).collect();
        topics.dedup();
        let leaders = self.cluster.leaders(&topics).await?;
        if let Some((topic, partition)) = positions.keys().find(|it| !leaders.contains_key(*it)) {
            return Err(ClientError::NoLeader {
                subject: format!("{topic}-{partition}"),
            });
        }
        let mut by_leader: BTreeMap<i32, Positions> = BTreeMap::new();
        for (partition, position) in std::mem::take(positions) {
            let leader = leaders.get(&partition).copied().unwrap_or(-1);
            by_leader.entry(leader).or_default().insert(partition, position);
        }
        Ok(by_leader)
    }

    /// Reads until all partitions are done. What is left when that cannot go on comes back.
    async fn read(&self, leader: i32, mut positions: Positions) -> Result<(), StopReason> {
        let mut has_read = false;
        let mut rotation = 0;
        let moved_on = |rest: Positions, problem, has_read| {
            Err(StopReason::Moved {
                rest,
                problem,
                has_read,
            })
        };
        loop {
            if positions.is_empty() || self.output.is_closed() {
                return Ok(());
            }
            if self.is_called_back.load(Ordering::Relaxed) {
                return Err(StopReason::CalledBack(positions));
            }
            let answer = match self.fetch(leader, &positions, rotation).await {
                Ok(answer) => answer,
                Err(problem) if problem.may_pass() => return moved_on(positions, problem, has_read),
                Err(problem) => return Err(StopReason::Final(problem)),
            };
            rotation += 1;
            let mut moved = None;
            for (partition, data) in answer {
                let Some(position) = positions.get_mut(&partition) else {
                    continue;
                };
                let is_waiting = self.is_waiting(position, &data);
                let taken = match self.take(&partition, position, data).await {
                    Ok(()) => Ok(()),
                    Err(problem) => Err(with_storage_hint(self.cluster.diagnosed(problem).await, position.next)),
                };
                match taken {
                    Ok(()) => {
                        has_read = true;
                        // A failing remote store gives errors and empty answers in turn.
                        if !is_waiting {
                            self.unanswered.lock().remove(&partition);
                        }
                    }
                    Err(problem) if problem.may_pass() && !self.is_given_up(&partition, &problem) => {
                        moved = Some(problem)
                    }
                    Err(problem) if self.options.finish_others => {
                        self.left.leave(&partition, problem);
                    }
                    Err(problem) => return Err(StopReason::Final(problem)),
                }
            }
            positions.retain(|partition, position| !position.is_done() && !self.left.has(partition));
            if let Some(problem) = moved {
                return moved_on(positions, problem, has_read);
            }
        }
    }

    /// Whether an answer is empty although the partition has records at the position.
    fn is_waiting(&self, position: &Position, data: &PartitionData) -> bool {
        let end = match self.options.committed {
            true => data.last_stable_offset,
            false => data.high_watermark,
        };
        data.error_code == 0 && data.records.as_ref().is_none_or(Bytes::is_empty) && position.next < end
    }

    /// Whether a partition that has no answer once more has had none for too long.
    fn is_given_up(&self, partition: &TopicPartition, problem: &ClientError) -> bool {
        let mut unanswered = self.unanswered.lock();
        let since = *unanswered.entry(partition.clone()).or_insert_with(Instant::now);
        self.cluster.still_failing(since, self.cluster.timeout(), problem);
        since.elapsed() >= self.cluster.timeout()
    }

    async fn take(
        &self,
        partition: &TopicPartition,
        position: &mut Position,
        data: PartitionData,
    ) -> Result<(), ClientError> {
        if ErrorCode(data.error_code) == ErrorCode::OFFSET_OUT_OF_RANGE
            && let Some(begin) = self.overtaken(partition, position.next).await?
        {
            position.next = begin;
            return Ok(());
        }
        check_code(data.error_code, || format!("{}-{}", partition.0, partition.1))?;
        let bytes = data.records.unwrap_or_default();
        if bytes.is_empty() {
            return Ok(());
        }
        let offset = position.next;
        let sound = sound(&bytes, offset, data.high_watermark);
        position.next = sound.next;
        let aborted: Vec<(i64, i64)> = match self.options.committed {
            true => (data.aborted_transactions.unwrap_or_default().iter())
                .map(|aborted| (aborted.producer_id.0, aborted.first_offset))
                .collect(),
            false => Vec::new(),
        };
        let fetched = Fetched {
            partition: partition.clone(),
            bytes: bytes.slice(..sound.len),
            offset,
            end: position.end.unwrap_or(i64::MAX),
            aborted,
        };
        // Who reads may have enough.
        let _ = self.output.send(fetched).await;
        sound
            .broken
            .map_or(Ok(()), |problem| Err(unreadable(partition, problem)))
    }

    /// Where the log begins now, if the records from `next` on are gone: retention was faster.
    async fn overtaken(&self, partition: &TopicPartition, next: i64) -> Result<Option<i64>, ClientError> {
        let begins = self.cluster.beginnings(vec![partition.clone()]).await?;
        let begin = begins.get(partition).copied().filter(|begin| *begin > next);
        if let Some(begin) = begin {
            self.cluster.tell(&Delay::Overtaken {
                partition: format!("{}-{}", partition.0, partition.1),
                from: next,
                to: begin - 1,
            });
        }
        Ok(begin)
    }

    async fn fetch(
        &self,
        leader: i32,
        positions: &Positions,
        rotation: usize,
    ) -> Result<Vec<(TopicPartition, PartitionData)>, ClientError> {
        let connection = self.cluster.broker(leader).await?;
        // The first in the request are served first: each takes its turn.
        let skip = rotation % positions.len();
        let in_turn = positions.iter().skip(skip).chain(positions.iter().take(skip));
        let mut topics: Vec<FetchTopic> = Vec::new();
        for ((topic, partition), position) in in_turn {
            let asked = FetchPartition::default()
                .with_partition(*partition)
                .with_current_leader_epoch(-1)
                .with_fetch_offset(position.next)
                .with_log_start_offset(-1)
                .with_partition_max_bytes(self.options.partition_max_bytes);
            match topics.last_mut().filter(|last| last.topic.as_str() == topic) {
                Some(last) => last.partitions.push(asked),
                None => topics.push(
                    FetchTopic::default()
                        .with_topic(topic_name(topic))
                        .with_partitions(vec![asked]),
                ),
            }
        }
        let max_wait = self.options.max_wait;
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX))
            .with_min_bytes(1)
            .with_max_bytes(self.options.max_bytes)
            .with_isolation_level(i8::from(self.options.committed))
            .with_session_epoch(-1)
            .with_topics(topics);
        let answer = connection.call_within(&request, max_wait).await?;
        check_code(answer.error_code, || format!("a fetch from broker {leader}"))?;
        let mut data = Vec::new();
        for topic in answer.responses {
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

/// A Fetch response has no error message, and this code is the same for both tiers.
fn with_storage_hint(mut problem: ClientError, offset: i64) -> ClientError {
    if let ClientError::Refused {
        code: ErrorCode::KAFKA_STORAGE_ERROR,
        message,
        ..
    } = &mut problem
    {
        *message = Some(format!(
            "cannot read offset {offset} from the disk or, if the topic is tiered, from the remote store"
        ));
    }
    problem
}

fn unreadable(partition: &TopicPartition, problem: DecodeFailure) -> ClientError {
    ClientError::Unreadable {
        subject: format!("{}-{}", partition.0, partition.1),
        offset: problem.offset,
        reason: problem.reason,
    }
}
