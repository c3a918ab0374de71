//! One queue at its partition's leader, with the tasks that load and save it.
//!
//! Invariants:
//! - It lasts for one lead of the partition. One save is under way at a time, and takes all that has happened before it.
//! - A record is synced before a state that speaks of it is written. Else, after a power cut, the state would settle the next
//!   record that gets its offset.
//! - Whoever waits is woken by each change.

use std::sync::{Arc, Weak};

use consensus::BatchEnd;
use kafka_protocol::ResponseError;
use node::Partition;
use parking_lot::Mutex;
use tokio::sync::Notify;
use weir_coordinator::error_codes::of_log;
use weir_coordinator::share::queue::{Dead, Version};
use weir_coordinator::share::state::{Ask, Stored, is_final};
use weir_coordinator::share::{Key, OffsetReset, Queue, Refused, Rules};

use super::states::{self, LONGEST_PAUSE};
use super::{dead_letters, rules_of};
use crate::api::Context;
use crate::api::synced::until_synced;

const LOG_TARGET: &str = "broker::api::share::served";

/// See the [module](self).
pub(super) struct Served {
    pub(super) key: Key,
    pub(super) partition: Arc<Partition>,
    leader_epoch: i32,
    context: Weak<Context>,
    inner: Mutex<Inner>,
}

struct Inner {
    /// `None` while it is loaded. An error: it is over, and another takes its place.
    queue: Result<Option<Queue>, Refused>,
    waiting: Vec<Arc<Notify>>,
    is_saving: bool,
    writes_letters: bool,
}

impl Served {
    /// Begins to load.
    pub(super) fn new(context: &Arc<Context>, key: Key, partition: Arc<Partition>, leader_epoch: i32) -> Arc<Self> {
        let served = Arc::new(Served {
            key,
            partition,
            leader_epoch,
            context: Arc::downgrade(context),
            inner: Mutex::new(Inner {
                queue: Ok(None),
                waiting: Vec::new(),
                is_saving: false,
                writes_letters: false,
            }),
        });
        tokio::spawn(served.clone().load());
        served
    }

    /// What it is served in, for as long as it is.
    pub(super) fn context(&self) -> Option<Arc<Context>> {
        self.context.upgrade().filter(|_| self.inner.lock().queue.is_ok())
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
                tokio::spawn(self.clone().save());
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
    pub(super) async fn until_saved(&self, version: Version) -> Result<(), Refused> {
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
    pub(super) fn next_dead(&self) -> Vec<Dead> {
        let mut inner = self.inner.lock();
        let dead = inner
            .queue
            .iter()
            .flatten()
            .next()
            .map(Queue::dying)
            .unwrap_or_default();
        inner.writes_letters = !dead.is_empty();
        dead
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
        while let Some(context) = self.context() {
            let rules = rules_of(&context, &self.key.group);
            let loaded = match states::take_over(&context, &self.key, &self.partition, leader_epoch).await {
                Ok(stored) => self.begin(&context, &stored, &rules).await,
                Err(refused) if states::passes(&refused) => {
                    drop(context);
                    tokio::time::sleep(LONGEST_PAUSE).await;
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

    async fn begin(&self, context: &Context, stored: &Stored, rules: &Rules) -> Result<Queue, Refused> {
        let reader = self.partition.reader().clone();
        let end = reader.high_watermark();
        let first_offset = match rules.offset_reset {
            OffsetReset::Earliest => self.partition.start_offset(),
            OffsetReset::Since(age_ms) if stored.summary.start_offset < 0 => {
                let since = context.node.clock().wall_ms().saturating_sub(age_ms).max(0);
                let bound = context.config.load().node.log.max_decompressed_batch_bytes;
                let found = tokio::task::spawn_blocking(move || reader.offset_for_timestamp(since, end, bound)).await;
                let found = found.map_err(|_| ResponseError::NotLeaderOrFollower)?;
                found
                    .map_err(|error| of_log(&error))?
                    .map_or(end.offset, |found| found.offset)
            }
            _ => end.offset,
        };
        Ok(Queue::new(stored, self.leader_epoch, first_offset, rules))
    }

    async fn save(self: Arc<Self>) {
        while let Some((version, write)) = self.next_save()
            && let Some(context) = self.context.upgrade()
        {
            if let Err(error) = self.until_records_are_synced(&write).await {
                return self.close(error.into());
            }
            let result = states::ask(&context, &self.key, Ask::Write(write).strict(None)).await;
            if let Err(refused) = &result {
                self.say_refused(&context, refused);
            }
            drop(context);
            // It fails only when the queue is over, which the next round sees.
            match result {
                Ok(_) => _ = self.change(|queue| queue.saved(version)),
                Err(refused) if is_final(refused.error) => self.close(for_consumer(refused)),
                Err(_) => {
                    _ = self.change(Queue::not_saved);
                    tokio::time::sleep(LONGEST_PAUSE).await;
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
    fn say_refused(&self, context: &Context, refused: &Refused) {
        let (error, is_news) = (refused.error, !states::passes(refused) && !is_final(refused.error));
        if is_news && let Some(repeated) = context.node.may_say("saving a share group's state", &error) {
            let (group, partition) = (&*self.key.group, &self.partition);
            tracing::warn!(
                target: LOG_TARGET,
                ?group, %partition, %error, repeated,
                "a share group gets no records until its state is saved: see weir.max.share.state.bytes, and the disk"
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
        if has_dead && !std::mem::replace(&mut inner.writes_letters, true) {
            tokio::spawn(dead_letters::write_all(self.clone()));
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
