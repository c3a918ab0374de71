//! A share-partition: one group's [`Queue`] at the partition's leader, with the tasks that load and save its state.
//!
//! Invariants:
//! - It lasts for one leader epoch. One save is in flight at a time, and covers all earlier changes.
//! - A record is synced before any state that refers to it is written. Otherwise, after a power failure, the state would apply to the
//!   next record that gets the same offset.
//! - Every change wakes all waiters.

use std::sync::{Arc, Weak};
use std::time::Duration;

use consensus::BatchEnd;
use kafka_protocol::ResponseError;
use node::Partition;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::dead_letters;
use super::download::store_failed;
use super::persister::{self, MAX_BACKOFF};
use crate::error_codes::of_log;
use crate::service::planted::ServiceBug;
use crate::service::sync::until_synced;
use crate::service::{Broker, timeout};
use crate::share::queue::{DeadRecords, Version};
use crate::share::state::{StateRequest, Stored, is_final};
use crate::share::{Key, OffsetReset, Queue, Refused, Rules, read};

const LOG_TARGET: &str = "broker::api::share::served";

/// The limit of a search by time in the remote store.
const REMOTE_SEARCH_TIMEOUT: Duration = Duration::from_secs(30);

/// One group's delivery state for one partition, during one leader epoch.
pub struct SharePartition<B> {
    /// The group and the partition.
    pub key: Key,
    pub(super) partition: Arc<Partition>,
    /// The epoch in which this node leads the partition.
    pub leader_epoch: i32,
    broker: Weak<B>,
    inner: Mutex<Inner>,
}

struct Inner {
    /// `None` while it is loaded. An error: it is over, and another takes its place.
    queue: Result<Option<Queue>, Refused>,
    waiting: Vec<Arc<Notify>>,
    is_saving: bool,
    writes_dead_letters: bool,
}

impl<B: Broker> SharePartition<B> {
    /// Begins to load.
    pub(super) fn new(broker: &Arc<B>, key: Key, partition: Arc<Partition>, leader_epoch: i32) -> Arc<Self> {
        let share_partition = Arc::new(SharePartition {
            key,
            partition,
            leader_epoch,
            broker: Arc::downgrade(broker),
            inner: Mutex::new(Inner {
                queue: Ok(None),
                waiting: Vec::new(),
                is_saving: false,
                writes_dead_letters: false,
            }),
        });
        broker.spawn(share_partition.clone().load());
        share_partition
    }

    /// The broker, unless this share-partition is closed.
    pub(super) fn broker(&self) -> Option<Arc<B>> {
        self.broker.upgrade().filter(|_| self.inner.lock().queue.is_ok())
    }

    /// Whether it goes on. It ends here if the lead has.
    pub(super) fn lasts(&self) -> bool {
        if self.partition.leader_epoch() != Some(self.leader_epoch) {
            self.close(ResponseError::NotLeaderOrFollower.into());
        }
        self.inner.lock().queue.is_ok()
    }

    /// Looks at the queue, unless it is still being loaded.
    pub(super) fn look<T>(&self, look: impl FnOnce(&Queue) -> T) -> Result<Option<T>, Refused> {
        let inner = self.inner.lock();
        Ok(inner.queue.as_ref().map_err(Refused::clone)?.as_ref().map(look))
    }

