//! Acquires records for a ShareFetch from its session's share-partitions, and waits if there are none.
//!
//! A remote record is acquired only after it is downloaded. A failure of the remote store changes no record's state, and is reported at
//! the end of the wait, so that consumers do not retry in a tight loop.

use std::sync::Arc;
use std::task::Waker;
use std::time::{Duration, Instant};

use kafka_protocol::ResponseError;
use node::traffic::Counter;
use storage::log::LogError;
use tokio::sync::Notify;
use weir_wire::Part;

use super::SharePartition;
use super::download::{DownloadNotifier, remote_store_error};
use crate::codec::share_fetch::PartitionResponse;
use crate::error_codes::{of_log, unless_deleted};
use crate::service::Broker;
use crate::share::queue::AcquireRequest;
use crate::share::read::{self, ReadError};
use crate::share::{Refused, Rules};

/// How long a fetch waits for share-partitions to load, even if its own deadline is earlier.
const LOAD_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of reads of one partition per response. A read is repeated if its records turn out to be aborted or
/// acquired by other members.
const MAX_READS_PER_PARTITION: usize = 16;

/// The parameters of one ShareFetch.
pub struct ShareFetch<B> {
    pub broker: Arc<B>,
    /// The share-partitions to fetch from.
    pub partitions: Vec<Arc<SharePartition<B>>>,
    /// The consumer, and how many records it wants.
    pub request: AcquireRequest,
    /// The group's settings.
    pub rules: Rules,
    /// The fetch waits until this many bytes are available.
    pub min_bytes: u64,
    /// The size limit of the response, which the first batch may exceed.
    pub max_bytes: u64,
}

/// The records and bytes still available to the remaining partitions.
struct Budget {
    request: AcquireRequest,
    bytes: u64,
}

/// Why a partition has no records for this fetch.
enum Failure {
    Rejected(Refused),
    RemoteStore,
}

impl From<Refused> for Failure {
    fn from(refused: Refused) -> Self {
        Failure::Rejected(refused)
    }
}

impl<B: Broker> ShareFetch<B> {
    /// Returns a result for each share-partition as soon as one has records or fails, the deadline passes, or `cancelled` completes.
    pub async fn run(self, deadline: Instant, cancelled: impl Future<Output = ()>) -> Vec<PartitionResponse> {
        let (loaded_by, mut cancelled) = (self.broker.now() + LOAD_TIMEOUT, std::pin::pin!(cancelled));
        let fetch = Arc::new(self);
        let downloads = Arc::new(DownloadNotifier::default());
        let (waker, mut is_last) = (downloads.waker(), false);
        loop {
            // Most fetches of a busy queue find records immediately, and need not register for wakeups.
            if let Some(responses) = fetch.poll_maybe_blocking(is_last, &waker).await {
                return responses;
            }
            let changed = Arc::new(Notify::new());
            for share in &fetch.partitions {
                share.partition.watch(changed.clone());
                share.notify_on_change(&changed);
            }
            let was_loaded = fetch.is_loaded();
            if let Some(responses) = fetch.poll_maybe_blocking(false, &waker).await {
                return responses;
            }
            let until = if was_loaded { deadline } else { deadline.max(loaded_by) };
            let left = until.saturating_duration_since(fetch.broker.now());
            is_last = left.is_zero()
                || tokio::select! {
                    biased;
                    () = &mut cancelled => true,
                    () = changed.notified() => false,
                    () = downloads.wait() => false,
                    () = fetch.broker.sleep(left) => true,
                };
        }
    }

    /// Runs `poll`, on a blocking thread if it may need the disk.
    async fn poll_maybe_blocking(self: &Arc<Self>, is_last: bool, waker: &Waker) -> Option<Vec<PartitionResponse>> {
        let may_wait = |share: &Arc<SharePartition<B>>| {
            let from = self.next_offset(share);
            from.is_some_and(|from| read::may_wait(&share.partition, from, self.rules.isolation))
        };
        if !self.partitions.iter().any(may_wait) {
            return self.poll(is_last, waker);
        }
        let (fetch, task_waker) = (self.clone(), waker.clone());
        let polled = self.broker.run_blocking(move || fetch.poll(is_last, &task_waker)).await;
        polled.unwrap_or_else(|_| self.poll(is_last, waker))
    }

    /// Returns the next offset to deliver, if the log has committed records there.
    fn next_offset(&self, share: &SharePartition<B>) -> Option<i64> {
        let wanted = share.read_queue(|queue| queue.wanted(1, &self.rules)).ok()???;
        let from = wanted.start.max(share.partition.log_start_offset());
        (from < share.partition.reader().committed()).then_some(from)
    }

