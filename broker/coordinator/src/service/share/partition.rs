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
use super::download::remote_store_error;
use super::persister::{self, MAX_BACKOFF};
use crate::error_codes::of_log;
use crate::service::sync::until_synced;
use crate::service::{Broker, timeout};
use crate::share::queue::{DeadRecords, Version};
use crate::share::state::{StateRequest, Stored, is_final};
use crate::share::{Key, OffsetReset, Queue, Refused, Rules};

/// Timeout of a timestamp lookup in the remote store.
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
    /// `Ok(None)` while loading. An error means that this share-partition is closed and must be replaced.
    queue: Result<Option<Queue>, Refused>,
    waiting: Vec<Arc<Notify>>,
    is_saving: bool,
    writes_dead_letters: bool,
}

impl<B: Broker> SharePartition<B> {
    /// Creates a share-partition and starts loading its state.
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

    /// Closes the share-partition if the leader epoch has changed. Returns whether it is still open.
    pub(super) fn check_open(&self) -> bool {
        if self.partition.leader_epoch() != Some(self.leader_epoch) {
            self.close(ResponseError::NotLeaderOrFollower.into());
        }
        self.inner.lock().queue.is_ok()
    }

    /// Reads the queue. Returns `None` while it is loading.
    pub(super) fn read_queue<T>(&self, inspect: impl FnOnce(&Queue) -> T) -> Result<Option<T>, Refused> {
        let inner = self.inner.lock();
        Ok(inner.queue.as_ref().map_err(Refused::clone)?.as_ref().map(inspect))
    }

