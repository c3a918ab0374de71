//! Acquires records for a ShareFetch from its session's share-partitions, and waits if there are none.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::ResponseError;
use storage::log::LogError;
use tokio::sync::Notify;
use weir_wire::Part;

use super::SharePartition;
use crate::codec::share_fetch::PartitionResponse;
use crate::error_codes::{of_log, unless_deleted};
use crate::service::Broker;
use crate::share::queue::AcquireRequest;
use crate::share::read::{self, ReadError};
use crate::share::{Refused, Rules};

const LOG_TARGET: &str = "broker::api::share::fetch";

/// So long a fetch waits for share-partitions that are loading, even if it would not wait for records.
const LOAD_TIMEOUT: Duration = Duration::from_secs(1);
/// So often a partition is read for one answer while what was read went to others, or was aborted.
const MAX_TRIES: usize = 16;

/// What one request fetches.
pub struct ShareFetch<B> {
    /// Where it runs.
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

/// What is left for the partitions that come next.
struct Budget {
    request: AcquireRequest,
    bytes: u64,
}

impl<B: Broker> ShareFetch<B> {
    /// Returns a result for each share-partition as soon as one has records or fails, the deadline passes, or `cancelled` completes.
    pub async fn run(self, deadline: Instant, cancelled: impl Future<Output = ()>) -> Vec<PartitionResponse> {
        let (loaded_by, mut cancelled) = (self.broker.now() + LOAD_TIMEOUT, std::pin::pin!(cancelled));
        let fetch = Arc::new(self);
        let mut is_last = false;
        loop {
            // Most fetches of a busy queue find records at once, and need no watch.
            if let Some(answers) = fetch.poll_maybe_blocking(is_last).await {
                return answers;
            }
            let moved = Arc::new(Notify::new());
            for share in &fetch.partitions {
                share.partition.watch(moved.clone());
                share.watch(&moved);
            }
            let was_loaded = fetch.is_loaded();
            if let Some(answers) = fetch.poll_maybe_blocking(false).await {
                return answers;
            }
            let until = if was_loaded { deadline } else { deadline.max(loaded_by) };
            let left = until.saturating_duration_since(fetch.broker.now());
            is_last = left.is_zero()
                || tokio::select! {
                    biased;
                    () = &mut cancelled => true,
                    () = moved.notified() => false,
                    () = fetch.broker.sleep(left) => true,
                };
        }
    }

    /// Looks, on a thread that may wait for the disk where that may be needed.
    async fn poll_maybe_blocking(self: &Arc<Self>, is_last: bool) -> Option<Vec<PartitionResponse>> {
        let may_wait = |share: &Arc<SharePartition<B>>| {
            let from = self.next_offset(share);
            from.is_some_and(|from| read::may_wait(&share.partition, from, self.rules.isolation))
        };
        if !self.partitions.iter().any(may_wait) {
            return self.poll(is_last);
        }
        let fetch = self.clone();
        let looked = self.broker.run_blocking(move || fetch.poll(is_last)).await;
        looked.unwrap_or_else(|_| self.poll(is_last))
    }

    /// Where a queue would be read, if the log has something there.
    fn next_offset(&self, share: &SharePartition<B>) -> Option<i64> {
        let wanted = share.look(|queue| queue.wanted(1, &self.rules)).ok()???;
        let from = wanted.start.max(share.partition.start_offset());
        (from < share.partition.reader().committed()).then_some(from)
    }

    /// Acquires what there is. `None`: nothing, or too little, and it is not the last look.
    fn poll(&self, is_last: bool) -> Option<Vec<PartitionResponse>> {
        if self.min_bytes > 1 && !is_last {
            let there = self.partitions.iter().filter_map(|share| {
                let from = self.next_offset(share)?;
                Some(read::bytes_from(&share.partition, from, self.rules.isolation))
            });
            if there.fold(0, u64::saturating_add) < self.min_bytes && self.partitions.iter().all(|share| share.lasts())
            {
                return None;
            }
        }
        let takes_nothing = self.min_bytes == 0 && self.is_loaded();
        let mut budget = Budget {
            request: self.request.clone(),
            bytes: self.max_bytes,
        };
        let answers = self.partitions.iter().map(|share| {
            self.acquire(share, &mut budget)
                .unwrap_or_else(|refused| PartitionResponse {
                    not_fetched: Some(refused),
                    ..PartitionResponse::default()
                })
        });
        let answers: Vec<PartitionResponse> = answers.collect();
        let has_news = answers
            .iter()
            .any(|it| !it.acquired.is_empty() || it.not_fetched.is_some());
        (has_news || is_last || takes_nothing).then_some(answers)
    }

    fn is_loaded(&self) -> bool {
        let is_loaded = |share: &Arc<SharePartition<B>>| share.look(|queue| queue.is_stalled()) == Ok(Some(false));
        self.partitions.iter().all(is_loaded)
    }

    fn acquire(&self, share: &Arc<SharePartition<B>>, budget: &mut Budget) -> Result<PartitionResponse, Refused> {
        let (partition, rules) = (&share.partition, &self.rules);
        for _ in 0..MAX_TRIES {
            let wanted = share
                .look(|queue| queue.wanted(budget.request.max_records, rules))?
                .flatten();
            let Some(wanted) = wanted.filter(|_| budget.bytes > 0) else {
                break;
            };
            let has_others = budget.request.max_records < self.request.max_records;
            if has_others && share.look(|queue| queue.is_next_suspect(rules))? == Some(true) {
                break;
            }
            let (from, log_start) = (wanted.start, partition.start_offset());
            if from < log_start {
                share.change(|queue| queue.pass_over(from..log_start))?;
                continue;
            }
            let found = match read::find(partition, wanted, rules.isolation, budget.bytes) {
                Ok(found) if found.batches.is_empty() => break,
                Ok(found) => found,
                // It was deleted just now.
                Err(ReadError::Log(LogError::OutOfRange { .. })) => continue,
                Err(error) => return Err(self.unreadable(share, &error)),
            };
            let now_ms = self.broker.node().clock().monotonic_ms();
            let acquired = share.change(|queue| queue.acquire(&budget.request, from, &found.batches, rules, now_ms))?;
            let Some(acquired) = acquired.filter(|acquired| !acquired.is_empty()) else {
                continue;
            };
            let slices = found.slices(&acquired);
            budget.request.max_records -= acquired.iter().map(|it| it.offsets.end - it.offsets.start).sum::<i64>();
            budget.bytes = budget.bytes.saturating_sub(slices.iter().map(|slice| slice.len).sum());
            if acquired.iter().any(|it| it.deliveries > rules.suspect_from()) {
                budget.request.max_records = 0;
            }
            let records = slices.into_iter().map(|slice| Part::File {
                file: slice.file,
                position: slice.position,
                len: slice.len,
            });
            return Ok(PartitionResponse {
                records: records.collect(),
                acquired,
                ..PartitionResponse::default()
            });
        }
        Ok(PartitionResponse::default())
    }

    fn unreadable(&self, share: &SharePartition<B>, error: &ReadError) -> Refused {
        let (node, partition) = (self.broker.node(), &share.partition);
        let code = match error {
            ReadError::Log(error) => of_log(error),
            _ => ResponseError::KafkaStorageError,
        };
        if let Some(repeated) = node.may_say("a share fetch", error) {
            tracing::warn!(target: LOG_TARGET, %partition, %error, repeated, "cannot read records for a share fetch");
        }
        unless_deleted(code, node, partition.id.topic_id).into()
    }
}