    /// Acquires the available records. Returns `None` to keep waiting, if there are too few and this is not the last
    /// attempt.
    fn poll(&self, is_last: bool, waker: &Waker) -> Option<Vec<PartitionResponse>> {
        if self.min_bytes > 1 && !is_last {
            let available = self.partitions.iter().filter_map(|share| {
                let from = self.next_offset(share)?;
                Some(read::bytes_from(&share.partition, from, self.rules.isolation))
            });
            if available.fold(0, u64::saturating_add) < self.min_bytes
                && self.partitions.iter().all(|share| share.check_open())
            {
                return None;
            }
        }
        let accepts_empty = self.min_bytes == 0 && self.is_loaded();
        let mut budget = Budget {
            request: self.request.clone(),
            bytes: self.max_bytes,
        };
        let results = self
            .partitions
            .iter()
            .map(|share| self.acquire(share, &mut budget, waker));
        let results: Vec<_> = results.collect();
        let has_result = results.iter().any(|result| match result {
            Ok(response) => !response.acquired.is_empty(),
            Err(failure) => matches!(failure, Failure::Rejected(_)),
        });
        let failed = |failure| PartitionResponse {
            not_fetched: Some(match failure {
                Failure::Rejected(refused) => refused,
                Failure::RemoteStore => remote_store_error(),
            }),
            ..PartitionResponse::default()
        };
        (has_result || is_last || accepts_empty)
            .then(|| results.into_iter().map(|it| it.unwrap_or_else(failed)).collect())
    }

    fn is_loaded(&self) -> bool {
        let is_loaded =
            |share: &Arc<SharePartition<B>>| share.read_queue(|queue| queue.is_stalled()) == Ok(Some(false));
        self.partitions.iter().all(is_loaded)
    }

    fn acquire(
        &self,
        share: &Arc<SharePartition<B>>,
        budget: &mut Budget,
        waker: &Waker,
    ) -> Result<PartitionResponse, Failure> {
        let (partition, rules) = (&share.partition, &self.rules);
        for _ in 0..MAX_READS_PER_PARTITION {
            let wanted = share
                .read_queue(|queue| queue.wanted(budget.request.max_records, rules))?
                .flatten();
            let Some(wanted) = wanted.filter(|_| budget.bytes > 0) else {
                break;
            };
            let has_others = budget.request.max_records < self.request.max_records;
            if has_others && share.read_queue(|queue| queue.is_next_suspect(rules))? == Some(true) {
                break;
            }
            let (from, log_start) = (wanted.start, partition.log_start_offset());
            if from < log_start {
                share.update_queue(|queue| queue.pass_over(from..log_start))?;
                continue;
            }
            let found = match read::find(
                (self.broker.node(), partition),
                wanted,
                rules.isolation,
                budget.bytes,
                waker,
            ) {
                Ok(found) if found.batches.is_empty() => break,
                Ok(found) => found,
                // The records were deleted concurrently.
                Err(ReadError::Log(LogError::OutOfRange { .. })) => continue,
                Err(ReadError::Remote(_)) => return Err(Failure::RemoteStore),
                Err(error) => return Err(self.map_read_error(share, &error).into()),
            };
            let now_ms = self.broker.node().clock().monotonic_ms();
            let acquired =
                share.update_queue(|queue| queue.acquire(&budget.request, from, &found.batches, rules, now_ms))?;
            let Some(acquired) = acquired.filter(|acquired| !acquired.is_empty()) else {
                continue;
            };
            let records = found.slices(&acquired);
            let count = acquired.iter().map(|it| it.offsets.end - it.offsets.start).sum::<i64>();
            let bytes = records.iter().map(Part::len).sum();
            budget.request.max_records -= count;
            budget.bytes = budget.bytes.saturating_sub(bytes);
            partition.traffic().add(Counter::RecordsOut, count as u64);
            partition.traffic().add(Counter::BytesOut, bytes);
            if acquired.iter().any(|it| it.deliveries > rules.suspect_from()) {
                budget.request.max_records = 0;
            }
            return Ok(PartitionResponse {
                records,
                acquired,
                ..PartitionResponse::default()
            });
        }
        Ok(PartitionResponse::default())
    }

    fn map_read_error(&self, share: &SharePartition<B>, error: &ReadError) -> Refused {
        let (node, partition) = (self.broker.node(), &share.partition);
        let code = match error {
            ReadError::Log(error) => of_log(error),
            _ => ResponseError::KafkaStorageError,
        };
        if let Some(repeated) = node.allow_log("a share fetch", error) {
            tracing::warn!(%partition, %error, repeated, "cannot read records for a share fetch");
        }
        unless_deleted(code, node, partition.id.topic_id).into()
    }
}