    /// Updates the queue and schedules a save. Returns `None` while it is loading.
    pub(super) fn update_queue<T>(
        self: &Arc<Self>,
        change: impl FnOnce(&mut Queue) -> T,
    ) -> Result<Option<T>, Refused> {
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

    /// Notifies `waiter` at the next change. Check the state again after this call, to avoid a lost wakeup.
    pub(super) fn notify_on_change(&self, waiter: &Arc<Notify>) {
        let waiting = &mut self.inner.lock().waiting;
        waiting.retain(|other| Arc::strong_count(other) > 1);
        waiting.push(waiter.clone());
    }

    /// Waits until the coordinator has committed a version.
    pub async fn until_saved(&self, version: Version) -> Result<(), Refused> {
        loop {
            let changed = Arc::new(Notify::new());
            self.notify_on_change(&changed);
            if self.read_queue(|queue| queue.has_saved(version))? == Some(true) {
                return Ok(());
            }
            changed.notified().await;
        }
    }

    /// Closes the share-partition if it is idle and no request uses it. Returns whether it is closed.
    pub(super) fn close_if_idle(self: &Arc<Self>) -> bool {
        let mut inner = self.inner.lock();
        // The caller holds one reference, and the load task another while loading.
        let is_idle = |queue: &Option<Queue>| match queue {
            Some(queue) => queue.is_idle() && Arc::strong_count(self) == 1,
            None => Arc::strong_count(self) <= 2,
        };
        if inner.queue.as_ref().is_ok_and(is_idle) {
            inner.queue = Err(ResponseError::NotLeaderOrFollower.into());
        }
        inner.queue.is_err()
    }

    /// Returns the records that need dead letters. An empty result ends the dead-letter task.
    pub(super) fn next_dead_letters(&self) -> Vec<DeadRecords> {
        let mut inner = self.inner.lock();
        let queue = inner.queue.iter().flatten().next();
        let dead = queue.map(Queue::pending_dead_letters).unwrap_or_default();
        inner.writes_dead_letters = !dead.is_empty();
        dead
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(broker) = self.broker.upgrade() {
            broker.spawn(task);
        }
    }

    fn close(&self, reason: Refused) {
        let mut inner = self.inner.lock();
        if inner.queue.is_ok() {
            inner.queue = Err(reason);
            inner.wake();
        }
    }

    async fn load(self: Arc<Self>) {
        let leader_epoch = self.leader_epoch;
        while let Some(broker) = self.broker() {
            let rules = broker.share_rules(&self.key.group);
            let loaded = match persister::load_as_leader(&broker, &self.key, &self.partition, leader_epoch).await {
                Ok(stored) => self.build_queue(&broker, &stored, &rules).await,
                Err(refused) if persister::is_retriable(&refused) => {
                    let backoff = broker.sleep(MAX_BACKOFF);
                    drop(broker);
                    backoff.await;
                    continue;
                }
                Err(refused) => Err(to_consumer_error(refused)),
            };
            match (loaded, &mut *self.inner.lock()) {
                (_, Inner { queue: Err(_), .. }) => return,
                (loaded, inner) => (inner.queue, inner.is_saving) = (loaded.map(Some), true),
            }
            break;
        }
        self.save().await;
    }

    async fn build_queue(&self, broker: &B, stored: &Stored, rules: &Rules) -> Result<Queue, Refused> {
        let reader = self.partition.reader().clone();
        let end = reader.high_watermark();
        let first_offset = match rules.offset_reset {
            OffsetReset::Earliest => self.partition.log_start_offset(),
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
                    // Delay the error, because consumers retry at once and each retry loads the state again.
                    broker.sleep(MAX_BACKOFF).await;
                    return Err(remote_store_error());
                };
                remote.or(local).map_or(end.offset, |found| found.offset)
            }
            _ => end.offset,
        };
        Ok(Queue::new(stored, self.leader_epoch, first_offset, rules))
    }

    async fn save(self: Arc<Self>) {
        while let Some((version, write)) = self.next_state_to_save()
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
            // `update_queue` fails only if the share-partition is closed, which ends the loop.
            match result {
                Ok(_) => _ = self.update_queue(|queue| queue.saved(version)),
                Err(refused) if is_final(refused.error) => self.close(to_consumer_error(refused)),
                Err(_) => {
                    _ = self.update_queue(Queue::not_saved);
                    backoff.await;
                }
            }
        }
    }

    async fn until_records_are_synced(&self, write: &Stored) -> Result<(), ResponseError> {
        let last_span = write.spans.last();
        let end = last_span.map_or(write.summary.start_offset, |span| span.last.saturating_add(1));
        let end = BatchEnd {
            // A group's start offset can be reset beyond the end of the log.
            offset: end.min(self.partition.reader().high_watermark().offset),
            epoch: self.leader_epoch,
        };
        until_synced(&self.partition, end).await
    }

    /// Logs a save error that stalls the queue, unless it is transient or closes the share-partition.
    fn log_failed_save(&self, broker: &B, refused: &Refused) {
        let error = refused.error;
        let should_log = !persister::is_retriable(refused) && !is_final(error);
        if should_log && let Some(repeated) = broker.node().allow_log("saving a share group's state", &error) {
            let (group, partition) = (&*self.key.group, &self.partition);
            tracing::warn!(
                ?group, %partition, %error, repeated,
                "cannot save the share-partition state, so delivery is paused; check weir.max.share.state.bytes and the disk"
            );
        }
    }

    /// Called after a load or save. Wakes the waiters, starts the dead-letter task if needed, and returns the state to
    /// save next. `None` ends the save task.
    fn next_state_to_save(self: &Arc<Self>) -> Option<(Version, Stored)> {
        let mut inner = self.inner.lock();
        inner.wake();
        let queue = inner.queue.iter().flatten().next();
        let (unsaved, has_dead) = (
            queue.and_then(Queue::unsaved),
            queue.is_some_and(|it| !it.pending_dead_letters().is_empty()),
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

/// Maps a fatal share coordinator error to a partition error that consumers handle.
fn to_consumer_error(Refused { error, message }: Refused) -> Refused {
    let error = match error {
        ResponseError::FencedLeaderEpoch | ResponseError::FencedStateEpoch => ResponseError::NotLeaderOrFollower,
        ResponseError::UnknownTopicOrPartition => error,
        _ => ResponseError::UnknownServerError,
    };
    Refused { error, message }
}
