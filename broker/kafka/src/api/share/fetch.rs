//! Finds records for a ShareFetch in its session's partitions, and waits where there are none.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use storage::log::LogError;
use tokio::sync::Notify;
use tokio::time::Instant;
use weir_coordinator::codec::share_fetch::Answered;
use weir_coordinator::error_codes::{of_log, unless_deleted};
use weir_coordinator::share::queue::Wish;
use weir_coordinator::share::read::{self, ReadError};
use weir_coordinator::share::{Refused, Rules};
use weir_wire::Part;

use super::served::Served;
use crate::api::Context;
use crate::api::patience::Waiting;

const LOG_TARGET: &str = "broker::api::share::fetch";

/// So long a fetch waits for queues that are loaded, even if it would not wait for records.
const LOADED_WITHIN: Duration = Duration::from_secs(1);
/// So often a partition is read for one answer while what was read went to others, or was aborted.
const MAX_TRIES: usize = 16;

/// What one request fetches.
pub(super) struct Fetch {
    pub(super) context: Arc<Context>,
    pub(super) queues: Vec<Arc<Served>>,
    pub(super) wish: Wish,
    pub(super) rules: Rules,
    pub(super) min_bytes: u64,
    pub(super) max_bytes: u64,
}

/// What is left for the partitions that come next.
struct Room {
    wish: Wish,
    bytes: u64,
}

impl Fetch {
    /// An answer for each queue, as soon as one has records or has failed, or when the deadline or the patience is over.
    pub(super) async fn run(self, deadline: Instant, mut patience: Waiting) -> Vec<Answered> {
        let (fetch, loaded_by) = (Arc::new(self), Instant::now() + LOADED_WITHIN);
        let mut is_last = false;
        loop {
            // Most fetches of a busy queue find records at once, and need no watch.
            if let Some(answers) = fetch.look_apart(is_last).await {
                return answers;
            }
            let moved = Arc::new(Notify::new());
            for served in &fetch.queues {
                served.partition.watch(moved.clone());
                served.watch(&moved);
            }
            let was_loaded = fetch.is_loaded();
            if let Some(answers) = fetch.look_apart(false).await {
                return answers;
            }
            let until = if was_loaded { deadline } else { deadline.max(loaded_by) };
            is_last = Instant::now() >= until
                || tokio::select! {
                    () = moved.notified() => false,
                    () = tokio::time::sleep_until(until) => true,
                    () = patience.over() => true,
                };
        }
    }

    /// Looks, on a thread that may wait for the disk where that may be needed.
    async fn look_apart(self: &Arc<Self>, is_last: bool) -> Option<Vec<Answered>> {
        let may_wait = |served: &Arc<Served>| {
            let from = self.next_offset(served);
            from.is_some_and(|from| read::may_wait(&served.partition, from, self.rules.isolation))
        };
        if !self.queues.iter().any(may_wait) {
            return self.look(is_last);
        }
        let fetch = self.clone();
        let looked = tokio::task::spawn_blocking(move || fetch.look(is_last)).await;
        looked.unwrap_or_else(|_| self.look(is_last))
    }

    /// Where a queue would be read, if the log has something there.
    fn next_offset(&self, served: &Served) -> Option<i64> {
        let wanted = served.look(|queue| queue.wanted(1, &self.rules)).ok()???;
        let from = wanted.start.max(served.partition.start_offset());
        (from < served.partition.reader().committed()).then_some(from)
    }

    /// Acquires what there is. `None`: nothing, or too little, and it is not the last look.
    fn look(&self, is_last: bool) -> Option<Vec<Answered>> {
        if self.min_bytes > 1 && !is_last {
            let there = self.queues.iter().filter_map(|served| {
                let from = self.next_offset(served)?;
                Some(read::bytes_from(&served.partition, from, self.rules.isolation))
            });
            if there.fold(0, u64::saturating_add) < self.min_bytes && self.queues.iter().all(|served| served.lasts()) {
                return None;
            }
        }
        let takes_nothing = self.min_bytes == 0 && self.is_loaded();
        let mut room = Room {
            wish: self.wish.clone(),
            bytes: self.max_bytes,
        };
        let answers = self.queues.iter().map(|served| {
            self.acquire(served, &mut room).unwrap_or_else(|refused| Answered {
                not_fetched: Some(refused),
                ..Answered::default()
            })
        });
        let answers: Vec<Answered> = answers.collect();
        let has_news = answers
            .iter()
            .any(|it| !it.acquired.is_empty() || it.not_fetched.is_some());
        (has_news || is_last || takes_nothing).then_some(answers)
    }

    fn is_loaded(&self) -> bool {
        let is_loaded = |served: &Arc<Served>| served.look(|queue| queue.is_stalled()) == Ok(Some(false));
        self.queues.iter().all(is_loaded)
    }

    fn acquire(&self, served: &Arc<Served>, room: &mut Room) -> Result<Answered, Refused> {
        let (partition, rules) = (&served.partition, &self.rules);
        for _ in 0..MAX_TRIES {
            let wanted = served
                .look(|queue| queue.wanted(room.wish.max_records, rules))?
                .flatten();
            let Some(wanted) = wanted.filter(|_| room.bytes > 0) else {
                break;
            };
            let has_others = room.wish.max_records < self.wish.max_records;
            if has_others && served.look(|queue| queue.is_next_suspect(rules))? == Some(true) {
                break;
            }
            let (from, log_start) = (wanted.start, partition.start_offset());
            if from < log_start {
                served.change(|queue| queue.pass_over(from..log_start))?;
                continue;
            }
            let found = match read::find(partition, wanted, rules.isolation, room.bytes) {
                Ok(found) if found.batches.is_empty() => break,
                Ok(found) => found,
                // It was deleted just now.
                Err(ReadError::Log(LogError::OutOfRange { .. })) => continue,
                Err(error) => return Err(self.unreadable(served, &error)),
            };
            let now_ms = self.context.node.clock().monotonic_ms();
            let acquired = served.change(|queue| queue.acquire(&room.wish, from, &found.batches, rules, now_ms))?;
            let Some(acquired) = acquired.filter(|acquired| !acquired.is_empty()) else {
                continue;
            };
            let slices = found.slices(&acquired);
            room.wish.max_records -= acquired.iter().map(|it| it.offsets.end - it.offsets.start).sum::<i64>();
            room.bytes = room.bytes.saturating_sub(slices.iter().map(|slice| slice.len).sum());
            if acquired.iter().any(|it| it.deliveries > rules.suspect_from()) {
                room.wish.max_records = 0;
            }
            let records = slices.into_iter().map(|slice| Part::File {
                file: slice.file,
                position: slice.position,
                len: slice.len,
            });
            return Ok(Answered {
                records: records.collect(),
                acquired,
                ..Answered::default()
            });
        }
        Ok(Answered::default())
    }

    fn unreadable(&self, served: &Served, error: &ReadError) -> Refused {
        let (node, partition) = (&self.context.node, &served.partition);
        let code = match error {
            ReadError::Log(error) => of_log(error),
            _ => ResponseError::KafkaStorageError,
        };
        if let Some(repeated) = node.may_say("a share fetch", error) {
            tracing::warn!(target: LOG_TARGET, %partition, %error, repeated, "a share fetch failed");
        }
        unless_deleted(code, node, partition.id.topic_id).into()
    }
}