    /// Changes the queue, unless it is still being loaded, and has that saved.
    pub(super) fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut Queue) -> T) -> Result<Option<T>, Refused> {
        let mut inner = self.inner.lock();
        let Some(queue) = inner.queue.as_mut().map_err(|refused| refused.clone())? else {
            return Ok(None);
        };
        let before = queue.version();
        let result = change(queue);
        if queue.version() != before {
            inner.wake();
            if !std::mem::replace(&mut inner.is_saving, true) {
                self.spawn(self.clone().save());
            }
        }
        Ok(Some(result))
    }

    /// Wakes this one at the next change. Look again after this call.
    pub(super) fn watch(&self, waiter: &Arc<Notify>) {
        let waiting = &mut self.inner.lock().waiting;
        waiting.retain(|other| Arc::strong_count(other) > 1);
        waiting.push(waiter.clone());
    }

    /// Waits until the coordinator has committed a version.
    pub async fn until_saved(&self, version: Version) -> Result<(), Refused> {
        loop {
            let changed = Arc::new(Notify::new());
            self.watch(&changed);
            if self.look(|queue| queue.has_saved(version))? == Some(true) {
                return Ok(());
            }
            changed.notified().await;
        }
    }

    /// Ends it if nothing is lost by that, and no request has it. Whether it is over.
    pub(super) fn close_if_idle(self: &Arc<Self>) -> bool {
        let mut inner = self.inner.lock();
        // The caller has it, and so does the task that loads it.
        let is_idle = |queue: &Option<Queue>| match queue {
            Some(queue) => queue.is_idle() && Arc::strong_count(self) == 1,
            None => Arc::strong_count(self) <= 2,
        };
        if inner.queue.as_ref().is_ok_and(is_idle) {
            inner.queue = Err(ResponseError::NotLeaderOrFollower.into());
        }
        inner.queue.is_err()
    }

    /// What the task for letters is to do next; nothing ends it.
    pub(super) fn next_dead(&self) -> Vec<DeadRecords> {
        let mut inner = self.inner.lock();
        let queue = inner.queue.iter().flatten().next();
        let dead = queue.map(Queue::dying).unwrap_or_default();
        inner.writes_dead_letters = !dead.is_empty();
        dead
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(broker) = self.broker.upgrade() {
            broker.spawn(task);
        }
    }

    fn close(&self, why: Refused) {
        let mut inner = self.inner.lock();
        if inner.queue.is_ok() {
            inner.queue = Err(why);
            inner.wake();
        }
    }

    async fn load(self: Arc<Self>) {
        let leader_epoch = self.leader_epoch;
        while let Some(broker) = self.broker() {
            let rules = broker.share_rules(&self.key.group);
            let loaded = match persister::take_over(&broker, &self.key, &self.partition, leader_epoch).await {
                Ok(stored) => self.begin(&broker, &stored, &rules).await,
                Err(refused) if persister::is_retriable(&refused) => {
                    let backoff = broker.sleep(MAX_BACKOFF);
                    drop(broker);
                    backoff.await;
                    continue;
                }
                Err(refused) => Err(for_consumer(refused)),
            };
            match (loaded, &mut *self.inner.lock()) {
                (_, Inner { queue: Err(_), .. }) => return,
                (loaded, inner) => (inner.queue, inner.is_saving) = (loaded.map(Some), true),
            }
            break;
        }
        self.save().await;
    }

    async fn begin(&self, broker: &B, stored: &Stored, rules: &Rules) -> Result<Queue, Refused> {
        let reader = self.partition.reader().clone();
        let end = reader.high_watermark();
        let first_offset = match rules.offset_reset {
            OffsetReset::Earliest => read::log_start(&self.partition),
            OffsetReset::Since(age_ms) if stored.summary.start_offset < 0 => {
                let since = broker.node().clock().wall_ms().saturating_sub(age_ms).max(0);
                let bound = broker.max_decompressed_batch_bytes();
                let found = broker.run_blocking(move || reader.offset_for_timestamp(since, end, bound));
                let found = found.await.map_err(|_| ResponseError::NotLeaderOrFollower)?;
                let local = found.map_err(|error| of_log(&error))?;
                let search = broker
                    .node()
                    .remote_offset_for_timestamp(&self.partition, since, end, bound);
                let Some(Ok(remote)) = timeout(broker.sleep(REMOTE_SEARCH_TIMEOUT), search).await else {
                    // Consumers retry at once, and each retry loads the state again.
                    broker.sleep(MAX_BACKOFF).await;
                    return Err(store_failed());
                };
                remote.or(local).map_or(end.offset, |found| found.offset)
            }
            _ => end.offset,
        };
        Ok(Queue::new(stored, self.leader_epoch, first_offset, rules))
    }

    async fn save(self: Arc<Self>) {
        while let Some((version, write)) = self.next_save()
            && let Some(broker) = self.broker.upgrade()
        {
            if let Err(error) = self.until_records_are_synced(&write).await {
                return self.close(error.into());
            }
            let result = persister::call(&broker, &self.key, StateRequest::Write(write).strict(None)).await;
            if let Err(refused) = &result {
                self.log_failed_save(&broker, refused);
            }
            let backoff = broker.sleep(MAX_BACKOFF);
            drop(broker);
            // It fails only when the queue is over, which the next round sees.
            match result {
                Ok(_) => _ = self.change(|queue| queue.saved(version)),
                Err(refused) if is_final(refused.error) => self.close(for_consumer(refused)),
                Err(_) if ServiceBug::FailedShareSaveIgnored.is_planted() => {
                    _ = self.change(|queue| queue.saved(version));
                }
                Err(_) => {
                    _ = self.change(Queue::not_saved);
                    backoff.await;
                }
            }
        }
    }

    async fn until_records_are_synced(&self, write: &Stored) -> Result<(), ResponseError> {
        let last_span = write.spans.last();
        let end = last_span.map_or(write.summary.start_offset, |span| span.last.saturating_add(1));
        let end = BatchEnd {
            // A group can be reset to where the log is not yet.
            offset: end.min(self.partition.reader().high_watermark().offset),
            epoch: self.leader_epoch,
        };
        until_synced(&self.partition, end).await
    }

    /// Says what stalls the queue, unless that passes or ends it.
    fn log_failed_save(&self, broker: &B, refused: &Refused) {
        let error = refused.error;
        let is_news = !persister::is_retriable(refused) && !is_final(error);
        if is_news && let Some(repeated) = broker.node().may_say("saving a share group's state", &error) {
            let (group, partition) = (&*self.key.group, &self.partition);
            tracing::warn!(
                target: LOG_TARGET,
                ?group, %partition, %error, repeated,
                "cannot save the share-partition state, so delivery is paused; check weir.max.share.state.bytes and the disk"
            );
        }
    }

    /// After a load or a save: wakes who waits, has letters written, and says what is to be saved next. Nothing ends the task.
    fn next_save(self: &Arc<Self>) -> Option<(Version, Stored)> {
        let mut inner = self.inner.lock();
        inner.wake();
        let queue = inner.queue.iter().flatten().next();
        let (unsaved, has_dead) = (
            queue.and_then(Queue::unsaved),
            queue.is_some_and(|it| !it.dying().is_empty()),
        );
        if has_dead && !std::mem::replace(&mut inner.writes_dead_letters, true) {
            self.spawn(dead_letters::write_all(self.clone()));
        }
        inner.is_saving = unsaved.is_some();
        unsaved
    }
}

impl Inner {
    fn wake(&mut self) {
        self.waiting.drain(..).for_each(|waiter| waiter.notify_one());
    }
}

/// A coordinator's last word as one of the errors that consumers expect of a partition.
fn for_consumer(Refused { error, message }: Refused) -> Refused {
    let error = match error {
        ResponseError::FencedLeaderEpoch | ResponseError::FencedStateEpoch => ResponseError::NotLeaderOrFollower,
        ResponseError::UnknownTopicOrPartition => error,
        _ => ResponseError::UnknownServerError,
    };
    Refused { error, message }
}
